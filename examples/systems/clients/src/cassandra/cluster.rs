//! Runs processes of `mini-cassandra`. Node N serves its clients on 127.0.0.N.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use quorate_harness::{Nodes, free_port, wait};

use super::statements::{self, Answer};
use crate::process::{self, Process};
use crate::report::ensure;
use crate::scripts::Scripts;
use crate::{files, http};

/// The nodes of one group of cases. Dropping kills all of them.
pub(super) struct Cluster<'a> {
    server: &'a Path,
    scripts: &'a Scripts,
    directory: &'a Path,
    /// Drivers assume that all nodes have the same port.
    client_port: u16,
    nodes: BTreeMap<u64, Node>,
    pub(super) processes: Nodes,
}

struct Node {
    http_port: u16,
    /// The arguments with which the node finds its cluster, at every start.
    discovery: String,
}

impl<'a> Cluster<'a> {
    /// Starts `count` nodes, and creates the keyspace `shop` with three replicas.
    pub(super) fn found(
        server: &'a Path,
        scripts: &'a Scripts,
        directory: &'a Path,
        count: u64,
    ) -> Result<Self, String> {
        let peers = (1..=count).map(new_peer).collect::<Vec<_>>().join(",");
        let mut nodes = BTreeMap::new();
        for id in 1..=count {
            let discovery = format!("--peers {peers}");
            nodes.insert(id, Node { http_port: free_port(), discovery });
        }

        let client_port = free_port();
        let mut cluster = Self {
            server,
            scripts,
            directory,
            client_port,
            nodes,
            processes: Nodes::new(directory),
        };
        cluster.start(&cluster.ids())?;
        cluster.rows(1, "ONE", &[CREATE_KEYSPACE])?;
        Ok(cluster)
    }

    /// Starts nodes, and waits until they are ready.
    pub(super) fn start(&mut self, ids: &[u64]) -> Result<(), String> {
        for &id in ids {
            self.spawn(id)?;
        }
        self.wait_until_ready(ids)
    }

    /// Starts a new node that joins through `seed`, and does not wait for it.
    pub(super) fn add(&mut self, id: u64, seed: u64) -> Result<(), String> {
        let discovery = format!("--peers {} --seed {}", new_peer(id), self.client_address(seed));
        self.nodes.insert(id, Node { http_port: free_port(), discovery });
        self.spawn(id)
    }

    /// Forgets a node that has left the ring, and waits at most `seconds` for it to end with 0.
    pub(super) fn remove(&mut self, id: u64, seconds: u64) -> Result<(), String> {
        self.nodes.remove(&id);
        let process = self.processes.release(id).ok_or("the node does not run")?;
        self.processes.await_success(id, process, seconds)
    }

    pub(super) fn spawn(&mut self, id: u64) -> Result<(), String> {
        let node = &self.nodes[&id];
        let mut command = process::isolated(self.server, self.directory);
        command.args(["--id", &id.to_string(), "--faults"]).args(node.discovery.split(' '));
        command.args(["--listen", &self.client_address(id)]);
        command.args(["--http", &format!("127.0.0.1:{}", node.http_port)]);
        // Tombstones are dropped while the cases run.
        command.args(["--sweep-interval-ms", "2000", "--data"]).arg(self.data(id));
        self.processes.start(id, &mut command)
    }

    pub(super) fn wait_until_ready(&mut self, ids: &[u64]) -> Result<(), String> {
        for id in ids {
            wait::until(RECOVERY_SECONDS, || {
                self.processes.ensure_running()?;
                let answer = http::text(self.nodes[id].http_port, "GET /readyz")?;
                ensure(answer.starts_with("HTTP/1.1 200"), &format!("n{id} is not ready: {answer}"))
            })?;
        }
        Ok(())
    }

    /// Cuts a node off from its peers, shortly after this call. Clients still reach it.
    pub(super) fn isolate(&self, id: u64) -> Result<(), String> {
        files::write(&self.data(id).join(SIDE_FILE), &id.to_string())
    }

    pub(super) fn reconnect(&self, id: u64) -> Result<(), String> {
        let path = self.data(id).join(SIDE_FILE);
        fs::remove_file(&path).map_err(files::error_at(&path))
    }

    /// Starts a file of `drivers/` with node `id` as its contact, and with the words of `line`.
    pub(super) fn script(&self, name: &str, id: u64, line: &str) -> Result<Process, String> {
        let mut command = self.scripts.command(name, self.directory);
        command.arg(format!("127.0.0.{id}")).arg(self.client_port.to_string());
        Process::start(name, command.args(line.split_whitespace()))
    }

    /// Starts a subcommand of the server, such as `status`, which asks node `id`.
    pub(super) fn tool(&self, id: u64, line: &str) -> Result<Process, String> {
        let mut command = process::isolated(self.server, self.directory);
        command.args(line.split(' ')).args(["--host", &self.client_address(id)]);
        Process::start("tool", &mut command)
    }

    /// Returns the value of a metric that has one series.
    pub(super) fn metric(&self, id: u64, name: &str) -> Result<u64, String> {
        let text = http::text(self.nodes[&id].http_port, "GET /metrics")?;
        let line = text.lines().find(|line| line.starts_with(name));
        let value = line.and_then(|line| line.rsplit(' ').next()?.parse().ok());
        value.ok_or_else(|| format!("n{id} has no metric {name}"))
    }

    /// Sends statements to one node, with a consistency level and without retries.
    pub(super) fn ask(&self, id: u64, level: &str, texts: &[&str]) -> Result<Vec<Answer>, String> {
        statements::answers(self.script("workloads.py", id, &format!("at_contact {level}"))?, texts)
    }

    /// The same for statements that must succeed. Returns the rows of all of them.
    pub(super) fn rows(&self, id: u64, level: &str, texts: &[&str]) -> Result<Vec<String>, String> {
        let mut all = Vec::new();
        for (answer, text) in self.ask(id, level, texts)?.into_iter().zip(texts) {
            match answer {
                Answer::Rows(rows) => all.extend(rows),
                Answer::Error(error) => return Err(format!("n{id} at {level}: {text}\n{error}")),
            }
        }
        Ok(all)
    }

    pub(super) fn ids(&self) -> Vec<u64> {
        self.nodes.keys().copied().collect()
    }

    pub(super) fn data(&self, id: u64) -> PathBuf {
        self.directory.join(format!("n{id}"))
    }

    fn client_address(&self, id: u64) -> String {
        format!("127.0.0.{id}:{}", self.client_port)
    }
}

/// Returns an entry of `--peers` with a free port.
fn new_peer(id: u64) -> String {
    format!("{id}=127.0.0.{id}:{}", free_port())
}

const CREATE_KEYSPACE: &str =
    "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}";

/// With `--faults`, this file in the directory of a node lists the nodes that it can reach.
const SIDE_FILE: &str = "SIDE";

/// The time limit for detecting a failure, or for refilling a node.
pub(super) const RECOVERY_SECONDS: u64 = 60;

/// The time limit for all cases of a script.
pub(super) const SCRIPT_SECONDS: u64 = 240;
