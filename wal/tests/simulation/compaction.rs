//! Compactions in steps, with other changes between and during the steps.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use bytes::Bytes;
use quorate_core::{Certainty as _, SplitMix64};
use quorate_sim::Op;
use quorate_wal::maintenance::CompactionError;
use quorate_wal::{Batch, Compaction, Compactor, Index, WriteError};

use super::view::View;
use super::{Busy, DiskIs, World, wall_ms_of};
use crate::hooked::At;
use crate::laws::{check_kept, key_of};

/// A compaction in progress.
pub(super) struct Compacting {
    compactor: Compactor<Busy>,
    age: Age,
}

/// Which tombstones may be removed.
#[derive(Clone, Copy)]
pub(super) struct Age {
    now_ms: u64,
    tombstone_ms: u64,
}

impl Age {
    pub(super) fn is_young(self, record: &Bytes) -> bool {
        self.now_ms.saturating_sub(wall_ms_of(record)) < self.tombstone_ms
    }
}

impl World {
    /// Does some steps of a compaction. Returns whether the log still works.
    pub(super) fn compact(&mut self, disk: DiskIs) -> Result<bool, String> {
        if self.random.below(4) == 0 {
            // Change the log before the compaction lists its segments.
            self.change()?;
        }
        let steps = [1, 2, 4, 64, 64][usize::try_from(self.random.below(5)).unwrap_or(0)];
        for _ in 0..steps {
            match (self.step(disk == DiskIs::Sound)?, disk) {
                (Ok(true), _) => {}
                (Ok(false) | Err(CompactionError::Overtaken), _) => break,
                (Err(CompactionError::NotFreed(_) | CompactionError::Write(_)), DiskIs::Sound)
                | (Err(CompactionError::DiskFull), DiskIs::Full)
                | (Err(CompactionError::Write(_)), DiskIs::Failing) => break,
                (Err(CompactionError::Refused(WriteError::DiskFull)), DiskIs::Full)
                | (Err(CompactionError::Refused(_)), DiskIs::Failing) => return Ok(false),
                (Err(_), DiskIs::Off) => return Ok(false),
                // The folder refused a change when a segment was created.
                (Err(CompactionError::Refused(_)), DiskIs::Sound) => {
                    self.restart()?;
                    break;
                }
                (Err(error), _) => {
                    return Err(format!("a compaction of a disk that is {disk:?}: {error:?}"));
                }
            }
        }
        Ok(true)
    }

    /// Compacts while its records are being truncated. A crash may undo the truncation.
    pub(super) fn compact_what_is_cut_off(&mut self) -> Result<(), String> {
        self.roll()?;
        let mut next = self.last().clone();
        let back = 1 + self.random.below(8);
        let from = next.next.saturating_sub(back).max(next.first);
        next.truncate_suffix(from);
        let truncated = self.wal().truncate_suffix(Index(from));
        drop(truncated.map_err(|error| format!("a truncation of a sound log: {error:?}"))?);
        self.views.push(next);
        let flushed = self.wal().flush();
        flushed.map_err(|error| format!("a write on a sound disk: {error:?}"))?;
        self.note(format!("cuts off {from}"));
        while matches!(self.step(false)?, Ok(true)) {}
        self.crash()
    }

    /// Does the next step, or begins a compaction. Checks the result.
    fn step(&mut self, has_other_changes: bool) -> Result<Result<bool, CompactionError>, String> {
        self.has_compacted = true;
        let meddling = self.random.below(6);
        let is_stuck = has_other_changes && meddling == 0;
        if is_stuck {
            let nth = 1 + self.random.below(3);
            self.disk.fail(Op::Remove, nth, std::io::ErrorKind::PermissionDenied);
        }
        let change =
            if has_other_changes && meddling == 1 { Some(self.change_during_step()) } else { None };
        let (outcome, age) = match self.actors.compacting.take() {
            None => self.begin(),
            Some(mut compacting) => {
                let outcome = compacting.compactor.step(key_of);
                let age = compacting.age;
                if matches!(outcome, Ok(true)) {
                    self.actors.compacting = Some(compacting);
                }
                (outcome, age)
            }
        };
        if has_other_changes {
            self.busy.forget();
            self.disk.fail_no_more();
        }
        self.note(format!("compacts: {outcome:?}"));
        if let Some((next, written)) = change {
            match written.load(Ordering::Relaxed) {
                NEVER => {}
                DONE => self.views.push(next),
                _ => return Err("a batch on a sound log was refused".into()),
            }
        }
        let is_failure = !matches!(outcome, Ok(_) | Err(CompactionError::Overtaken));
        if is_failure && has_other_changes && !is_stuck {
            return Err(format!("a compaction of a sound disk: {outcome:?}"));
        }
        let is_known = match &outcome {
            // A full disk dropped the changes.
            Err(CompactionError::Refused(WriteError::DiskFull | WriteError::NoSegment { .. })) => {
                return Ok(outcome);
            }
            Ok(_) | Err(CompactionError::NotFreed(_)) => true,
            Err(error) => error.is_definite(),
        };
        match View::of(self.wal()) {
            Ok(found) if is_known => self.take_compacted(&found, age)?,
            // The power is off, or the result is unknown.
            _ => _ = self.half_compacted.get_or_insert(age),
        }
        Ok(outcome)
    }

