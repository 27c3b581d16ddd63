//! The state of an open log: what is durable, and what is waiting for the disk.
//!
//! Each change is *staged* here: it is encoded as frames and added to the last *chunk* in the
//! queue. A chunk is one future write. Its callers wait on its *group*, which is *settled* when it
//! gets its outcome. `lead.rs` takes chunks from the queue and writes them.
//!
//! The state has three views of the log. `tip` includes staged changes, `segments` has what is
//! written, and `synced` has what is durable.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::BytesMut;
use quorate_core::Disk;

use crate::config::{Config, Durability};
use crate::error::WriteError;
use crate::format::frame::{self, Kind};
use crate::format::name::Name;
use crate::index::Index;
use crate::log::Stats;
use crate::log::ack::Group;
use crate::log::batch::{Batch, JUMP_MAX};
use crate::log::create::Spare;
use crate::log::job::reserve;
use crate::log::segment::{Active, Segments};
use crate::log::timers::Timers;
use crate::log::tip::Tip;
use crate::log::watchers::Watchers;
use crate::maintenance::hold::Limits;
use crate::maintenance::presence::missing_error;
use crate::maintenance::scrub::Scrub;
use crate::reading::tail::Visible;
use crate::sync::Ordering;

/// All data under the lock of a log.
///
/// # Invariants
///
/// A group that is not settled is in flight, in `queue` or in `unsynced`. If the log is poisoned,
/// the queue is empty.
pub(crate) struct State<D: Disk> {
    /// The lock file. `None` if the log is closed or the disk is read-only.
    pub(crate) lock: Option<D::Lock>,
    /// Why the log has been read-only since it was opened. `None` if it is writable.
    read_only: Option<WriteError>,
    pub(crate) segments: Segments<D::File>,
    pub(crate) synced: Synced,
    pub(crate) tip: Tip,
    /// The chunks that wait for the disk, oldest first. Each takes one write, and one sync if it is
    /// to be durable.
    pub(crate) queue: VecDeque<Chunk>,
    /// The group that is being written.
    pub(crate) in_flight: Option<Arc<Group>>,
    /// The lowest index whose record the group in flight may change. `u64::MAX` if there is no such
    /// group.
    pub(crate) flight_floor: u64,
    /// Whether the group in flight will be synced, and not only written.
    pub(crate) is_flight_synced: bool,
    /// Written groups that are settled with the next sync.
    pub(crate) unsynced: Vec<Arc<Group>>,
    /// The length of all frames in the queue and in flight.
    pub(crate) backlog_bytes: usize,
    /// The number of truncations that a full disk has dropped, and that try again. Meanwhile, other
    /// changes are refused, or they would keep getting ahead and failing.
    pub(crate) urgent_truncations: usize,
    /// Set after a failed write or sync. All later changes fail with this error.
    pub(crate) poison: Option<WriteError>,
    /// A segment that was deleted while the log is open.
    pub(crate) missing: Option<Name>,
    /// The progress of the background verification of segments.
    pub(crate) scrub: Scrub,
    pub(crate) is_closed: bool,
    /// Whether dropping the last handle must leave the files as they are.
    pub(crate) is_abandoned: bool,
    /// Whether only the [`EntryLog`](crate::EntryLog) of this log may change it.
    pub(crate) is_owned: bool,
    /// Groups that were dropped because the disk was full, and whose outcome an `Ack` may still
    /// return.
    pub(crate) dropped: Vec<Arc<Group>>,
    /// How often groups were dropped because the disk was full.
    pub(crate) drops: u64,
    /// The error of the last drop.
    pub(crate) last_drop: Option<WriteError>,
    /// The number of the last drop whose error nobody saw, and whose `Ack`s no longer exist.
    unreported_drop: u64,
    pub(crate) io_threads: usize,
    /// Whether a caller asked the I/O thread to write the whole queue.
    pub(crate) is_flush_wanted: bool,
    /// The number of batches in the last group.
    pub(crate) last_batches: u64,
    pub(crate) stats: Stats,
    /// The holds and snapshots that keep old records from being removed.
    pub(crate) limits: Limits,
    /// Each image that is being read has a clone.
    pub(crate) images: Arc<()>,
    /// The readers that wait for new records.
    pub(crate) watchers: Watchers,
    pub(crate) timers: Timers,
    /// The latest wall time from a caller, in milliseconds since 1970. 0 if there was none.
    pub(crate) wall_ms: u64,
    /// Files of removed segments, for new ones.
    pub(crate) spares: Vec<Spare>,
    /// An empty buffer that is reused for frames.
    pub(crate) buffer: BytesMut,
}

