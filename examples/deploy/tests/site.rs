//! Three processes of `poll`, with their settings, certificates and logs in one directory.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use quorate_harness::wait_async::until;
use quorate_harness::{Ports, Process, Signal};
use tempfile::TempDir;

use crate::load::Load;

pub(crate) const NODES: [usize; 3] = [1, 2, 3];

/// The processes are killed when this value is dropped.
pub(crate) struct Site {
    root: TempDir,
    ports: Ports,
    children: BTreeMap<usize, Process>,
}

impl Site {
    /// Writes all settings. Without a `stage`, they have no TLS.
    pub(crate) fn new(stage: Option<&str>) -> Self {
        let root = tempfile::tempdir().unwrap();
        let site = Self { root, ports: Ports::for_test(6), children: BTreeMap::new() };
        for id in NODES {
            site.write_node_settings(id, stage);
        }
        site.write_client_settings(stage.is_some());
        site
    }

    /// Starts all nodes, and founds their cluster.
    pub(crate) async fn bootstrap(&mut self) {
        self.quorate("certs --domain poll.example --nodes 1,2,3 --out certs").await;
        for id in NODES {
            self.start(id);
        }
        self.quorate("init").await;
        self.wait_until_ready().await;
    }

    /// Restores the file `backup` for all nodes, and starts them.
    pub(crate) async fn restore(&mut self, backup: &str) {
        for id in NODES {
            self.quorate(&format!("restore {backup} --config n{id}.toml")).await;
        }
        for id in NODES {
            self.start(id);
        }
        self.wait_until_ready().await;
    }

    /// Restarts one node after the other at a `stage` of TLS.
    pub(crate) async fn roll(&mut self, stage: &str, load: &Load) {
        for id in NODES {
            self.terminate(id).await;
            self.write_node_settings(id, Some(stage));
            self.start(id);
            self.wait_until_ready().await;
            load.progress().await;
        }
    }

    pub(crate) fn kill(&mut self, id: usize) {
        self.children.remove(&id).unwrap().kill().unwrap();
    }

    /// Sends SIGTERM, and checks that the node ends with success.
    pub(crate) async fn terminate(&mut self, id: usize) {
        let child = self.children.get_mut(&id).unwrap();
        child.signal(Signal::Terminate).unwrap();
        until(async || child.try_wait().unwrap().is_some()).await;
        let status = child.wait().unwrap();
        assert!(status.success(), "n{id}: {status}");
    }

    fn start(&mut self, id: usize) {
        let mut command = self.command(Path::new(POLL), &format!("node n{id}.toml"), id);
        self.children.insert(id, Process::spawn(&mut command).unwrap());
    }

    pub(crate) fn write_client_settings(&self, has_tls: bool) {
        let addresses = NODES.map(|id| self.ports.addresses()[id + 2].to_string());
        for (file, name) in [("client.toml", "admin"), ("writer.toml", "writer")] {
            let tls = if has_tls { tls_section(name) } else { String::new() };
            self.replace(file, &format!("addresses = {addresses:?}\ntimeout = \"30s\"\n{tls}"));
        }
    }