    fn begin(&mut self) -> (Result<bool, CompactionError>, Age) {
        let draw = |random: &mut SplitMix64, of: [u64; 3]| {
            of[usize::try_from(random.below(3)).unwrap_or(0)]
        };
        let keys_bytes_max = draw(&mut self.random, [1, 200, 1 << 20]);
        let tombstone_ms = draw(&mut self.random, [0, 5, FOR_EVER_MS]);
        let age = Age { now_ms: self.wall_ms, tombstone_ms };
        let policy = Compaction {
            tombstone_age: Duration::from_millis(tombstone_ms),
            keys_bytes_max: usize::try_from(keys_bytes_max).unwrap_or(0),
            segment_bytes: None,
        };
        self.note(format!("begins to compact: {policy:?}"));
        let begun = self.wal().compactor(&policy, self.wall_ms);
        let outcome = begun.map(|compactor| {
            self.actors.compacting = Some(Compacting { compactor, age });
            true
        });
        (outcome, age)
    }

    /// Writes a batch at an operation of the next step. Returns the expected content, and whether
    /// the batch was written.
    fn change_during_step(&mut self) -> (View, Arc<AtomicU8>) {
        let (batch, next) = self.draw_batch();
        let written = Arc::new(AtomicU8::new(NEVER));
        if batch != Batch::new() {
            let wal = self.wal().clone();
            let written_outcome = Arc::clone(&written);
            let at = [At::Read, At::Write, At::Sync];
            let at = at[usize::try_from(self.random.below(3)).unwrap_or(0)];
            self.busy.once(at, 1 + self.random.below(2), move || {
                let outcome = if wal.write(batch).is_ok() { DONE } else { REFUSED };
                written_outcome.store(outcome, Ordering::Relaxed);
            });
        }
        (next, written)
    }

    /// Checks and notes the result of a step. Removed records must not reappear.
    fn take_compacted(&mut self, found: &View, age: Age) -> Result<(), String> {
        let expected = self.last();
        let is_left = is_left_of(expected, found, age);
        is_left.map_err(|law| format!("compacted: {law}"))?;
        let is_gone = |(index, _): &(&u64, &Bytes)| !found.records.contains_key(index);
        let gone = expected.records.iter().filter(is_gone);
        let gone: Vec<(u64, Bytes)> = gone.map(|(index, it)| (*index, it.clone())).collect();
        let held = self.actors.held().unwrap_or(u64::MAX);
        if let Some((index, _)) = gone.iter().find(|(index, _)| held <= *index) {
            return Err(format!("the held record {index} was removed"));
        }
        let before = self.views.len() - 1;
        let older = self.views[..before].iter_mut();
        for view in older.chain(self.group.iter_mut().flatten()) {
            view.is_compacted_over = true;
        }
        for view in self.views.iter_mut().chain(self.group.iter_mut().flatten()) {
            gone.iter().for_each(|(index, record)| view.remove(*index, record));
        }
        if !gone.is_empty() {
            found.check_reads(self.wal())?;
        }
        Ok(())
    }
}

/// Checks that a compaction may change `view` into `found`.
pub(super) fn is_left_of(view: &View, found: &View, age: Age) -> Result<(), String> {
    if !view.has_range_of(found) {
        return Err(super::view::differ("it is another log", found, view));
    }
    check_kept(&view.records, &found.records, |record| age.is_young(record))
}

const NEVER: u8 = 0;
const DONE: u8 = 1;
const REFUSED: u8 = 2;

/// Longer than a run.
const FOR_EVER_MS: u64 = 1 << 40;
