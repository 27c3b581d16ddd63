//! The child processes, and the faults that signals cause.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{Read as _, Seek as _, SeekFrom};
use std::os::unix::fs::OpenOptionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use quorate_harness::{Process, Signal};
use quorate_systems::Failure;
use serde::Serialize;

use super::LOGS;
use crate::plan::Name;
use crate::process::Settings;

pub(super) struct Children {
    program: PathBuf,
    data: PathBuf,
    processes: BTreeMap<Name, Child>,
    /// Set at the end, after which an action that is still in progress must start nothing.
    has_ended: bool,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Condition {
    Up,
    /// The process runs, but does not answer.
    Silent,
    Suspended,
    Killed,
    /// The process has ended by itself.
    Failed,
    /// The canary, while there is none.
    Absent,
}

struct Child {
    process: Process,
    condition: Condition,
}

impl Children {
    pub(super) const fn new(program: PathBuf, data: PathBuf) -> Self {
        Self { program, data, processes: BTreeMap::new(), has_ended: false }
    }

    /// Starts a process with its data. A running one is killed first.
    pub(super) fn start(&mut self, settings: &Settings) -> Result<(), Failure> {
        if self.has_ended {
            return Err("the shop is ending".into());
        }
        let name = settings.name;
        self.kill(name);
        let spawn = || -> Result<Process, Failure> {
            let path = self.log_of(name);
            let log = OpenOptions::new().create(true).append(true).mode(0o600).open(&path);
            let log = log.map_err(|error| format!("{}: {error}", path.display()))?;
            let line = serde_json::to_string(settings)?;
            let mut command = Command::new(&self.program);
            command
                .arg("child")
                // A killed process loses the spans that wait for their batch, by default for 5 s.
                .env("OTEL_BSP_SCHEDULE_DELAY", "500")
                // Ctrl-C then reaches only the console. If the console is killed, the system ends
                // each suspended child, because its group is orphaned.
                .process_group(0)
                .stdin(Stdio::piped())
                .stdout(Stdio::null())
                .stderr(log);
            let mut process = Process::spawn(&mut command)?;
            // A child that has ended already shows as failed.
            _ = process.send(&line);
            Ok(process)
        };
        let process = spawn().map_err(|error| format!("cannot start {name}: {error}"))?;
        self.processes.insert(name, Child { process, condition: Condition::Up });
        Ok(())
    }

    /// Ends a process as `kill -9` does.
    pub(super) fn kill(&mut self, name: Name) {
        if let Some(child) = self.running(name) {
            _ = child.process.kill();
            child.condition = Condition::Killed;
        }
    }

    pub(super) fn remove(&mut self, name: Name) {
        self.kill(name);
        self.processes.remove(&name);
    }

    pub(super) fn suspend(&mut self, name: Name) {
        self.signal(name, Signal::Stop, Condition::Suspended);
    }

    pub(super) fn resume(&mut self, name: Name) {
        self.signal(name, Signal::Continue, Condition::Up);
    }

    pub(super) fn end_all(&mut self) {
        self.has_ended = true;
        for name in Name::all() {
            self.kill(name);
        }
    }

    /// Never returns `Silent`, because the system does not know that.
    pub(super) fn condition(&mut self, name: Name) -> Condition {
        self.running(name);
        self.processes.get(&name).map_or(Condition::Absent, |child| child.condition)
    }

    pub(super) fn pid(&mut self, name: Name) -> Option<u32> {
        Some(self.running(name)?.process.id())
    }

    pub(super) fn first_failure(&mut self) -> Option<String> {
        let name =
            Name::all().into_iter().find(|name| self.condition(*name) == Condition::Failed)?;
        Some(self.describe_failure(name))
    }

    pub(super) fn describe_failure(&mut self, name: Name) -> String {
        let status = self.processes.get_mut(&name).and_then(|it| it.process.try_wait().ok()?);
        let reason = self.last_error(name).or_else(|| status.map(|status| status.to_string()));
        let mut text = format!("{name} has ended: {}", reason.unwrap_or_default());
        let directory = self.data.join(name.to_string());
        if directory.exists() {
            text += &format!("; if its data is at fault, remove {}", directory.display());
        }
        text
    }

    /// Returns the process unless it has ended. Its id may belong to another program then.
    fn running(&mut self, name: Name) -> Option<&mut Child> {
        let child = self.processes.get_mut(&name)?;
        if matches!(child.process.try_wait(), Ok(None)) {
            return Some(child);
        }
        if child.condition != Condition::Killed {
            child.condition = Condition::Failed;
        }
        None
    }

    fn signal(&mut self, name: Name, signal: Signal, condition: Condition) {
        if let Some(child) = self.running(name) {
            _ = child.process.signal(signal);
            child.condition = condition;
        }
    }

    /// Returns the message of the last line of a log, if it is an error outside of a request.
    fn last_error(&self, name: Name) -> Option<String> {
        let mut log = File::open(self.log_of(name)).ok()?;
        let start = log.metadata().ok()?.len().saturating_sub(LINE_BYTES_MAX);
        log.seek(SeekFrom::Start(start)).ok()?;
        let mut tail = Vec::new();
        log.take(LINE_BYTES_MAX).read_to_end(&mut tail).ok()?;
        let line = tail.trim_ascii_end().rsplit(|byte| *byte == b'\n').next()?;
        let line: serde_json::Value = serde_json::from_slice(line).ok()?;
        let is_fatal = line["level"] == "ERROR" && line["span"].is_null();
        line["message"].as_str().filter(|_| is_fatal).map(str::to_owned)
    }

    fn log_of(&self, name: Name) -> PathBuf {
        self.data.join(LOGS).join(format!("{name}.log"))
    }
}

const LINE_BYTES_MAX: u64 = 4096;