/// The durable part of the active segment.
#[derive(Debug)]
pub(crate) struct Synced {
    /// The offset after the last durable frame.
    pub(crate) end: u64,
    pub(crate) next_index: u64,
    pub(crate) first_index: u64,
    /// The lowest index at which the log was truncated after the last sync. `u64::MAX` if it was
    /// not.
    pub(crate) cut: u64,
}

impl Synced {
    /// Returns the state in which all written frames are durable.
    pub(crate) const fn all<F>(active: &Active<F>) -> Self {
        let content = &active.content;
        let next_index = content.next_index;
        let first_index = content.first_index;
        Self { end: content.end, next_index, first_index, cut: u64::MAX }
    }
}

/// Frames that are written together, into one segment.
#[derive(Debug)]
pub(crate) struct Chunk {
    /// The sequence number of the segment.
    pub(crate) sequence: u64,
    /// The value that this segment mixes into the checksums of its frames.
    pub(crate) salt: u32,
    pub(crate) frames: BytesMut,
    pub(crate) group: Arc<Group>,
    /// The lowest index whose record these frames may change.
    pub(crate) floor: u64,
    /// The lowest index at which these frames truncate the log. `u64::MAX` if they do not.
    pub(crate) cut: u64,
    pub(crate) records: u64,
    pub(crate) batches: u64,
    /// Whether the frames are synced after they are written.
    pub(crate) is_synced: bool,
    /// Whether the chunk only frees segments, and may therefore use the reserved space.
    pub(crate) is_freeing: bool,
}

impl<D: Disk> State<D> {
    pub(crate) fn new(
        lock: Option<D::Lock>,
        mut segments: Segments<D::File>,
        read_only: Option<WriteError>,
    ) -> Self {
        let wall_ms = segments.date();
        Self {
            lock,
            read_only,
            synced: Synced::all(&segments.active),
            tip: Tip::written(&segments),
            segments,
            queue: VecDeque::new(),
            in_flight: None,
            flight_floor: u64::MAX,
            is_flight_synced: false,
            unsynced: Vec::new(),
            backlog_bytes: 0,
            poison: None,
            urgent_truncations: 0,
            missing: None,
            scrub: Scrub::default(),
            is_closed: false,
            is_abandoned: false,
            is_owned: false,
            dropped: Vec::new(),
            drops: 0,
            last_drop: None,
            unreported_drop: 0,
            io_threads: 0,
            is_flush_wanted: false,
            last_batches: 0,
            stats: Stats::default(),
            limits: Limits::default(),
            images: Arc::default(),
            watchers: Watchers::default(),
            timers: Timers::default(),
            wall_ms,
            spares: Vec::new(),
            buffer: BytesMut::new(),
        }
    }

    pub(crate) const fn is_read_only(&self) -> bool {
        self.read_only.is_some()
    }

    /// Returns the index from which on records must not be compacted.
    pub(crate) fn compaction_limit(&self) -> u64 {
        // An image would lose keys whose newer records are after its end, and could miss the
        // tombstones of records that it has read.
        if Arc::strong_count(&self.images) > 1 {
            return 0;
        }
        self.limits.held().unwrap_or(u64::MAX)
    }

    /// Returns an error if the log is poisoned, closed or read-only.
    pub(crate) fn check_open(&self) -> Result<(), WriteError> {
        match &self.poison {
            Some(poison) => Err(poison.clone()),
            None if self.is_closed => Err(WriteError::Closed),
            None => self.check_writable(),
        }
    }

    /// Returns an error if a segment file was deleted, because a restart would not find new
    /// records.
    pub(crate) fn check_present(&self) -> Result<(), WriteError> {
        self.missing.map_or(Ok(()), |name| Err(missing_error(name)))
    }

    /// Returns an error if only an `EntryLog` may change the log.
    pub(crate) const fn check_not_owned(&self) -> Result<(), WriteError> {
        if self.is_owned { Err(WriteError::Owned) } else { Ok(()) }
    }

