//! Runs the processes of one cluster on the loopback interface.

#![expect(clippy::disallowed_methods, reason = "real processes run in real time")]

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use serde::Deserialize;

use super::program::{Kind, Program};
use super::remove_directory;
use crate::servers::free_port;
use crate::wait;

/// Nodes that are numbered from 1. The first three are the founders. Dropping kills all of them.
pub(super) struct Cluster<'a> {
    pub(super) directory: PathBuf,
    /// The value of `--peers`.
    peers: String,
    /// The addresses for clients.
    endpoints: BTreeMap<u64, String>,
    running: BTreeMap<u64, Process<'a>>,
}

struct Process<'a> {
    program: &'a Program<'a>,
    child: Child,
}

/// The part of the status that all versions of both programs print.
#[derive(Debug, Deserialize)]
pub(super) struct Status {
    pub(super) leader: Option<u64>,
    pub(super) commit_index: u64,
    pub(super) snapshot_index: u64,
    pub(super) members: String,
}

impl<'a> Cluster<'a> {
    /// Starts `count` nodes with empty directories below `parent`, and waits for a leader.
    pub(super) fn found(
        parent: &Path,
        name: &str,
        program: &'a Program<'a>,
        count: u64,
    ) -> Result<Self, String> {
        let directory = parent.join(format!("{name} {program}").replace(' ', "-"));
        fs::create_dir_all(&directory).map_err(|error| format!("{name}: {error}"))?;
        let mut peers = Vec::new();
        let mut endpoints = BTreeMap::new();
        for node in 1..=count {
            peers.push(format!("{node}=127.0.0.1:{}", free_port()));
            endpoints.insert(node, format!("127.0.0.1:{}", free_port()));
        }
        let peers = peers.join(",");
        let mut cluster = Self { directory, peers, endpoints, running: BTreeMap::new() };
        for node in 1..=count {
            cluster.start(node, program)?;
        }
        for node in FOUNDERS {
            cluster.wait_for(node, "knows a leader", |status| status.leader.is_some())?;
        }
        Ok(cluster)
    }

    /// Starts a node, with the same arguments each time.
    pub(super) fn start(&mut self, node: u64, program: &'a Program<'a>) -> Result<(), String> {
        let fail = |error| format!("n{node} cannot be started: {error}");
        let log = File::options().create(true).append(true).open(self.log(node)).map_err(fail)?;
        let mut command = program.node();
        command.args(["--id", &node.to_string(), "--peers", &self.peers]);
        command.args(["--client", &self.endpoints[&node]]).arg("--data").arg(self.data(node));
        if FOUNDERS.contains(&node) {
            command.args(["--founders", "1,2,3"]);
        } else {
            command.arg("--joins");
        }
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log);
        let child = command.spawn().map_err(fail)?;
        self.running.insert(node, Process { program, child });
        Ok(())
    }

    /// Kills a node, and waits until its process has ended.
    pub(super) fn kill(&mut self, node: u64) {
        self.running.remove(&node);
    }

    /// Deletes the directory of a node that does not run.
    pub(super) fn empty(&self, node: u64) -> Result<(), String> {
        remove_directory(&self.data(node))
    }

    /// Sends a request to one node, with the client of its version.
    pub(super) fn request(&self, node: u64, words: &[&str]) -> Result<String, String> {
        self.running[&node].program.request(&self.endpoints[&node], words)
    }

    /// Sends a request that changes the state, beginning at n1.
    pub(super) fn write(&self, words: &[&str]) -> Result<String, String> {
        let program = self.running[&1].program;
        match program.kind {
            // Nodes of the first release forward nothing, so its client must find the leader.
            Kind::Kv => program.request(&self.endpoints().join(","), words),
            Kind::Member => self.request(1, words),
        }
    }

    pub(super) fn status(&self, node: u64) -> Result<Status, String> {
        let line = self.request(node, &["status"])?;
        serde_json::from_str(&line).map_err(|error| format!("{line}: {error}"))
    }

    /// Returns the greatest commit index of the running nodes.
    pub(super) fn commit_index(&self) -> Result<u64, String> {
        let mut committed = 0;
        for node in self.running.keys() {
            committed = committed.max(retry(|| self.status(*node))?.commit_index);
        }
        Ok(committed)
    }

    /// Returns the first status of `node` that satisfies `condition`.
    pub(super) fn wait_for(
        &self,
        node: u64,
        description: &str,
        condition: impl Fn(&Status) -> bool,
    ) -> Result<Status, String> {
        let outcome = retry(|| match self.status(node)? {
            status if condition(&status) => Ok(status),
            status => Err(format!("{status:?}")),
        });
        outcome.map_err(|why| {
            let log = fs::read_to_string(self.log(node)).unwrap_or_default();
            format!("waited in vain until n{node} {description}: {why}\nits output:\n{log}")
        })
    }

    /// Writes until every running node has a snapshot of the entries that are committed
    /// now. Leaves no key that `kv load` uses.
    pub(super) fn fill_until_snapshots(&self) -> Result<(), String> {
        let committed = self.commit_index()?;
        let kind = self.running[&1].program.kind;
        let began = Instant::now();
        for other in self.running.keys() {
            while self.status(*other)?.snapshot_index < committed {
                if began.elapsed() > 2 * TIMEOUT {
                    return Err(format!("n{other} takes no snapshot"));
                }
                let words: &[&str] = match kind {
                    Kind::Kv => &["load", "--keys=1", "--writes=400", "--value-bytes=30000"],
                    Kind::Member => &["fill"],
                };
                self.write(words)?;
            }
        }
        if kind == Kind::Kv {
            self.write(&["delete", "key-0"])?;
        }
        Ok(())
    }

    /// Checks that every running node returns these keys, each with its name as the value.
    pub(super) fn expect_keys(&self, keys: &[String]) -> Result<(), String> {
        for node in self.running.keys() {
            for key in keys {
                let value = retry(|| self.request(*node, &["get", key]));
                let value = value.map_err(|why| format!("n{node} lacks a write: {why}"))?;
                if value != *key {
                    return Err(format!("n{node} has the value {value:?} for {key}"));
                }
            }
        }
        Ok(())
    }

    /// Returns the addresses for clients.
    pub(super) fn endpoints(&self) -> Vec<String> {
        self.endpoints.values().cloned().collect()
    }

    fn data(&self, node: u64) -> PathBuf {
        self.directory.join(format!("n{node}"))
    }

    fn log(&self, node: u64) -> PathBuf {
        self.directory.join(format!("n{node}.log"))
    }
}

impl Drop for Process<'_> {
    fn drop(&mut self) {
        // Both calls fail only if the process has already ended.
        _ = self.child.kill();
        _ = self.child.wait();
    }
}

/// Repeats `attempt` until it succeeds. After `TIMEOUT`, returns its last error.
pub(super) fn retry<T>(attempt: impl FnMut() -> Result<T, String>) -> Result<T, String> {
    wait::until(TIMEOUT.as_secs(), attempt)
}

const FOUNDERS: [u64; 3] = [1, 2, 3];

/// The limit of each wait. It leaves room for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);
