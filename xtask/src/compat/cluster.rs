//! Runs the processes of one cluster on the loopback interface.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_harness::postgres::Server;
use quorate_harness::{Nodes, Ports, Signal, wait};
use serde::Deserialize;

use super::entry_point::{EntryPoint, Kind};
use super::files;
use super::program::Program;

/// Nodes that are numbered from 1. Dropping it kills all of them.
pub(super) struct Cluster<'a> {
    /// First, so that the nodes end before their database.
    processes: RefCell<Nodes>,
    /// The program of each node that runs.
    programs: BTreeMap<u64, Program<'a>>,
    /// The entry point that gets the requests.
    pub(super) entry_point: EntryPoint,
    /// The parent of the directories and the output of the nodes.
    pub(super) directory: PathBuf,
    pub(super) database: Option<Server>,
    /// For each node, its ports for peers and for clients.
    ports: BTreeMap<u64, Ports>,
    /// If set, the ports for peers, in the order of the nodes.
    fixed_ports: Option<Ports>,
}

/// The part of the status that all programs with Raft print.
#[derive(Debug, Deserialize)]
pub(super) struct Status {
    pub(super) members: String,
}

impl<'a> Cluster<'a> {
    /// Returns a cluster without nodes, or `None` if it needs PostgreSQL and may be skipped.
    pub(super) fn new(directory: &Path, entry_point: EntryPoint) -> Result<Option<Self>, String> {
        let mut database = None;
        if entry_point.kind == Kind::Database {
            let Some(server) = Server::start() else { return Ok(None) };
            database = Some(server);
        }

        files::create_directory(directory)?;
        Ok(Some(Self {
            processes: RefCell::new(Nodes::new(directory)),
            programs: BTreeMap::new(),
            entry_point,
            directory: directory.to_owned(),
            database,
            ports: BTreeMap::new(),
            fixed_ports: None,
        }))
    }

    /// Lets the nodes listen for peers at the ports after `first`, as their stored addresses say.
    pub(super) fn fix_ports(&mut self, first: u16) -> Result<(), String> {
        self.fixed_ports = Some(Ports::after(first, 4).map_err(|error| error.to_string())?);
        Ok(())
    }

    /// Gives addresses to those of the first `count` nodes that have none.
    pub(super) fn reserve_ports(&mut self, count: u64) -> Result<(), String> {
        let last = self.ports.keys().rfind(|node| **node != CLONE).copied();
        for node in last.unwrap_or(0) + 1..=count {
            self.ports.insert(node, Ports::reserve(2).map_err(|error| error.to_string())?);
        }
        Ok(())
    }

    /// Gives `count` nodes new addresses, and starts them. Those after the third wait to be added.
    pub(super) fn start_all(&mut self, count: u64, program: Program<'a>) -> Result<(), String> {
        self.ports.clear();
        self.reserve_ports(count)?;
        for node in 1..=count {
            self.start(node, program)?;
        }
        Ok(())
    }

    /// Starts a node, with the same arguments each time.
    pub(super) fn start(&mut self, node: u64, program: Program<'a>) -> Result<(), String> {
        self.start_with(node, program, |_| {})
    }

    /// Like [`start`](Self::start), and lets `extend` add arguments.
    pub(super) fn start_with(
        &mut self,
        node: u64,
        program: Program<'a>,
        extend: impl FnOnce(&mut Command),
    ) -> Result<(), String> {
        let mut command = self.command(node, node, program);
        extend(&mut command);
        self.spawn(node, program, command)
    }

    /// Like [`start`](Self::start), with the node's command as the last arguments of `wrapper`.
    pub(super) fn start_under(
        &mut self,
        mut wrapper: Command,
        node: u64,
        program: Program<'a>,
    ) -> Result<(), String> {
        let command = self.command(node, node, program);
        wrapper.arg(command.get_program()).args(command.get_args());
        self.spawn(node, program, wrapper)
    }

    /// Returns whether a signal has ended `node`.
    pub(super) fn was_killed(&self, node: u64) -> bool {
        self.processes.borrow_mut().exit_status(node).is_some_and(|status| status.code().is_none())
    }

    /// Starts a process with the id of `original`, but the directory and the ports of [`CLONE`].
    pub(super) fn start_clone(
        &mut self,
        original: u64,
        program: Program<'a>,
    ) -> Result<(), String> {
        self.ports.insert(CLONE, Ports::reserve(2).map_err(|error| error.to_string())?);
        self.spawn(CLONE, program, self.command(CLONE, original, program))
    }

    pub(super) fn signal(&self, node: u64, signal: Signal) -> Result<(), String> {
        self.processes.borrow().signal(node, signal)
    }