    /// Returns an error if the log is read-only.
    pub(crate) fn check_writable(&self) -> Result<(), WriteError> {
        self.read_only.clone().map_or(Ok(()), Err)
    }

    /// Removes dropped groups whose outcome was returned, or can no longer be returned by an `Ack`.
    pub(crate) fn forget_reported(&mut self) {
        let unreported_drop = &mut self.unreported_drop;
        self.dropped.retain(|group| {
            let has_no_ack = Arc::strong_count(group) == 1;
            if has_no_ack && group.has_unreported() {
                let number = group.drop_number.load(Ordering::Relaxed);
                *unreported_drop = number.max(*unreported_drop);
            }
            !has_no_ack && group.has_unreported()
        });
    }

    /// Returns whether a drop after `last_reported` affected records whose `Ack` did not report it.
    pub(crate) fn has_unreported_drop(&self, last_reported: u64) -> bool {
        let is_later =
            |group: &Arc<Group>| last_reported < group.drop_number.load(Ordering::Relaxed);
        last_reported < self.unreported_drop
            || self.dropped.iter().any(|group| is_later(group) && group.has_unreported())
    }

    /// Encodes `batch` after all waiting changes. Returns its group and the indexes of its records.
    pub(crate) fn stage(
        &mut self,
        config: &Config,
        mut batch: Batch,
    ) -> Result<(Option<Arc<Group>>, Range<Index>), WriteError> {
        self.check_open()?;
        batch.resolve_skips(Index(self.tip.next_index))?;
        let bytes = batch.frame_bytes(config)?;
        self.check_range(&batch)?;
        if bytes == 0 {
            let next_index = Index(self.tip.next_index);
            return Ok((None, next_index..next_index));
        }
        let frees_segment = batch.truncate_prefix.is_some_and(|to| self.frees_segment(to));
        let is_freeing = frees_segment && batch.records.is_empty() && batch.skips.is_empty();
        let must_yield = self.urgent_truncations > 0 && !is_freeing;
        if must_yield || self.backlog_bytes + bytes > config.backlog_bytes_max {
            return Err(WriteError::Backlog { bytes: self.backlog_bytes });
        }

        self.backlog_bytes += bytes;
        self.timers.note_change(config);
        self.make_room(config, bytes, is_freeing);

        let chunk = self.queue.back_mut().expect("`make_room` added it");
        let tip = &mut self.tip;
        chunk.is_freeing = is_freeing;
        let cut = batch.truncate_suffix;
        let first = chunk.put(tip, batch);
        tip.offset += bytes as u64;

        if let Some(Index(from)) = cut {
            self.watchers.cut(Visible::Written, from);
        }
        self.watchers.wake(Visible::Written);
        Ok((Some(Arc::clone(&chunk.group)), first..Index(tip.next_index)))
    }

    fn check_range(&self, batch: &Batch) -> Result<(), WriteError> {
        let mut first = Index(self.tip.first_index);
        let mut last = Index(self.tip.next_index);
        if let Some(from) = batch.truncate_suffix {
            if !(first..=last).contains(&from) {
                return Err(WriteError::OutOfRange { index: from, first, last });
            }
            last = from;
        }
        if let Some(to) = batch.truncate_prefix {
            if !(first..=JUMP_MAX).contains(&to) {
                return Err(WriteError::OutOfRange { index: to, first, last: JUMP_MAX });
            }
            if let Some(from) = self.limits.held().map(Index)
                && from < to
            {
                return Err(WriteError::Held { from });
            }
            first = to;
        }
        debug_assert!(first <= last || batch.truncate_prefix.is_some());
        Ok(())
    }

    /// Returns whether truncating the prefix to `to` frees a segment.
    pub(super) fn frees_segment(&self, to: Index) -> bool {
        let Segments { sealed, active, .. } = &self.segments;
        // The oldest segment can go once the log starts at or after the second one.
        let second = sealed.get(1).map_or(active.header.next_index, |segment| segment.start_index);
        !sealed.is_empty() && second <= to.0
    }

