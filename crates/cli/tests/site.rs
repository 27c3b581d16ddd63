//! Settings in a temporary directory, nodes that use them, and runs of the program there.

use std::fs;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use quorate::{Config, Node, StateMachine};
use quorate_harness::Ports;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tempfile::TempDir;

use crate::certs::tls;

#[derive(Clone, Default, Deserialize, Serialize)]
pub(crate) struct Words(pub(crate) Vec<String>);

impl StateMachine for Words {
    type Command = String;
    type Answer = ();

    fn apply(&mut self, word: String) {
        assert_ne!(word, "poison");
        if word == "hang" {
            drop(HANG.blocking_lock());
        }
        self.0.push(word);
    }
}

/// The word "hang" is applied only while this lock is free.
pub(crate) static HANG: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// Has `n1.toml` to `n4.toml`, which list the peers up to the own node, and `client.toml` with the
/// first three nodes.
pub(crate) struct Site {
    root: TempDir,
    ports: Ports,
}

/// The end of a run.
#[derive(Debug)]
pub(crate) struct Ran {
    pub(crate) code: Option<i32>,
    pub(crate) output: Vec<u8>,
    pub(crate) errors: String,
}

impl Site {
    pub(crate) fn new() -> Self {
        let site = Self { root: tempfile::tempdir().unwrap(), ports: Ports::for_test(8) };
        for id in 1..=4 {
            site.write_settings(id, 1..=id);
        }
        let addresses = [1, 2, 3].map(|id| site.client(id));
        fs::write(site.path("client.toml"), format!("addresses = {addresses:?}\n")).unwrap();
        site
    }

    /// Like [`new`](Self::new), but the first three nodes list each other.
    pub(crate) fn of_three() -> Self {
        let site = Self::new();
        for id in 1..=3 {
            site.write_settings(id, 1..=3);
        }
        site
    }

    pub(crate) fn write_settings(&self, id: usize, peers: impl IntoIterator<Item = usize>) {
        let line = |peer| format!("{peer} = \"{}\"\n", self.peer(peer));
        let settings = format!(
            "node = {id}\ndata = \"data{id}\"\nclient_address = \"{}\"\n\
             election_timeout = \"400ms\"\nheartbeat_interval = \"50ms\"\n\
             request_timeout = \"1m\"\n[peers]\n{}",
            self.client(id),
            String::from_iter(peers.into_iter().map(line))
        );
        fs::write(self.path(&format!("n{id}.toml")), settings).unwrap();
    }

    pub(crate) fn peer(&self, id: usize) -> String {
        self.ports.addresses()[id - 1].to_string()
    }

    pub(crate) fn client(&self, id: usize) -> String {
        self.ports.addresses()[id + 3].to_string()
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    pub(crate) fn append(&self, name: &str, text: &str) {
        let mut file = fs::File::options().append(true).open(self.path(name)).unwrap();
        file.write_all(text.as_bytes()).unwrap();
    }

    pub(crate) fn config(&self, id: usize) -> Config {
        Config::from_file(self.path(&format!("n{id}.toml"))).unwrap()
    }

    pub(crate) async fn start(&self, id: usize) -> Node<Words> {
        Node::start(self.config(id)).await.unwrap()
    }

    /// Founds a cluster of the first node, and starts it.
    pub(crate) async fn start_alone(&self) -> Node<Words> {
        let node = self.start(1).await;
        self.init(1).await;
        node.write("tea".to_owned()).await.unwrap();
        node
    }

    /// Runs `init` at the node `id`. If that has TLS, it uses the certificates in `c`.
    pub(crate) async fn init(&self, id: usize) {
        let tls = if self.config(id).tls.is_some() { tls("admin") } else { String::new() };
        fs::write(self.path("init.toml"), format!("addresses = {:?}\n{tls}", [self.client(id)]))
            .unwrap();
        self.succeed("init --config init.toml").await;
    }

    /// Returns a command that runs the program. The arguments are separated by spaces. As in a
    /// shell, those with `=` set variables.
    pub(crate) fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
        // The settings of a developer must not lead a test to a real bucket.
        command.env_remove("AWS_ENDPOINT").env_remove("AWS_ENDPOINT_URL_S3");

        for word in arguments.split(' ') {
            match word.split_once('=').filter(|(name, _)| !name.contains(['?', '&', '-'])) {
                Some((name, value)) => command.env(name, value),
                None => command.arg(word),
            };
        }
        command.current_dir(self.root.path());
        command
    }

    /// Runs the program with `input`.
    pub(crate) async fn pipe(&self, arguments: &str, input: Vec<u8>) -> Ran {
        let mut command = self.command(arguments);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let run = move || {
            let mut child = command.spawn().unwrap();
            // The program may refuse the input before its end.
            _ = child.stdin.take().unwrap().write_all(&input);
            child.wait_with_output().unwrap()
        };
        let ended = tokio::task::spawn_blocking(run).await.unwrap();
        let errors = String::from_utf8(ended.stderr).unwrap();
        Ran { code: ended.status.code(), output: ended.stdout, errors }
    }

    pub(crate) async fn run(&self, arguments: &str) -> Ran {
        self.pipe(arguments, Vec::new()).await
    }

    /// Returns the output of a run that must succeed.
    pub(crate) async fn succeed(&self, arguments: &str) -> String {
        let ran = self.run(arguments).await;
        assert_eq!(ran.code, Some(0), "{arguments}: {}{}", ran.text(), ran.errors);
        ran.text()
    }

    /// Checks that a run fails, and that its error has `reason`.
    pub(crate) async fn fail(&self, arguments: &str, reason: &str) {
        let ran = self.run(arguments).await;
        assert!(ran.code == Some(1) && ran.errors.contains(reason), "{arguments}: {ran:?}");
    }

    /// Repeats a run until it has a property.
    pub(crate) async fn until(&self, arguments: &str, holds: impl Fn(&Ran) -> bool) -> Ran {
        let mut ran = self.run(arguments).await;
        for _ in 0..200 {
            if holds(&ran) {
                return ran;
            }
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            ran = self.run(arguments).await;
        }
        panic!("{arguments}: {}{}", ran.text(), ran.errors);
    }
}

impl Ran {
    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.output).into_owned()
    }

    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.output).unwrap()
    }

    /// Returns the role in the row of `node` in the table of `status`.
    pub(crate) fn role_of(&self, node: &str) -> Option<String> {
        let text = self.text();
        let row = text.lines().find(|line| line.starts_with(&format!("{node}  ")))?;
        row.split("  ").map(str::trim).filter(|cell| !cell.is_empty()).nth(2).map(str::to_owned)
    }
}
