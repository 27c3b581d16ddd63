//! Removing old records by their number, size and age.

use std::time::Duration;

use quorate_core::Disk;

use crate::config::{Config, Preallocate};
use crate::error::WriteError;
use crate::index::Index;
use crate::log::ack::Ack;
use crate::log::batch::Batch;
use crate::log::create::Spare;
use crate::log::segment::{Segment, Segments};
use crate::log::{State, Wal};

/// Which old records are removed. A segment is removed if one of the limits allows it. With `None`
/// in all fields, everything is kept.
///
/// ```text
/// segments   |  1..40  |  41..90  |  91..120  | 121..  active
/// sealed     |  10:00  |  11:00   |  12:00    |
/// mark             41        91         121       the possible low-water marks
/// ```
///
/// The low-water mark moves to the start of a segment, so that all files below it are freed. The
/// oldest segment is removed if one of the three limits allows it. The active one always stays.
///
/// A Seal has the last wall time that the log got from its caller, which may be too early. A
/// segment therefore counts as sealed at the first time that the log got afterwards. In a reopened
/// log, the next higher time in a later Seal counts, or else the next time from the caller. Records
/// are thus never removed too early, and longer kept if the clock was set back.
///
/// Source: Joshi, "Patterns of Distributed Systems" (2023), "Low-Water Mark", "Time-based"; Kreps
/// et al., "Kafka: a Distributed Messaging System for Log Processing" (2011), section 3.1.
///
/// # Examples
///
/// ```
/// use quorate_wal::{Config, Index, Memory, Retention, Wal};
///
/// let (wal, _) = Wal::open_on(Memory::new(), Config::default())?;
/// wal.append_batch(["a", "b"])?.wait()?;
/// wal.roll()?; // seals the segment, as reaching `Config::segment_bytes` does
/// wal.append_batch(["c", "d"])?.wait()?;
///
/// let policy = Retention { records: Some(2), ..Retention::default() };
/// let wall_ms = 1_800_000_000_000;
/// assert_eq!(wal.retain(&policy, wall_ms)?, Index(3));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[expect(clippy::exhaustive_structs, reason = "made by callers, with `..Default::default()`")]
pub struct Retention {
    /// Removes old segments until all files together have at most this number of bytes. The active
    /// segment stays, even if it is longer.
    pub bytes: Option<u64>,
    /// Removes segments that were sealed at least this time ago, so that each record is kept at
    /// least as long. The active segment has no age.
    pub age: Option<Duration>,
    /// Removes segments with at least this number of records after them, so that the newest records
    /// are kept. Records that a compaction removed count as well.
    pub records: Option<u64>,
}

#[cfg(feature = "serde")]
quorate_core::serde_settings! {
    Retention,
    defaults: Self::default(),
    check: quorate_core::settings::always_valid,
    readable { bytes: Option<u64>, age: Option<Duration>, records: Option<u64> }
}

impl<D: Disk> Wal<D> {
    /// Removes old segments as `policy` allows, and returns the new low-water mark. Call it from
    /// time to time.
    ///
    /// Records stay if a [`hold`](Self::hold) or the [`Snapshots`](crate::Snapshots) of the log
    /// need them. `wall_ms` is the wall time in milliseconds since 1970. It is passed to
    /// [`observe_wall`](Self::observe_wall), and is also needed for [`Retention::age`].
    /// O(segments); if anything is removed, costs two syncs, and one file operation for each
    /// segment.
    ///
    /// # Errors
    ///
    /// The errors of [`truncate_prefix`](Self::truncate_prefix), except [`WriteError::Held`].
    #[doc(alias = "low water mark")]
    pub fn retain(&self, policy: &Retention, wall_ms: u64) -> Result<Index, WriteError> {
        let mut tries = 0;
        while let Some((ack, to)) = self.stage_mark_of(policy, wall_ms)? {
            if self.is_truncated(to, ack.wait(), &mut tries)? {
                // The mark must be durable before files are removed.
                self.shared().sync()?;
                break;
            }
        }
        self.free_segments(policy.bytes.unwrap_or(u64::MAX))?;
        Ok(self.first_index())
    }

    /// Appends the truncation that `policy` allows, and returns the new low-water mark. `None` if
    /// nothing can be removed.
    fn stage_mark_of(
        &self,
        policy: &Retention,
        wall_ms: u64,
    ) -> Result<Option<(Ack<D>, Index)>, WriteError> {
        let mut state = self.shared().state.lock();
        state.check_open()?;
        state.check_not_owned()?;
        state.observe_wall(wall_ms);
        let to = state.mark_for(policy, wall_ms);
        if to <= state.tip.first_index {
            return Ok(None);
        }
        let ack = self.stage(state, Batch::new().truncate_prefix(Index(to)))?;
        Ok(Some((ack, Index(to))))
    }

