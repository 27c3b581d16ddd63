//! A cluster of three, with the actions of an operator and the record of its acknowledged writes.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_harness::{Signal, wait};

use super::Defense;
use crate::compat::cluster::{Cluster, TIMEOUT_SECONDS};
use crate::compat::contents::{self, Contents, Match};
use crate::compat::files;
use crate::compat::program::{Hosting, PART, Program};

pub(super) struct Trial<'a, 'b> {
    pub(super) cluster: &'a mut Cluster<'b>,
    pub(super) program: Program<'b>,
    pub(super) defense: Defense,
    pub(super) acknowledged: Contents,
}

impl<'a, 'b> Trial<'a, 'b> {
    /// Founds the cluster, and gives all nodes a first key.
    pub(super) fn start(
        cluster: &'a mut Cluster<'b>,
        program: Program<'b>,
        defense: Defense,
    ) -> Result<Self, String> {
        cluster.start_all(3, program.bootstrapping())?;
        let mut trial = Self { cluster, program, defense, acknowledged: Contents::new() };
        trial.put("first")?;
        trial.expect_all_writes()?;
        Ok(trial)
    }

    /// Writes `key` at some running node.
    pub(super) fn put(&mut self, key: &str) -> Result<(), String> {
        contents::put(self.cluster, &mut self.acknowledged, key, &value_of(key))
    }

    /// Tries to write `key` at `node`, once. Returns whether that is acknowledged.
    pub(super) fn try_put(&mut self, node: u64, key: &str) -> bool {
        let is_acknowledged = self.cluster.request(node, &["put", key, &value_of(key)]).is_ok();
        if is_acknowledged {
            self.acknowledged.insert(key.to_owned(), value_of(key));
        }
        is_acknowledged
    }

    /// Waits until each running node has all acknowledged writes.
    pub(super) fn expect_all_writes(&self) -> Result<(), String> {
        contents::expect(self.cluster, &self.acknowledged, Match::AtLeast)
    }

    pub(super) fn start_nodes(&mut self, nodes: &[u64]) -> Result<(), String> {
        for node in nodes {
            self.cluster.start(*node, self.program)?;
        }
        Ok(())
    }

    /// Starts all nodes as for the first time.
    pub(super) fn bootstrap(&mut self) -> Result<(), String> {
        (1..=3).try_for_each(|node| self.cluster.start(node, self.program.bootstrapping()))
    }

    /// Checks that all hosts hold their part for this `reason`, and that a write fails.
    pub(super) fn expect_all_held(&mut self, reason: &str) -> Result<(), String> {
        for node in 1..=3 {
            self.expect_report(node, &[reason])?;
        }
        if self.try_put(1, "doomed") {
            return Err("a held part has acknowledged a write".to_owned());
        }
        Ok(())
    }

    /// Kills `node`, and starts it with a further flag.
    pub(super) fn restart_with(&mut self, node: u64, flag: &str) -> Result<(), String> {
        self.cluster.kill(node);
        self.cluster.start_with(node, self.program, |command| _ = command.arg(flag))
    }

    /// Kills `node`, and starts it on an empty directory.
    pub(super) fn restart_empty(&mut self, node: u64) -> Result<(), String> {
        self.cluster.kill(node);
        files::remove_directory(&self.cluster.data(node))?;
        self.start_nodes(&[node])
    }

    /// Kills all nodes, after they had the time to save their marks and the claims of their peers.
    pub(super) fn kill_all_when_idle(&mut self) {
        wait::pause(IDLE_TIME);
        self.cluster.kill_all();
    }

    /// Copies the directory of the running `node` at one moment, as a snapshot of its volume does.
    pub(super) fn take_snapshot(&self, node: u64) -> Result<(), String> {
        self.cluster.signal(node, Signal::Stop)?;
        // Threads that are in a system call stop a moment later.
        wait::pause(Duration::from_millis(300));
        files::copy(&self.cluster.data(node), &self.snapshot(node))?;
        self.cluster.signal(node, Signal::Continue)
    }

    /// Like `take_snapshot`, and restarts `node`, so that it has a later state without any write.
    pub(super) fn take_snapshot_and_restart(&mut self, node: u64) -> Result<(), String> {
        self.take_snapshot(node)?;
        self.cluster.kill(node);
        self.start_nodes(&[node])
    }

