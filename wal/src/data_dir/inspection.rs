//! The checks of a running node on its files: whether they still exist, and are intact.

use quorate_core::Disk;

use super::{DataDir, OWNER, not_found_as_none};
use crate::error::{Damage, WriteError};
use crate::log::Wal;

/// The progress of the checks. They take one step a second.
#[derive(Debug, Default)]
pub(super) struct Inspection {
    logs: Vec<LogProgress>,
}

/// The problems after a step, each with its remedy.
#[derive(Clone, Debug, Default)]
pub(super) struct Findings {
    /// The file that a log has lost, so that it refuses writes.
    pub(super) deletion: Option<String>,
    /// For each log, the number of its failed writes at the step before the last one.
    old_drops: Vec<u64>,
    pub(super) warnings: Vec<String>,
}

#[derive(Debug, Default)]
struct LogProgress {
    /// The number of failed writes at the last step.
    drops: u64,
    /// The steps until the next segment is verified.
    pause: u64,
}

impl Inspection {
    pub(super) fn step<D: Disk>(&mut self, directory: &DataDir<D>, logs: &[Wal<D>]) -> Findings {
        self.logs.resize_with(logs.len(), LogProgress::default);
        let mut findings = Findings::default();

        for (log, progress) in logs.iter().zip(&mut self.logs) {
            findings.old_drops.push(progress.drops);
            progress.drops = log.shared().state.lock().drops;

            if let Some(file) = log.check_presence() {
                findings.deletion = Some(format!(
                    "the log file {file} or the data directory was deleted, moved or replaced, so \
                     this node acknowledges no writes, and {RESTART_LOSES_DATA}"
                ));
                continue;
            }
            if let Some(damage) = progress.scrub(log) {
                findings.warnings.push(format!(
                    "the log is corrupt ({damage}), so the next start may fail: while the other \
                     nodes are healthy, start this one with an empty directory; if it has the only \
                     copy, save the state first"
                ));
            }
        }

        let has_no_owner = matches!(not_found_as_none(directory.disk.open(OWNER)), Ok(None));
        if has_no_owner && findings.deletion.is_none() {
            let warning =
                format!("the data directory was deleted or moved, so {RESTART_LOSES_DATA}");
            findings.warnings.insert(0, warning);
        }
        findings
    }
}

impl Findings {
    /// Returns why one of the `logs` has recently failed to create a segment. Its core treats that
    /// like a full disk. The first failed write must name the cause, so this awaits no step.
    pub(super) fn missing_resource<D: Disk>(&self, logs: &[Wal<D>]) -> Option<String> {
        // A deletion fails writes in the same way.
        if self.deletion.is_some() {
            return None;
        }
        logs.iter().enumerate().find_map(|(at, log)| {
            let state = log.shared().state.lock();
            let has_new_drops = state.drops > self.old_drops.get(at).copied().unwrap_or(0);
            match &state.last_drop {
                Some(WriteError::NoSegment { source }) if has_new_drops => Some(format!(
                    "the log cannot create its next file, so writes wait: {source}; if the process \
                     is out of file handles, raise its limit (`ulimit -n`)"
                )),
                _ => None,
            }
        })
    }
}

impl LogProgress {
    /// Verifies the next segment if it is due. Returns a corruption that is still in the log.
    fn scrub<D: Disk>(&mut self, log: &Wal<D>) -> Option<Damage> {
        if self.pause > 0 {
            self.pause -= 1;
        } else {
            self.pause = log.scrub() / SCRUB_BYTES_PER_STEP;
            if log.shared().state.lock().scrub.next_sequence == 0 {
                self.pause = self.pause.max(STEPS_BETWEEN_PASSES);
            }
        }
        log.damages().first().copied()
    }
}

const RESTART_LOSES_DATA: &str = "a restart loses its data: unless other nodes have theirs, move \
                                  the files back or save the state first";

/// The average rate of the verification. It is too low to slow writes down.
const SCRUB_BYTES_PER_STEP: u64 = 1 << 20;

const STEPS_BETWEEN_PASSES: u64 = 10;
