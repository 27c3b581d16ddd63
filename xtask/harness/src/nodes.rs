//! The processes of a cluster, by the ids of their nodes.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use crate::{Process, Signal};

/// The running processes of a cluster. Dropping it kills all of them, so in a struct, declare it
/// before their temporary directory.
///
/// Each node has a log, to which all its processes append their output. A process that ends by
/// itself is an error, which quotes the end of that log. The input of each process is a pipe, so
/// that it can [end with its parent](crate::end_with_parent).
#[derive(Debug)]
pub struct Nodes {
    running: BTreeMap<u64, Process>,
    logs: PathBuf,
}

impl Nodes {
    /// Returns a cluster without processes, whose logs go to the existing directory `logs`.
    pub fn new(logs: impl Into<PathBuf>) -> Self {
        Self { running: BTreeMap::new(), logs: logs.into() }
    }

    /// Starts a process of node `id`. A running one is killed first.
    ///
    /// # Errors
    ///
    /// If the program cannot be started.
    pub fn start(&mut self, id: u64, command: &mut Command) -> Result<(), String> {
        self.running.remove(&id);
        let process = self.spawn(id, command)?;
        self.adopt(id, process);
        Ok(())
    }

    /// Like [`start`](Self::start), for a program that prints a line once it is ready. Waits for
    /// that line, however long the recovery of its directory takes.
    ///
    /// # Errors
    ///
    /// If the process ends instead. The error is its log.
    pub fn start_and_wait(&mut self, id: u64, command: &mut Command) -> Result<(), String> {
        self.running.remove(&id);
        let process = self.launch(id, command.stdout(Stdio::piped()))?;
        let line = process.read_line_within(Duration::MAX);
        self.adopt(id, process);
        line.map(drop).map_err(|_| self.log(id))
    }

    /// Watches a process that [`spawn`](Self::spawn) or [`release`](Self::release) has returned.
    pub fn adopt(&mut self, id: u64, process: Process) {
        self.running.insert(id, process);
    }

    /// Returns the process of a node, whose end is then no failure. Dropping it kills it.
    pub fn release(&mut self, id: u64) -> Option<Process> {
        self.running.remove(&id)
    }

    /// Kills the running ones of `ids` at the same time, as `kill -9` does, and waits for their
    /// end.
    ///
    /// # Errors
    ///
    /// If any node has ended by itself, so that no kill hides a crash.
    pub fn kill(&mut self, ids: &[u64]) -> Result<(), String> {
        self.ensure_running()?;
        for id in ids {
            // Without signals, the drop below kills one after the other.
            _ = self.signal(*id, Signal::Kill);
        }
        self.running.retain(|id, _| !ids.contains(id));
        Ok(())
    }

    /// Waits at most `seconds` for a [released](Self::release) process of node `id` to end with 0.
    ///
    /// # Errors
    ///
    /// If the process still runs, or has failed.
    pub fn await_success(&self, id: u64, mut process: Process, seconds: u64) -> Result<(), String> {
        let status = process.wait_within(seconds).map_err(|error| format!("n{id}: {error}"))?;
        if status.success() { Ok(()) } else { Err(self.report_end(id, status)) }
    }

    /// Checks that no node has ended by itself.
    ///
    /// # Errors
    ///
    /// The [report](Self::report_end) of the first one that has.
    pub fn ensure_running(&mut self) -> Result<(), String> {
        for id in self.running() {
            if let Some(status) = self.exit_status(id) {
                return Err(self.report_end(id, status));
            }
        }
        Ok(())
    }

    /// Returns the status of a node that has ended by itself.
    pub fn exit_status(&mut self, id: u64) -> Option<ExitStatus> {
        self.running.get_mut(&id)?.try_wait().ok()?
    }

    /// Starts a process of node `id` that is not watched, because it may end by itself.
    ///
    /// # Errors
    ///
    /// If the program cannot be started.
    pub fn spawn(&self, id: u64, command: &mut Command) -> Result<Process, String> {
        self.launch(id, command.stdout(self.open_log(id)?))
    }

    /// Sends a signal to a node.
    ///
    /// # Errors
    ///
    /// If the node does not run, or the system is not Unix.
    pub fn signal(&self, id: u64, signal: Signal) -> Result<(), String> {
        self.process(id)?.signal(signal).map_err(|error| format!("n{id}: {error}"))
    }

    /// Returns the process of a node.
    ///
    /// # Errors
    ///
    /// If the node does not run.
    pub fn process(&self, id: u64) -> Result<&Process, String> {
        self.running.get(&id).ok_or_else(|| format!("n{id} does not run"))
    }

    /// Returns the ids of the watched nodes, in ascending order.
    #[must_use]
    pub fn running(&self) -> Vec<u64> {
        self.running.keys().copied().collect()
    }

    /// Returns the output of all processes of a node.
    #[must_use]
    pub fn log(&self, id: u64) -> String {
        String::from_utf8_lossy(&fs::read(self.log_path(id)).unwrap_or_default()).into_owned()
    }

    /// Empties the log of a node that does not run.
    pub fn clear_log(&self, id: u64) {
        // A node that has never run has no log.
        _ = fs::remove_file(self.log_path(id));
    }

    /// Returns the message for a node that has ended with `status`, with the end of its log.
    #[must_use]
    pub fn report_end(&self, id: u64, status: ExitStatus) -> String {
        let log = self.log(id);
        let lines = Vec::from_iter(log.lines());
        let tail = lines[lines.len().saturating_sub(SHOWN_LINES)..].join("\n");
        format!("n{id} has ended by itself, with {status}:\n{tail}")
    }

    fn launch(&self, id: u64, command: &mut Command) -> Result<Process, String> {
        let spawned = Process::spawn(command.stdin(Stdio::piped()).stderr(self.open_log(id)?));
        spawned.map_err(|error| format!("n{id} cannot be started: {error}"))
    }

    fn open_log(&self, id: u64) -> Result<File, String> {
        let path = self.log_path(id);
        let opened = File::options().create(true).append(true).open(&path);
        opened.map_err(|error| format!("{}: {error}", path.display()))
    }

    fn log_path(&self, id: u64) -> PathBuf {
        self.logs.join(format!("n{id}.log"))
    }
}

const SHOWN_LINES: usize = 10;