    /// Returns the last line that `node` has printed, if it has ended by itself.
    pub(super) fn last_words(&self, node: u64) -> Option<String> {
        let mut processes = self.processes.borrow_mut();
        processes.exit_status(node)?;
        Some(processes.log(node).lines().last().unwrap_or_default().to_owned())
    }

    /// Kills a node, and waits until its process has ended.
    pub(super) fn kill(&mut self, node: u64) {
        self.processes.get_mut().release(node);
        self.programs.remove(&node);
    }

    pub(super) fn kill_all(&mut self) {
        for node in self.nodes() {
            self.kill(node);
        }
    }

    /// Sends a request to one node, with the client of its version.
    pub(super) fn request(&self, node: u64, words: &[&str]) -> Result<String, String> {
        let program = Program { entry_point: self.entry_point, ..self.programs[&node] };
        program.request(&self.endpoint(node), words)
    }

    /// Repeats a request until a node accepts it. The lowest node is asked first.
    pub(super) fn insist(&self, words: &[&str]) -> Result<String, String> {
        let mut nodes = self.programs.keys().cycle();
        self.retry(|| self.request(*nodes.next().ok_or("no node runs")?, words))
    }

    /// Repeats `attempt` until it succeeds, the time is up, or a node has ended by itself.
    pub(super) fn retry<T>(
        &self,
        mut attempt: impl FnMut() -> Result<T, String>,
    ) -> Result<T, String> {
        wait::until(TIMEOUT_SECONDS, || match self.check_running() {
            Ok(()) => attempt().map(Ok),
            Err(why) => Ok(Err(why)),
        })?
    }

    /// Returns the first status of `node` that satisfies `condition`.
    pub(super) fn wait_for(
        &self,
        node: u64,
        description: &str,
        condition: impl Fn(&Status) -> bool,
    ) -> Result<Status, String> {
        let outcome = self.retry(|| {
            let line = self.request(node, &["status"])?;
            let status = serde_json::from_str(&line).map_err(|error| format!("{line}: {error}"))?;
            if condition(&status) { Ok(status) } else { Err(format!("{status:?}")) }
        });
        outcome.map_err(|why| format!("waited in vain until n{node} {description}: {why}"))
    }

    /// Asks a node to add `node` to the members.
    pub(super) fn add(&self, node: u64) -> Result<(), String> {
        self.insist(&["add", &node.to_string(), &self.peer_address(node)])?;
        Ok(())
    }

    /// Returns the running nodes.
    pub(super) fn nodes(&self) -> Vec<u64> {
        self.programs.keys().copied().collect()
    }

    /// Returns the address of a node for clients.
    pub(super) fn endpoint(&self, node: u64) -> String {
        self.ports[&node].addresses()[CLIENT_PORT].to_string()
    }

    /// Returns the directory of a node.
    pub(super) fn data(&self, node: u64) -> PathBuf {
        self.directory.join(format!("n{node}"))
    }

    /// Returns the command for a process with the ports and the directory of `node`, and this `id`.
    fn command(&self, node: u64, id: u64, program: Program<'a>) -> Command {
        let mut command = program.node();
        command.args(["--id", &id.to_string(), "--peers", &self.peers(node, id)]);
        command.args(["--client", &self.endpoint(node), "--data"]);
        match &self.database {
            Some(server) => command.arg(server.url("postgres")),
            None => command.arg(self.data(node)),
        };
        if program.build.release.is_some() {
            command.args(["--founders", "1,2,3"]);
        }
        command
    }

    /// Lists the founders and the nodes up to `id`. The process `node` takes the place of `id`.
    fn peers(&self, node: u64, id: u64) -> String {
        let mut peers = Vec::new();
        for peer in self.ports.keys().filter(|peer| **peer <= id.max(FOUNDERS_MAX)) {
            let process = if *peer == id { node } else { *peer };
            peers.push(format!("{peer}={}", self.peer_address(process)));
        }
        peers.join(",")
    }

    fn spawn(
        &mut self,
        node: u64,
        program: Program<'a>,
        mut command: Command,
    ) -> Result<(), String> {
        self.programs.insert(node, program);
        self.processes.get_mut().start(node, &mut command)
    }

    fn check_running(&self) -> Result<(), String> {
        self.processes.borrow_mut().ensure_running()
    }

    pub(super) fn peer_address(&self, node: u64) -> String {
        match &self.fixed_ports {
            Some(ports) => ports.addresses()[node as usize - 1].to_string(),
            None => self.ports[&node].addresses()[PEER_PORT].to_string(),
        }
    }
}

/// The number under which a second process with the id of a member runs.
pub(super) const CLONE: u64 = 99;

const PEER_PORT: usize = 0;
const CLIENT_PORT: usize = 1;

const FOUNDERS_MAX: u64 = 3;

/// The limit of each wait. It leaves room for a busy machine.
pub(super) const TIMEOUT_SECONDS: u64 = 90;
