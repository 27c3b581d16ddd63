//! The files and ports of a cluster: directories, settings, certificates and logs.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, io};

use quorate::{ClientConfig, NodeId, Right, TlsConfig};

use crate::member::{NODE_PART, SHARDS_PART, TALLY_EXTENSION};
use crate::process;
use crate::{Outcome, Target};

/// The directory of a run.
#[derive(Clone)]
pub(crate) struct Site {
    pub(crate) target: Target,
    pub(crate) root: PathBuf,
}

/// The addresses at which a node listens.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) struct Addresses {
    pub(crate) peers: SocketAddr,
    /// A host serves its tally here, and its other clients on the port of its peers.
    pub(crate) clients: SocketAddr,
}

impl Site {
    /// Makes the directory `root`, in place of that of an earlier run.
    pub(crate) fn create(target: Target, root: PathBuf) -> Outcome<Self> {
        if root.exists() {
            fs::remove_dir_all(&root)?;
        }
        fs::create_dir_all(root.join("data"))?;
        Ok(Self { target, root })
    }

    /// Writes the settings of `node`, which is one of `members`, and returns their path.
    pub(crate) fn configure(
        &self,
        node: NodeId,
        members: &BTreeMap<NodeId, Addresses>,
    ) -> Outcome<PathBuf> {
        let path = self.root.join(format!("{node}.toml"));
        let clients = members[&node].clients;
        let mut text = format!("node = {}\ndata = {:?}\n", node.0, self.data(node));
        if self.target == Target::Host {
            fs::write(path.with_extension(TALLY_EXTENSION), clients.to_string())?;
        } else {
            writeln!(text, "client_address = \"{clients}\"")?;
        }

        writeln!(text, "\n[peers]")?;
        for (member, addresses) in members {
            writeln!(text, "{} = \"{}\"", member.0, addresses.peers)?;
        }
        if let Some(tls) = self.tls(&node.to_string()) {
            let mut command = tool()?;
            command.args(["certs", "--domain", DOMAIN, "--nodes", &node.0.to_string(), "--out"]);
            succeed(command.arg(self.certificates()))?;
            text += &table_of(&tls);
        }
        fs::write(&path, text)?;
        Ok(path)
    }

    /// Returns the command that runs a node with these `settings`.
    pub(crate) fn command(&self, settings: &Path) -> io::Result<Command> {
        process::command(&[&self.target.to_string(), &"--member", &settings])
    }

    /// Runs the `quorate` tool as an administrator of the cluster at `addresses`.
    pub(crate) async fn operate(
        &self,
        addresses: &[SocketAddr],
        arguments: &[&str],
    ) -> Outcome<()> {
        let addresses = Vec::from_iter(addresses.iter().map(SocketAddr::to_string));
        let tls = self.tls(&Right::Admin.to_string()).as_ref().map(table_of).unwrap_or_default();
        // Two operators may work at once.
        let settings = tempfile::NamedTempFile::new_in(&self.root)?;
        fs::write(&settings, format!("addresses = {addresses:?}\n{tls}"))?;

        let mut command = tool()?;
        command.args(arguments).arg("--config").arg(settings.path());
        tokio::task::spawn_blocking(move || succeed(&mut command)).await?
    }

    /// Returns the settings of a client. On hosts, it calls the `Node`.
    pub(crate) fn client_config(&self, right: Right, addresses: &[SocketAddr]) -> ClientConfig {
        let mut config = ClientConfig::new(addresses);
        config.tls = self.tls(&right.to_string());
        config.part = (self.target == Target::Host).then(|| NODE_PART.to_owned());
        config
    }

    pub(crate) fn data(&self, node: NodeId) -> PathBuf {
        self.root.join("data").join(node.to_string())
    }

    /// Returns the directories of `node` that have a Raft log. The first log is truncated last.
    pub(crate) fn raft_directories(&self, node: NodeId) -> Vec<PathBuf> {
        let data = self.data(node);
        match self.target {
            Target::Node | Target::Shards => vec![data.join("main")],
            Target::Host => vec![data.join(SHARDS_PART), data.join(NODE_PART)],
        }
    }

    fn certificates(&self) -> PathBuf {
        self.root.join("certs")
    }

    fn tls(&self, holder: &str) -> Option<TlsConfig> {
        let file = |name: &str| self.certificates().join(name);
        let certificate = file(&format!("{holder}.pem"));
        let key = file(&format!("{holder}.key"));
        let tls = TlsConfig::new(DOMAIN, file("ca.pem"), certificate, key);
        (self.target != Target::Shards).then_some(tls)
    }
}

/// Returns the segments of the log in `directory`, in no order.
pub(crate) fn segments_in(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut segments = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "wal") {
            segments.push(path);
        }
    }
    Ok(segments)
}

fn table_of(TlsConfig { domain, authorities, certificate, key, .. }: &TlsConfig) -> String {
    format!(
        "\n[tls]\ndomain = {domain:?}\nauthorities = {authorities:?}\n\
         certificate = {certificate:?}\nkey = {key:?}\n"
    )
}

fn tool() -> io::Result<Command> {
    // This program is in the folder `examples`, which is beside that one.
    Ok(Command::new(env::current_exe()?.with_file_name("../quorate")))
}

fn succeed(command: &mut Command) -> Outcome<()> {
    let output = command.output().map_err(|error| {
        format!("cannot run the `quorate` tool, which `cargo xtask soak` builds: {error}")
    })?;
    if !output.status.success() {
        let printed = [output.stdout, output.stderr].concat();
        return Err(format!("the tool has failed: {}", String::from_utf8_lossy(&printed)).into());
    }
    Ok(())
}

const DOMAIN: &str = "soak.example";