    fn write_node_settings(&self, id: usize, stage: Option<&str>) {
        let addresses = self.ports.addresses();
        let mut text = format!(
            "node = {id}\ndata = \"data{id}\"\nclient_address = \"{}\"\n\
             election_timeout = \"500ms\"\nheartbeat_interval = \"50ms\"\n[peers]\n",
            addresses[id + 2]
        );
        for peer in NODES {
            text += &format!("{peer} = \"{}\"\n", addresses[peer - 1]);
        }
        if let Some(stage) = stage {
            text += &format!("{}stage = \"{stage}\"\n", tls_section(&format!("n{id}")));
        }
        self.replace(&format!("n{id}.toml"), &text);
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    pub(crate) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    /// Replaces a file atomically.
    pub(crate) fn replace(&self, name: &str, text: &str) {
        fs::write(self.path("next"), text).unwrap();
        fs::rename(self.path("next"), self.path(name)).unwrap();
    }

    /// Returns the output of a run of `quorate` that must succeed.
    pub(crate) async fn quorate(&self, arguments: &str) -> String {
        let output = self.run(&quorate(), arguments).await;
        output.unwrap_or_else(|| panic!("quorate {arguments} has failed"))
    }

    /// Returns the output of a run of `poll` that must succeed.
    pub(crate) async fn poll(&self, arguments: &str) -> String {
        self.try_poll(arguments).await.unwrap_or_else(|| panic!("poll {arguments} has failed"))
    }

    pub(crate) fn exit_code(&self, arguments: &str) -> i32 {
        let mut command = self.command(Path::new(POLL), arguments, 0);
        Process::spawn(&mut command).unwrap().wait_within(120).unwrap().code().unwrap()
    }

    pub(crate) async fn try_poll(&self, arguments: &str) -> Option<String> {
        self.run(Path::new(POLL), arguments).await
    }

    /// Waits until `quorate status` finds no problem, and returns its table.
    pub(crate) async fn wait_until_healthy(&self) -> String {
        self.repeat("status").await
    }

    /// Waits until each node has renewed its certificates `count` times, and writes go on.
    pub(crate) async fn wait_for_renewals(&self, count: usize, load: &Load) {
        let has_renewed = |id: &usize| {
            self.read(&format!("n{id}.log")).matches("certificates renewed").count() >= count
        };
        until(async || NODES.iter().all(has_renewed)).await;
        // Meanwhile the client reads its files, and the connections are made again.
        for _ in 0..10 {
            load.progress().await;
        }
    }

    /// Waits until a log has a line with all `parts`.
    pub(crate) async fn wait_for_line(&self, parts: &[&str]) {
        let has_parts = |line: &str| parts.iter().all(|part| line.contains(part));
        until(async || self.logs().lines().any(has_parts)).await;
    }

    async fn wait_until_ready(&self) {
        self.repeat("health").await;
    }

    async fn repeat(&self, arguments: &str) -> String {
        let mut output = None;
        until(async || {
            output = self.run(&quorate(), arguments).await;
            output.is_some()
        })
        .await;
        output.unwrap()
    }

    /// Returns the output of a command, or `None` if it has failed.
    async fn run(&self, program: &Path, arguments: &str) -> Option<String> {
        let mut command = self.command(program, arguments, 0);
        let ended = tokio::task::spawn_blocking(move || command.output()).await.unwrap().unwrap();
        ended.status.success().then(|| String::from_utf8(ended.stdout).unwrap())
    }

    /// Returns a command whose errors go to the log of the node `id`, or to `n0.log`.
    fn command(&self, program: &Path, arguments: &str, id: usize) -> Command {
        let log = File::options().create(true).append(true).open(self.path(&format!("n{id}.log")));
        let mut command = Command::new(program);
        command.args(arguments.split(' ')).current_dir(self.root.path());
        command.stdin(Stdio::null()).stderr(log.unwrap());
        command
    }

    fn logs(&self) -> String {
        (0..=3).map(|id| self.read(&format!("n{id}.log"))).collect()
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        self.children.clear();
        #[expect(clippy::print_stderr, reason = "the logs explain the failure")]
        if std::thread::panicking() {
            eprintln!("{}", self.logs());
        }
    }
}

fn tls_section(name: &str) -> String {
    format!(
        "[tls]\ndomain = \"poll.example\"\nauthorities = \"certs/ca.pem\"\n\
         certificate = \"certs/{name}.pem\"\nkey = \"certs/{name}.key\"\n\
         reload_interval = \"100ms\"\n"
    )
}

/// Returns the program `quorate`, which `cargo test --workspace` builds beside `poll`.
fn quorate() -> PathBuf {
    let path = Path::new(POLL).with_file_name("quorate");
    assert!(path.exists(), "build it first: cargo build -p quorate-cli");
    path
}

const POLL: &str = env!("CARGO_BIN_EXE_poll");