    /// Kills `node`, and copies the last state of its directory.
    pub(super) fn take_snapshot_when_stopped(&mut self, node: u64) -> Result<(), String> {
        self.cluster.kill(node);
        files::copy(&self.cluster.data(node), &self.snapshot(node))
    }

    /// Replaces the directory of `node`, which must not run, by its snapshot.
    pub(super) fn restore_snapshot(&self, node: u64) -> Result<(), String> {
        files::remove_directory(&self.cluster.data(node))?;
        files::copy(&self.snapshot(node), &self.cluster.data(node))
    }

    /// Leaves the stopped `node` without claims of its peers, as in a directory of 0.1.1.
    pub(super) fn forget_claims(&self, node: u64) -> Result<(), String> {
        let path = self.handle_data(node).join("HISTORY");
        let file = fs::File::options().write(true).open(&path);
        file.and_then(|it| it.set_len(RUNS_BYTES)).map_err(|error| files::describe(&path, &error))
    }

    /// Saves a backup at some running node, and returns its path.
    pub(super) fn take_backup(&self) -> Result<String, String> {
        let path = self.cluster.directory.join("backup").display().to_string();
        self.cluster.insist(&["backup", &path])?;
        Ok(path)
    }

    /// Returns the directory of the handle, which is below that of its host.
    pub(super) fn handle_data(&self, node: u64) -> PathBuf {
        self.cluster.data(node).join(if self.program.hosting == Hosting::Alone {
            "main"
        } else {
            PART
        })
    }

    pub(super) fn snapshot(&self, node: u64) -> PathBuf {
        self.cluster.directory.join(format!("snapshot-of-n{node}"))
    }

    /// Returns what an operator sees of `node`: its status, or why it has stopped or not started.
    pub(super) fn report(&self, node: u64) -> Result<String, String> {
        wait::until(TIMEOUT_SECONDS, || match self.cluster.last_words(node) {
            Some(output) => Ok(output),
            None => self.cluster.request(node, &["report"]),
        })
    }

    /// Waits until the report of `node` has one of the `texts`.
    pub(super) fn expect_report(&self, node: u64, texts: &[&str]) -> Result<(), String> {
        wait::until(TIMEOUT_SECONDS, || {
            let report = self.report(node)?;
            if texts.iter().any(|text| report.contains(text)) {
                return Ok(());
            }
            Err(format!("n{node} reports none of {texts:?}: {report}"))
        })
    }

    /// Fails if the report of `node` has `text`.
    pub(super) fn expect_no_report(&self, node: u64, text: &str) -> Result<(), String> {
        let report = self.report(node)?;
        if report.contains(text) { Err(format!("n{node} reports: {report}")) } else { Ok(()) }
    }

    /// Waits until `node` has begun its repair. Restarts it if it asks for that, as a supervisor
    /// does.
    pub(super) fn expect_rebuild(&mut self, node: u64) -> Result<(), String> {
        wait::until(TIMEOUT_SECONDS, || {
            let report = self.report(node)?;
            if report.contains("start the node again") {
                self.cluster.kill(node);
                self.start_nodes(&[node])?;
            }
            if report.contains("is rebuilt from its peers") { Ok(()) } else { Err(report) }
        })?;

        if self.defense == Defense::Rebuild
            && segments_in(&self.handle_data(node).join("set-aside-1")).is_empty()
        {
            return Err(format!("n{node} has not kept its old log"));
        }
        Ok(())
    }
}

/// Returns the segments in `directory` and below it, in the order of their paths.
pub(super) fn segments_in(directory: &Path) -> Vec<PathBuf> {
    let mut segments = Vec::new();
    for path in fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()) {
        if path.is_dir() {
            segments.extend(segments_in(&path));
        } else if path.extension().is_some_and(|extension| extension == "wal") {
            segments.push(path);
        }
    }
    segments.sort();
    segments
}

pub(super) fn value_of(key: &str) -> String {
    format!("value-of-{key}")
}

/// Three times the interval of the upkeep, which has no signal.
pub(super) const IDLE_TIME: Duration = Duration::from_secs(3);

/// The part of the file `HISTORY` before the notes.
const RUNS_BYTES: u64 = 64 << 10;
