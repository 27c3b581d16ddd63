//! Starts the nodes of a test, and runs client commands.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::Duration;

use quorate_harness::{Nodes, Ports, Process};
use serde_json::Value;
use tempfile::{NamedTempFile, TempDir};

use crate::Result;

/// A cluster of processes, which end with the test.
pub(crate) struct Cluster {
    pub(crate) folder: TempDir,
    pub(crate) peers: BTreeMap<u64, SocketAddr>,
    pub(crate) clients: BTreeMap<u64, SocketAddr>,
    pub(crate) children: Nodes,
    _ports: Ports,
}

impl Cluster {
    pub(crate) fn new(count: u64) -> Result<Self> {
        let ports = Ports::reserve(2 * usize::try_from(count)?)?;
        let mut addresses = ports.addresses().iter().copied();
        let peers = (1..=count).zip(&mut addresses).collect();
        let clients = (1..=count).zip(addresses).collect();
        let folder = tempfile::tempdir()?;
        let children = Nodes::new(folder.path());
        Ok(Self { folder, peers, clients, children, _ports: ports })
    }

    pub(crate) fn start(count: u64) -> Result<Self> {
        let mut cluster = Self::new(count)?;
        (1..=count).try_for_each(|id| cluster.start_node(id))?;
        Ok(cluster)
    }

    pub(crate) fn data(&self, id: u64) -> PathBuf {
        self.folder.path().join(format!("data-{id}"))
    }

    pub(crate) fn command(&self, id: u64, data: &Path) -> Command {
        let peers: Vec<String> = self.peers.iter().map(|(id, at)| format!("{id}={at}")).collect();
        let mut command = kv();
        command
            .args(["node", "--id", &id.to_string(), "--peers", &peers.join(",")])
            .args(["--client", &self.clients[&id].to_string(), "--data"])
            .arg(data);
        command
    }

    pub(crate) fn start_node(&mut self, id: u64) -> Result {
        self.spawn(id, self.command(id, &self.data(id)))
    }

    /// Runs `command` as the node `id`.
    pub(crate) fn spawn(&mut self, id: u64, mut command: Command) -> Result {
        Ok(self.children.start(id, command.arg("--until-input-ends"))?)
    }

    /// Kills a node, as `kill -9` does.
    pub(crate) fn kill(&mut self, id: u64) -> Result {
        let mut child = self.children.release(id).ok_or("the node does not run")?;
        Ok(child.kill()?)
    }

    /// Starts a node that must fail, and returns its error message.
    pub(crate) fn start_error(&self, id: u64, data: &Path) -> Result<String> {
        let errors = NamedTempFile::new()?;
        let mut child = Process::spawn(self.command(id, data).stderr(errors.reopen()?))?;
        let status = child.wait_within(60).map_err(|why| format!("the node has started: {why}"))?;
        let errors = fs::read_to_string(errors)?;
        assert_eq!(status.code(), Some(1), "{errors}");
        Ok(errors)
    }

    /// Runs a client command.
    pub(crate) fn client(&self, words: &[&str]) -> Result<Output> {
        Ok(self.client_command(words).output()?)
    }

    pub(crate) fn client_command(&self, words: &[&str]) -> Command {
        let endpoints: Vec<String> = self.clients.values().map(ToString::to_string).collect();
        let mut command = kv();
        command.args(words).args(["--endpoints", &endpoints.join(",")]);
        command
    }

    pub(crate) fn put(&self, key: &str, value: &str) -> Result {
        let output = self.client(&["put", key, value, "--patience", "30"])?;
        assert!(output.status.success(), "{output:?}");
        Ok(())
    }

    pub(crate) fn get(&self, key: &str) -> Result<String> {
        let output = self.client(&["get", key, "--patience", "30"])?;
        assert!(output.status.success(), "{output:?}");
        Ok(String::from_utf8(output.stdout)?.trim_end().to_owned())
    }

    /// Returns the statuses of the running nodes.
    pub(crate) fn statuses(&self) -> Result<Vec<Value>> {
        let output = String::from_utf8(self.client(&["status"])?.stdout)?;
        Ok(output.lines().map(serde_json::from_str).collect::<std::result::Result<_, _>>()?)
    }

    pub(crate) fn status(&self, id: u64) -> Result<Value> {
        let statuses = self.statuses()?;
        Ok(statuses.into_iter().find(|it| it["id"] == id).ok_or("the node does not answer")?)
    }

    /// Waits until there is a leader, and returns its number.
    #[expect(clippy::disallowed_methods, reason = "elections run in real time")]
    pub(crate) fn leader(&self) -> Result<u64> {
        for _ in 0..500 {
            std::thread::sleep(Duration::from_millis(20));
            let statuses = self.statuses()?;
            if let Some(leader) = statuses.iter().find(|it| it["role"] == "leader") {
                return Ok(leader["id"].as_u64().ok_or("the id is not a number")?);
            }
        }
        Err("there is no leader".into())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for id in self.children.running() {
            self.children.release(id);
        }
        if std::thread::panicking() {
            for id in self.peers.keys() {
                eprintln!("{}", self.children.log(*id));
            }
        }
    }
}

/// Returns a command that runs the example `kv`, which `cargo test` builds with this test.
pub(crate) fn kv() -> Command {
    Command::new(quorate_harness::example("kv"))
}

/// Returns the names and contents of all files in a folder.
pub(crate) fn content(folder: &Path) -> Result<BTreeMap<String, Vec<u8>>> {
    let entries = fs::read_dir(folder)?.collect::<std::result::Result<Vec<_>, _>>()?;
    let read = |entry: &fs::DirEntry| {
        Ok((entry.file_name().to_string_lossy().into_owned(), fs::read(entry.path())?))
    };
    entries.iter().filter(|entry| entry.path().is_file()).map(read).collect()
}