    /// Sets the wall time, in milliseconds since 1970. Segments that were sealed since the last
    /// call get this time. Call it if you call [`retain`](Self::retain) rarely, because a late time
    /// keeps segments longer.
    ///
    /// Times before an earlier one are ignored, so that no segment is removed too soon. See
    /// [`correct_wall`](Self::correct_wall). O(segments sealed since the last call).
    pub fn observe_wall(&self, wall_ms: u64) {
        self.shared().state.lock().observe_wall(wall_ms);
    }

    /// Sets the wall time back to `wall_ms`, after a wrong later time. Segments with a later time
    /// count as sealed now.
    ///
    /// The files keep the wrong time. Call this again after each opening of the log, until these
    /// segments are removed.
    pub fn correct_wall(&self, wall_ms: u64) {
        let mut state = self.shared().state.lock();
        state.wall_ms = wall_ms;
        for segment in &mut state.segments.sealed {
            segment.sealed_by_ms = segment.sealed_by_ms.map(|sealed| sealed.min(wall_ms));
        }
    }
}

impl<D: Disk> State<D> {
    fn observe_wall(&mut self, wall_ms: u64) {
        self.wall_ms = self.wall_ms.max(wall_ms);
        let undated =
            self.segments.sealed.iter_mut().rev().take_while(|it| it.sealed_by_ms.is_none());
        undated.for_each(|it| it.sealed_by_ms = Some(self.wall_ms));
    }

    /// Returns whether the file of the removed `segment` is kept for a new one. `before` has the
    /// lengths of others that are already kept.
    pub(crate) fn takes_spare(
        &self,
        config: &Config,
        segment: &Segment<D::File>,
        before: &[u64],
        bytes_max: u64,
    ) -> bool {
        let Preallocate::Recycle { files } = config.preallocate else { return false };
        let all = self.file_bytes() + before.iter().sum::<u64>() + segment.file_bytes;
        // A batch may have made the segment much longer than the next ones.
        segment.file_bytes <= 2 * u64::from(config.segment_bytes)
            && self.spares.len() + before.len() < files
            && all <= bytes_max
    }

    /// Removes spare files until all files together have at most `bytes_max`, and returns them.
    pub(crate) fn take_spares_over(&mut self, bytes_max: u64) -> Vec<Spare> {
        let mut over = Vec::new();
        while bytes_max < self.file_bytes()
            && let Some(spare) = self.spares.pop()
        {
            over.push(spare);
        }
        over
    }

    /// Returns the length of all files, including spare ones.
    fn file_bytes(&self) -> u64 {
        let Segments { sealed, active, .. } = &self.segments;
        let spare = self.spares.iter().map(|it| it.file_bytes).sum::<u64>();
        sealed.iter().map(|it| it.file_bytes).sum::<u64>() + active.file_bytes + spare
    }

    /// Returns the new low-water mark, which is the start of a segment, or 0.
    fn mark_for(&self, policy: &Retention, wall_ms: u64) -> u64 {
        let Segments { sealed, active, .. } = &self.segments;
        let start =
            |at: usize| sealed.get(at).map_or(active.header.next_index, |it| it.start_index);
        let is_old = |segment: &Segment<D::File>| {
            let age_ms = segment.sealed_by_ms.map(|sealed| wall_ms.saturating_sub(sealed));
            policy.age.zip(age_ms).is_some_and(|(limit, age)| limit.as_millis() <= age.into())
        };
        let next_index = self.tip.next_index.min(active.content.next_index);
        let is_behind = |at: usize| {
            let behind = next_index.saturating_sub(start(at + 1));
            policy.records.is_some_and(|limit| limit <= behind)
        };
        let mut bytes = sealed.iter().map(|it| it.file_bytes).sum::<u64>() + active.file_bytes;
        let limit = self.limits.retention_limit().min(self.lowest_waiting());
        let mut mark = 0;
        for (at, segment) in sealed.iter().enumerate() {
            let is_over = policy.bytes.is_some_and(|limit| limit < bytes);
            let goes = is_over || is_old(segment) || is_behind(at);
            if !goes || limit < start(at + 1) {
                break;
            }
            bytes -= segment.file_bytes;
            // If a later segment replaced records at the end of this one, it has indexes below its
            // start. The mark must not remove them.
            if segment.end_index == start(at + 1) {
                mark = start(at + 1);
            }
        }
        mark
    }
}

impl<F> Segments<F> {
    /// Sets the time at which each segment was sealed at the latest, according to the Seals.
    /// Returns the latest time.
    pub(crate) fn date(&mut self) -> u64 {
        let mut stamp = self.active.sealed_at_ms;
        let mut later = None;
        for segment in self.sealed.iter_mut().rev() {
            if segment.sealed_at_ms < stamp {
                later = Some(stamp);
            }
            segment.sealed_by_ms = later;
            stamp = segment.sealed_at_ms;
        }
        let stamps = self.sealed.iter().map(|it| it.sealed_at_ms);
        stamps.fold(self.active.sealed_at_ms, u64::max)
    }
}
