//! The nodes of a system as child processes, and their faults.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_harness::{Nodes, Signal, open_files};
use tempfile::TempDir;

use crate::{Failure, Ports, say};

/// Processes on loopback, for demos and tests. Dropping it ends them, and removes their data.
///
/// The methods for addresses panic for an id that is no node of the cluster.
#[derive(Debug)]
pub struct Cluster {
    program: PathBuf,
    processes: Nodes,
    /// For each node, its port for peers and that for clients.
    ports: BTreeMap<u64, Ports>,
    /// The host in each entry of `--peers`.
    pub(crate) peer_host: &'static str,
    root: TempDir,
}

impl Cluster {
    /// Starts the nodes 1 to `count` of `program`, with further `arguments`.
    ///
    /// # Errors
    ///
    /// If a node does not start.
    pub fn found(
        program: impl AsRef<Path>,
        count: u64,
        arguments: &[&str],
    ) -> Result<Self, Failure> {
        // The tests of one program run several clusters at once, each with ports and clients.
        open_files::raise_limit();

        let root = TempDir::with_prefix("quorate-cluster")?;
        let program = program.as_ref().to_owned();
        let processes = Nodes::new(root.path());
        let mut cluster =
            Self { program, processes, ports: BTreeMap::new(), peer_host: "127.0.0.1", root };
        for id in 1..=count {
            cluster.add(id, Ports::reserve(2)?);
        }
        for id in 1..=count {
            cluster.start(id, arguments)?;
        }
        Ok(cluster)
    }

    /// Starts three nodes of this program for a demo, and prints their addresses after `scheme`.
    ///
    /// # Errors
    ///
    /// If a node does not start.
    pub fn for_demo(scheme: &str, arguments: &[&str]) -> Result<Self, Failure> {
        let cluster = Self::found(std::env::current_exe()?, 3, arguments)?;
        for id in 1..=3 {
            say(format_args!("n{id}  {scheme}{}", cluster.address(id)));
        }
        Ok(cluster)
    }

    /// Adds a node without starting it. The first of `ports` is for peers, the second for clients.
    pub fn add(&mut self, id: u64, ports: Ports) {
        self.ports.insert(id, ports);
    }

    /// Lets each later start of a node run `program`, such as another version.
    pub fn set_program(&mut self, program: impl AsRef<Path>) {
        program.as_ref().clone_into(&mut self.program);
    }

    /// Starts a node with its data, and waits for its first line. A running one is killed first.
    ///
    /// # Errors
    ///
    /// If the node ends instead. The error has its output.
    pub fn start(&mut self, id: u64, arguments: &[&str]) -> Result<(), Failure> {
        let all = Vec::from_iter(self.ports.keys().copied());
        self.start_with_peers(id, &all, arguments)
    }

    /// Like [`start`](Self::start), with only these nodes in `--peers`.
    ///
    /// # Errors
    ///
    /// If the node ends instead.
    pub fn start_with_peers(
        &mut self,
        id: u64,
        peers: &[u64],
        arguments: &[&str],
    ) -> Result<(), Failure> {
        self.kill(id);
        let peer =
            |id: &u64| format!("{id:x}={}:{}", self.peer_host, self.peer_address(*id).port());
        let peers: Vec<String> = peers.iter().map(peer).collect();
        self.processes.clear_log(id);
        let mut command = Command::new(&self.program);
        command
            .args(["--child", "--id", &format!("{id:x}"), "--peers", &peers.join(",")])
            .args(["--listen", &self.address(id).to_string(), "--data"])
            .arg(self.directory(id))
            .args(arguments);
        Ok(self.processes.start_and_wait(id, &mut command)?)
    }

    /// Kills all nodes, and then starts them again.
    ///
    /// # Errors
    ///
    /// If a node does not start.
    pub fn restart_all(&mut self, arguments: &[&str]) -> Result<(), Failure> {
        let ids = Vec::from_iter(self.ports.keys().copied());
        for &id in &ids {
            self.kill(id);
        }
        ids.into_iter().try_for_each(|id| self.start(id, arguments))
    }

    /// Ends a node as `kill -9` does, if it runs.
    pub fn kill(&mut self, id: u64) {
        self.processes.release(id);
    }

    /// Asks a node to stop by SIGTERM, and waits for it. Returns whether it has ended with 0.
    pub fn stop(&mut self, id: u64) -> bool {
        self.signal(id, Signal::Terminate);
        let Some(mut process) = self.processes.release(id) else { return false };
        process.wait().is_ok_and(|status| status.success())
    }

    /// Returns the exit code of a node that has ended by itself.
    pub fn exit_code(&mut self, id: u64) -> Option<i32> {
        self.processes.exit_status(id)?.code()
    }

    /// Suspends a node by SIGSTOP. Its connections stay open.
    pub fn suspend(&self, id: u64) {
        self.signal(id, Signal::Stop);
    }

    /// Lets a suspended node continue.
    pub fn resume(&self, id: u64) {
        self.signal(id, Signal::Continue);
    }

    /// Returns the address of a node for clients.
    #[must_use]
    pub fn address(&self, id: u64) -> SocketAddr {
        self.ports[&id].addresses()[1]
    }

    /// Returns the address of a node for its peers, and for the tool `quorate`.
    #[must_use]
    pub fn peer_address(&self, id: u64) -> SocketAddr {
        self.ports[&id].addresses()[0]
    }

    /// Returns the standard error of a node since its last start.
    #[must_use]
    pub fn log(&self, id: u64) -> String {
        self.processes.log(id)
    }

    /// Returns the directory of a node.
    #[must_use]
    pub fn directory(&self, id: u64) -> PathBuf {
        self.root.path().join(format!("n{id:x}"))
    }

    /// Returns the memory of a running node. Only Linux tells it.
    #[must_use]
    pub fn resident_bytes(&self, id: u64) -> Option<u64> {
        self.processes.process(id).ok()?.resident_bytes()
    }

    /// Returns how much a running node has read from files. Only Linux tells it.
    #[must_use]
    pub fn read_bytes(&self, id: u64) -> Option<u64> {
        self.processes.process(id).ok()?.read_bytes()
    }

    fn signal(&self, id: u64, signal: Signal) {
        // This fails only if the node has ended.
        _ = self.processes.signal(id, signal);
    }
}
