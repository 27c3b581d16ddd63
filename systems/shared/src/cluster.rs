//! The nodes of a system as child processes, and their faults.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::{Failure, Ports, say};

/// Processes on loopback, for demos and tests. Dropping it ends them, and removes their data.
///
/// The methods panic for an id that is no node of the cluster.
#[derive(Debug)]
pub struct Cluster {
    program: PathBuf,
    nodes: BTreeMap<u64, Process>,
    root: TempDir,
}

#[derive(Debug)]
struct Process {
    /// The port for peers, and that for clients.
    ports: Ports,
    child: Option<Child>,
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
        let root = TempDir::with_prefix("quorate-cluster")?;
        let mut cluster =
            Self { program: program.as_ref().to_owned(), nodes: BTreeMap::new(), root };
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
        self.nodes.insert(id, Process { ports, child: None });
    }

    /// Starts a node with its data, and waits for its first line. A running one is killed first.
    ///
    /// # Errors
    ///
    /// If the node ends instead. The error has its output.
    pub fn start(&mut self, id: u64, arguments: &[&str]) -> Result<(), Failure> {
        self.kill(id);
        let peer = |(id, node): (_, &Process)| format!("{id:x}={}", node.ports.addresses()[0]);
        let peers: Vec<String> = self.nodes.iter().map(peer).collect();
        let log = self.directory(id).with_extension("log");
        let mut child = Command::new(&self.program)
            .args(["--child", "--id", &format!("{id:x}"), "--peers", &peers.join(",")])
            .args(["--listen", &self.address(id).to_string(), "--data"])
            .arg(self.directory(id))
            .args(arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(File::create(&log)?)
            .spawn()?;
        let output = child.stdout.take();
        self.process(id).child = Some(child);
        if output.and_then(|output| BufReader::new(output).lines().next()).is_none() {
            return Err(std::fs::read_to_string(log)?.into());
        }
        Ok(())
    }

    /// Kills all nodes, and then starts them again.
    ///
    /// # Errors
    ///
    /// If a node does not start.
    pub fn restart_all(&mut self, arguments: &[&str]) -> Result<(), Failure> {
        let ids = Vec::from_iter(self.nodes.keys().copied());
        for &id in &ids {
            self.kill(id);
        }
        ids.into_iter().try_for_each(|id| self.start(id, arguments))
    }

    /// Ends a node as `kill -9` does, if it runs.
    pub fn kill(&mut self, id: u64) {
        self.process(id).kill();
    }

    /// Asks a node to stop by SIGTERM, and waits for it. Returns whether it has ended with 0.
    pub fn stop(&mut self, id: u64) -> bool {
        self.signal(id, Signal::TERM);
        let Some(mut child) = self.process(id).child.take() else { return false };
        // `wait` would close the input, which ends the node at once.
        let _input = child.stdin.take();
        child.wait().is_ok_and(|status| status.success())
    }

    /// Suspends a node by SIGSTOP. Its connections stay open.
    pub fn suspend(&self, id: u64) {
        self.signal(id, Signal::STOP);
    }

    /// Lets a suspended node continue.
    pub fn resume(&self, id: u64) {
        self.signal(id, Signal::CONT);
    }

    /// Returns the address of a node for clients.
    #[must_use]
    pub fn address(&self, id: u64) -> SocketAddr {
        self.nodes[&id].ports.addresses()[1]
    }

    /// Returns the directory of a node.
    #[must_use]
    pub fn directory(&self, id: u64) -> PathBuf {
        self.root.path().join(format!("n{id:x}"))
    }

    /// Returns the memory of a running node. Only Linux tells it.
    #[must_use]
    pub fn resident_bytes(&self, id: u64) -> Option<u64> {
        Some(self.statistic(id, "status", "VmRSS:")? * 1024)
    }

    /// Returns how much a running node has read from files. Only Linux tells it.
    #[must_use]
    pub fn read_bytes(&self, id: u64) -> Option<u64> {
        self.statistic(id, "io", "rchar:")
    }

    fn statistic(&self, id: u64, file: &str, label: &str) -> Option<u64> {
        let process = self.nodes[&id].child.as_ref()?.id();
        let text = std::fs::read_to_string(format!("/proc/{process}/{file}")).ok()?;
        let line = text.lines().find_map(|line| line.strip_prefix(label))?;
        line.split_whitespace().next()?.parse().ok()
    }

    fn process(&mut self, id: u64) -> &mut Process {
        self.nodes.get_mut(&id).expect("the id is that of a node")
    }

    fn signal(&self, id: u64, signal: Signal) {
        if let Some(child) = &self.nodes[&id].child {
            _ = kill_process(Pid::from_child(child), signal);
        }
    }
}

impl Process {
    fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            _ = child.kill();
            _ = child.wait();
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}