    /// Makes sure that the last chunk of the queue can take `bytes` more. A chunk that frees
    /// segments may exceed the length of a segment, because a full disk has no room for the next
    /// one.
    fn make_room(&mut self, config: &Config, bytes: usize, is_freeing: bool) {
        let tip = &mut self.tip;
        let has_frames = tip.header_end < tip.offset;
        let reserve = if is_freeing { reserve(&tip.state) } else { 0 };
        let end = tip.offset + bytes as u64;
        let is_too_long = end > u64::from(config.segment_bytes) + reserve;

        // An oversized batch can make the file longer than `segment_bytes`. A truncation may still
        // use the reserved space after that batch.
        let active = &self.segments.active;
        let fits_file = tip.sequence == active.header.sequence && end <= active.file_bytes;
        let frees_in_place = is_freeing && fits_file;
        if tip.is_sealed || (has_frames && is_too_long && !frees_in_place) {
            tip.roll(active.header.log_id);
        }

        // A chunk belongs to one segment. A truncation that frees segments gets a chunk of its own,
        // so that it does not fail together with appends on a full disk.
        let needs_new_chunk =
            |chunk: &Chunk| is_freeing || chunk.is_freeing || chunk.sequence != tip.sequence;
        if self.queue.back().is_none_or(needs_new_chunk) {
            let sequence = tip.sequence;
            let salt = tip.salt;
            let floor = tip.next_index;
            let frames = std::mem::take(&mut self.buffer);
            let mut chunk = Chunk::new(sequence, salt, frames, floor);
            chunk.is_synced = config.durability == Durability::Always;
            self.queue.push_back(chunk);
        }
    }

    /// Returns the group whose sync makes all appended records durable. `None` if they already are.
    pub(crate) fn sync_group(&mut self) -> Option<Arc<Group>> {
        if self.poison.is_some() {
            // Nothing more will be synced, but `close` must wait for the write in progress.
            return self.in_flight.clone();
        }
        if let Some(chunk) = self.queue.back_mut() {
            chunk.is_synced = true;
            return Some(Arc::clone(&chunk.group));
        }
        if self.is_flight_synced
            && let Some(group) = &self.in_flight
        {
            return Some(Arc::clone(group));
        }
        if self.in_flight.is_none() && self.synced.end == self.segments.active.content.end {
            return None;
        }
        Some(self.stage_sync())
    }

    /// Adds a chunk without frames, which only syncs the last segment.
    fn stage_sync(&mut self) -> Arc<Group> {
        let sequence = self.tip.sequence;
        let salt = self.tip.salt;
        let floor = self.tip.next_index;
        let mut chunk = Chunk::new(sequence, salt, std::mem::take(&mut self.buffer), floor);
        chunk.is_synced = true;
        let group = Arc::clone(&chunk.group);
        self.queue.push_back(chunk);
        group
    }

    /// Ends the last segment, unless it is empty.
    pub(crate) fn stage_roll(&mut self) -> Option<Arc<Group>> {
        if self.tip.offset == self.tip.header_end {
            return self.sync_group();
        }
        self.tip.roll(self.segments.active.header.log_id);
        Some(self.stage_sync())
    }

    /// Prepares a flush, which writes without syncing: cancels the sync of each queued chunk that
    /// no caller waits for. Returns the last group to be written.
    pub(crate) fn flush_group(&mut self, config: &Config) -> Option<Arc<Group>> {
        // In the other modes, chunks are synced only if a caller requested it.
        if config.durability == Durability::Always {
            for chunk in &mut self.queue {
                chunk.is_synced &= chunk.group.is_waited_for();
            }
        }
        let last = self.queue.back().map(|chunk| &chunk.group);
        last.or(self.in_flight.as_ref()).cloned()
    }

    /// Returns whether the frames of `group` still have to be written.
    pub(crate) fn is_unwritten(&self, group: &Arc<Group>) -> bool {
        let mut waiting = self.queue.iter().map(|chunk| &chunk.group).chain(&self.in_flight);
        waiting.any(|other| Arc::ptr_eq(other, group))
    }

    /// Keeps a written group until it is durable, unless no `Ack` refers to it any more.
    pub(super) fn keep_unsynced(&mut self, group: Arc<Group>) {
        let unsynced = &mut self.unsynced;
        if unsynced.len() == unsynced.capacity() {
            unsynced.retain(|group| Arc::strong_count(group) > 1);
            // At least half of the capacity is free afterwards, so each group is checked twice on
            // average.
            unsynced.reserve(unsynced.len().max(8));
        }
        unsynced.push(group);
    }

    /// Requests a sync if the frames of `group` are written, but not durable.
    pub(crate) fn want_sync(&mut self, group: &Arc<Group>) {
        if self.unsynced.iter().any(|other| Arc::ptr_eq(other, group))
            && let Some(group) = self.sync_group()
        {
            group.is_wanted.store(true, Ordering::Relaxed);
        }
    }

    /// Returns whether the last segment is empty, or ends with a Mark or Seal frame. Such a frame
    /// proves to recovery that everything before it was synced.
    pub(crate) fn is_certified(&self) -> bool {
        let content = &self.segments.active.content;
        content.is_marked || content.end == self.tip.header_end || self.tip.is_sealed
    }

    /// Adds a Mark, if the last frames are not certified.
    pub(crate) fn stage_mark(&mut self) -> Option<Arc<Group>> {
        if self.is_read_only() || self.is_certified() || !self.queue.is_empty() {
            return None;
        }
        let sequence = self.tip.sequence;
        let salt = self.tip.salt;
        let floor = self.tip.next_index;
        let mut frames = BytesMut::new();
        frame::put(&mut frames, Kind::Mark, floor, &[], salt);
        frame::end_batch(&mut frames, 0);
        self.backlog_bytes += frames.len();
        self.tip.offset += frames.len() as u64;
        let mut chunk = Chunk::new(sequence, salt, frames, floor);
        chunk.is_synced = true;
        let group = Arc::clone(&chunk.group);
        self.queue.push_back(chunk);
        Some(group)
    }

    /// Removes the written records before `end` from memory.
    pub(crate) fn forget_written(&mut self, end: u64) {
        let floor = self.lowest_waiting().min(self.tip.next_index).min(end);
        self.tip.trim(floor, 0);
    }

    /// Removes written records from memory, except the newest ones.
    pub(crate) fn trim_tail(&mut self, config: &Config) {
        let floors = self.queue.iter().map(|chunk| chunk.floor);
        let floor = floors.min().unwrap_or(self.tip.next_index);
        self.tip.trim(floor, config.tail_cache_bytes);
    }
}

impl Chunk {
    fn new(sequence: u64, salt: u32, frames: BytesMut, floor: u64) -> Self {
        let group = Arc::default();
        let cut = u64::MAX;
        Self {
            sequence,
            salt,
            frames,
            group,
            floor,
            cut,
            records: 0,
            batches: 0,
            is_synced: false,
            is_freeing: false,
        }
    }

    /// Encodes `batch`, and applies it to `tip`. Returns the index of its first record.
    fn put(&mut self, tip: &mut Tip, batch: Batch) -> Index {
        let out = &mut self.frames;
        let salt = self.salt;
        let mut last_at = out.len();
        let mut put = |kind, index, payload: &[u8]| {
            last_at = out.len();
            frame::put(out, kind, index, payload, salt);
        };

        if let Some(Index(from)) = batch.truncate_suffix {
            put(Kind::TruncateSuffix, tip.next_index, &from.to_le_bytes());
            self.floor = self.floor.min(from);
            self.cut = self.cut.min(from);
            tip.truncate_suffix(from);
        }
        if let Some(Index(to)) = batch.truncate_prefix {
            put(Kind::TruncatePrefix, tip.next_index, &to.to_le_bytes());
            tip.truncate_prefix(to);
        }
        if let Some(state) = batch.state {
            put(Kind::State, tip.next_index, &state);
            tip.state = state;
        }

        self.records += batch.records.len() as u64;
        self.batches += 1;

        let mut first = None;
        let mut skips = batch.skips.into_iter().peekable();
        let mut records = batch.records.into_iter();
        for at in 0.. {
            while let Some(skip) = skips.next_if(|skip| skip.records_before == at) {
                put(Kind::Skip, tip.next_index, &skip.next.0.to_le_bytes());
                tip.next_index = skip.next.0;
            }
            let Some(record) = records.next() else { break };
            first.get_or_insert(tip.next_index);
            put(Kind::Data, tip.next_index, &record);
            tip.append(record);
        }
        frame::end_batch(out, last_at);
        Index(first.unwrap_or(tip.next_index))
    }
}
