//! The public interface of a log: appending, syncing, and truncating its end.
//!
//! Each change is first *staged*: it is encoded into a queue in memory, under the state lock.
//! Changes that will be written together form a *group*. When a caller waits for its group,
//! `lead.rs` writes and syncs it. `state.tip` describes the log including staged changes, and
//! `state.synced` describes what is durable.
//!
//! Writes fail in two ways. If the disk is full or a segment cannot be created, the log discards
//! all staged changes and carries on; this file calls that a *drop*. Any other failure *poisons*
//! the log, which then refuses all changes.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::task::Waker;

use bytes::Bytes;
use quorate_core::Disk;

use super::State;
use super::close::process_id;
use crate::config::Config;
use crate::disk::Directory;
use crate::error::{OpenError, WriteError};
use crate::index::Index;
use crate::log::ack::{Ack, wake};
use crate::log::batch::Batch;
use crate::maintenance::merge::Merging;
use crate::recovery::{self, Recovered};
use crate::sync::{AtomicU64, Condvar, Mutex, MutexGuard, Ordering};
use crate::sync_mark::{Marking, SyncMark};

/// A write-ahead log. Clones are handles of the same log.
///
/// Appending assigns an index and copies the record into memory; it never waits for the disk.
/// Records are written by the callers that wait for an [`Ack`] or call [`sync`](Self::sync). The
/// first one writes all records that have been appended, syncs once, and wakes the others.
///
/// ```text
/// index   1 2 3 | 4 5 6 7 | 8 9 |
///               ^         ^     ^ next_index
///               |         durable_end: a crash may lose 8 and 9
///               first_index: 1 to 3 are truncated
/// ```
///
/// # Invariants
///
/// - `first_index <= durable_end <= next_index`, except between a truncation and its sync, when
///   `next_index` may be lower than both.
/// - With the default durability, a record is acknowledged only after a sync that covers it has
///   succeeded. After a failed sync, no record is acknowledged.
/// - Opening refuses a corrupt log before it changes any file. A torn tail is not corruption.
/// - Records that recovery finds are synced before they are returned, unless the log is read-only.
///
/// # Closing
///
/// Dropping the last handle syncs the records that are written, marks the end of the log, and
/// blocks for that. Records that no caller has waited for are lost. [`close`](Self::close) also
/// keeps those, and reports errors.
///
/// Source: Mohan et al., "ARIES" (1992), section 1.1, for the log; `DeWitt` et al., "Implementation
/// Techniques for Main Memory Database Systems" (1984), section 5.2, for the group commit.
///
#[doc = include_str!("wal.md")]
#[doc(alias = "commit log")]
#[doc(alias = "journal")]
pub struct Wal<D: Disk = Directory> {
    pub(super) shared: Arc<Shared<D>>,
    /// Drops are numbered from 1. This is the last one that this handle has reported to its caller.
    last_reported_drop: AtomicU64,
}

/// The data that all handles of a log share.
pub(crate) struct Shared<D: Disk> {
    pub(crate) disk: D,
    pub(crate) config: Config,
    pub(crate) state: Mutex<State<D>>,
    /// Wakes the I/O threads.
    pub(super) io_turn: Condvar,
    /// Held while segment files are removed or replaced, and by code that must prevent that. Take
    /// this lock before `state`.
    pub(crate) removing: Mutex<()>,
    /// The state of compactions, which merge segments.
    pub(crate) merging: Mutex<Merging>,
    /// The process that has opened the log.
    pub(super) process: u32,
}

/// Counters since the log was opened. They only rise. If [`Config::durability`] does not sync each
/// group, written records count as durable.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(default))]
pub struct Stats {
    /// Durable records.
    pub records: u64,
    /// Durable batches. `records / batches` is the average length of the caller's batches.
    pub batches: u64,
    /// Durable groups. `batches / groups` shows how many batches share a sync.
    pub groups: u64,
    /// Syncs of files and of the directory.
    pub syncs: u64,
    /// Bytes written to the disk: frames, segment headers and footers, and preallocated zeros.
    pub bytes_written: u64,
    /// The number of times that the log started a new segment.
    pub rolls: u64,
}

impl Wal {
    /// Opens the log in the directory `path`, or creates it.
    ///
    /// Reads the headers and footers of all segments, and the whole last segment; with
    /// [`Config::verify_sealed`], the whole log. After a crash, the last segment is copied.
    ///
    /// # Errors
    ///
    /// See [`OpenError`]. It names the corruption, and nothing on the disk was changed.
    pub fn open(path: impl AsRef<Path>, config: Config) -> Result<(Self, Recovered), OpenError> {
        let path = path.as_ref();
        let disk = Directory::for_log(path)?;

        // The disk knows only the name of the lock file, but the caller needs its full path.
        Self::open_on(disk, config).map_err(|error| match error {
            OpenError::Locked { path: name } => {
                OpenError::Locked { path: path.join(name).display().to_string() }
            }
            other => other,
        })
    }
}

impl<D: Disk> Wal<D> {
    /// Opens the log on `disk`, or creates it. See [`Wal::open`].
    ///
    /// # Errors
    ///
    /// See [`OpenError`]. It names the corruption, and nothing on the disk was changed.
    pub fn open_on(disk: D, config: Config) -> Result<(Self, Recovered), OpenError> {
        let (wal, recovered, _) = Self::open_with(disk, config, Marking::Off)?;
        Ok((wal, recovered))
    }

    /// Like [`open_on`](Self::open_on). Unless `marking` is `Off`, also returns the sync mark: the
    /// file in which a replica notes how many records it has synced.
    pub(crate) fn open_with(
        disk: D,
        config: Config,
        marking: Marking,
    ) -> Result<(Self, Recovered, Option<SyncMark>), OpenError> {
        let opened = recovery::open(&disk, &config, marking)?;
        let read_only = opened.recovered.read_only.clone();
        let mut state = State::new(opened.lock, opened.segments, read_only);
        if !state.is_certified() {
            // No later frame proves yet that the last group was synced. Schedule the Mark frame of
            // `Config::idle_mark`, as after an append.
            state.timers.note_open(&config);
        }

        let shared = Shared {
            disk,
            config,
            state: Mutex::new(state),
            io_turn: Condvar::new(),
            removing: Mutex::new(()),
            merging: Mutex::default(),
            process: process_id(),
        };
        let wal = Self { shared: Arc::new(shared), last_reported_drop: AtomicU64::new(0) };
        Ok((wal, opened.recovered, opened.mark))
    }

    /// Appends `record`. It is durable when the [`Ack`] has resolved.
    ///
    /// Copies the record. Takes a lock for a short time, and never waits for the disk. For
    /// borrowed bytes, call [`append_slice`](Self::append_slice).
    ///
    /// # Errors
    ///
    /// [`WriteError::TooLarge`], [`WriteError::Backlog`], [`WriteError::Poisoned`],
    /// [`WriteError::ReadOnly`], [`WriteError::Owned`] and [`WriteError::Closed`]. Nothing was
    /// appended.
    pub fn append(&self, record: impl Into<Bytes>) -> Result<Ack<D>, WriteError> {
        self.write(Batch::new().append(record))
    }

    /// Appends a borrowed `record`, such as a `&str` or a buffer that the caller reuses. Costs one
    /// copy more than [`append`](Self::append), which takes owned and static records.
    ///
    /// # Errors
    ///
    /// The errors of [`append`](Self::append).
    pub fn append_slice(&self, record: impl AsRef<[u8]>) -> Result<Ack<D>, WriteError> {
        self.write(Batch::new().append_slice(record))
    }

    /// Appends `records`, which survive a crash as a whole or not at all. See
    /// [`append`](Self::append).
    ///
    /// # Errors
    ///
    /// The errors of [`append`](Self::append).
    pub fn append_batch<I>(&self, records: I) -> Result<Ack<D>, WriteError>
    where
        I: IntoIterator<Item: Into<Bytes>>,
    {
        let records = records.into_iter().map(Into::into).collect();
        self.write(Batch { records, ..Batch::default() })
    }

    /// Applies all changes of `batch` together. See [`append`](Self::append).
    ///
    /// # Errors
    ///
    /// The errors of [`append`](Self::append); [`WriteError::OutOfRange`] and [`WriteError::Held`]
    /// for truncations; [`WriteError::OutOfRange`] for skips.
    pub fn write(&self, batch: Batch) -> Result<Ack<D>, WriteError> {
        let state = self.shared.state.lock();

        // Refuse the write if an `EntryLog` owns this log, or if one of its files was deleted.
        state.check_not_owned()?;
        state.check_present()?;
        self.stage(state, batch)
    }

    /// Stages the batch that `make` derives from the current state. Both steps happen under one
    /// lock, so no other change can come between them. If `make` returns `None`, the `Ack` covers
    /// all earlier changes.
    pub(crate) fn change<E: From<WriteError>>(
        &self,
        make: impl FnOnce(&State<D>) -> Result<Option<Batch>, E>,
    ) -> Result<Ack<D>, E> {
        let state = self.shared.state.lock();
        let Some(batch) = make(&state)? else {
            drop(state);
            return Ok(self.ack()?);
        };
        Ok(self.stage(state, batch)?)
    }

    /// Adds `batch` to the queue, and wakes the readers of the end of the log.
    pub(crate) fn stage(
        &self,
        state: MutexGuard<'_, State<D>>,
        batch: Batch,
    ) -> Result<Ack<D>, WriteError> {
        let (ack, wakers) = self.stage_without_waking(state, batch)?;
        wake(wakers);
        Ok(ack)
    }

    /// Like [`stage`](Self::stage), but returns the wakers. A caller with a lock of its own
    /// releases it before it wakes them, because the woken tasks may need it.
    pub(crate) fn stage_without_waking(
        &self,
        mut state: MutexGuard<'_, State<D>>,
        batch: Batch,
    ) -> Result<(Ack<D>, Vec<Waker>), WriteError> {
        let (group, indexes) = state.stage(&self.shared.config, batch)?;
        let wakers = state.watchers.take_wakers();
        Ok((Ack::new(self.clone(), group, indexes), wakers))
    }

    /// Removes the records from `from` on. The next appended record gets the index `from`.
    ///
    /// Readers see the change at once; it is durable when the [`Ack`] has resolved. Writes one
    /// frame of 32 bytes, and frees no space.
    ///
    /// # Errors
    ///
    /// The errors of [`append`](Self::append), and [`WriteError::OutOfRange`] unless `from` is in
    /// `first_index..=next_index`.
    pub fn truncate_suffix(&self, from: Index) -> Result<Ack<D>, WriteError> {
        self.write(Batch::new().truncate_suffix(from))
    }

    /// Replaces the caller's state, for example the term and the vote of a replica. Each segment
    /// begins with a copy of it, so no truncation removes it.
    ///
    /// # Errors
    ///
    /// The errors of [`append`](Self::append).
    pub fn set_state(&self, state: impl Into<Bytes>) -> Result<Ack<D>, WriteError> {
        self.write(Batch::new().set_state(state))
    }

    /// Returns the caller's state as it was last set, durable or not.
    #[must_use]
    pub fn state(&self) -> Bytes {
        self.shared.state.lock().tip.state.clone()
    }

    /// Makes all previously appended records durable, and returns
    /// [`durable_end`](Self::durable_end).
    ///
    /// Costs one write and one sync, shared with other waiting callers, or nothing if all records
    /// are durable.
    ///
    /// # Errors
    ///
    /// The errors of [`Ack::wait`]. Also returns [`WriteError::DiskFull`] or
    /// [`WriteError::NoSegment`] if the log discarded earlier records for that reason, and nobody
    /// saw the error because their [`Ack`] had been dropped. Each handle reports such an error
    /// once, so give each thread that syncs its own clone of the log.
    pub fn sync(&self) -> Result<Index, WriteError> {
        let ack = self.ack()?;
        let group = ack.group();
        let outcome = ack.wait();

        // This call reports the drop, so the next sync on this handle must not report it again.
        if matches!(outcome, Err(WriteError::DiskFull | WriteError::NoSegment { .. }))
            && let Some(group) = group
        {
            let drop_number = group.drop_number.load(Ordering::Relaxed);
            self.last_reported_drop.fetch_max(drop_number, Ordering::Relaxed);
        }
        outcome.map(|()| self.durable_end())
    }

    /// Writes all appended records to the operating system, which keeps them if the process is
    /// killed. Does not sync them. Records with a waiting [`Ack`] are synced as usual.
    ///
    /// # Errors
    ///
    /// The errors of [`Ack::wait`].
    pub fn flush(&self) -> Result<(), WriteError> {
        let group = {
            let mut state = self.shared.state.lock();
            state.check_open()?;
            state.flush_group(&self.shared.config)
        };
        group.map_or(Ok(()), |group| self.shared.flush(&group))
    }

    /// Seals the last segment, unless it is empty, and begins a new one, so that its records can be
    /// freed, compacted or copied. Makes all records durable. Costs up to four syncs.
    ///
    /// # Errors
    ///
    /// The errors of [`Ack::wait`].
    pub fn roll(&self) -> Result<(), WriteError> {
        let group = {
            let mut state = self.shared.state.lock();
            state.check_open()?;
            state.stage_roll()
        };
        group.map_or(Ok(()), |group| self.shared.wait(&group))
    }

    /// Returns an [`Ack`] for all records that were appended before: [`sync`](Self::sync) as a
    /// future. Its range of indexes is empty.
    ///
    /// # Errors
    ///
    /// The errors of [`sync`](Self::sync) that are already known.
    pub fn ack(&self) -> Result<Ack<D>, WriteError> {
        let mut state = self.shared.state.lock();
        state.check_open()?;
        state.check_present()?;
        self.report_drops(&mut state)?;

        let group = state.sync_group();
        let next_index = Index(state.tip.next_index);
        Ok(Ack::new(self.clone(), group, next_index..next_index))
    }

    /// Returns the low-water mark: the index of the first record, durable or not.
    #[must_use]
    pub fn first_index(&self) -> Index {
        Index(self.shared.state.lock().tip.first_index)
    }

    /// Returns the index that the next record gets.
    #[must_use]
    pub fn next_index(&self) -> Index {
        Index(self.shared.state.lock().tip.next_index)
    }

    /// Returns the index after the last durable record or skip.
    #[must_use]
    pub fn durable_end(&self) -> Index {
        Index(self.shared.state.lock().synced.next_index)
    }

    /// Returns the counters since the log was opened.
    #[must_use]
    pub fn stats(&self) -> Stats {
        self.shared.state.lock().stats
    }

    /// Appends `record` if it gets the index `expected`. Returns whether it did. Adds the wakers of
    /// tasks that must be woken to `wakers`.
    pub(crate) fn append_at(
        &self,
        expected: Index,
        record: Bytes,
        wakers: &mut Vec<Waker>,
    ) -> Result<bool, WriteError> {
        let state = self.shared.state.lock();
        if state.tip.next_index != expected.0 {
            state.check_open()?;
            return Ok(false);
        }

        let (ack, mut woken) = self.stage_without_waking(state, Batch::new().append(record))?;
        // No caller waits for this record alone. A later `Self::ack` reports any error.
        drop(ack);
        wakers.append(&mut woken);
        Ok(true)
    }

    /// Returns an error if the log is closed, poisoned or read-only.
    pub(crate) fn check_open(&self) -> Result<(), WriteError> {
        self.shared.state.lock().check_open()
    }

    /// Returns a number that rises when the records at existing indexes may have changed.
    pub(crate) fn epoch(&self) -> u64 {
        self.shared.state.lock().watchers.epoch
    }

    /// Returns the lowest index whose record may have changed since `epoch`.
    pub(crate) fn cut_since(&self, epoch: u64) -> u64 {
        self.shared.state.lock().watchers.cut_since(epoch)
    }

    /// Marks all drops as reported, because the caller knows of them.
    pub(crate) fn skip_drops(&self) {
        let state = self.shared.state.lock();
        self.last_reported_drop.fetch_max(state.drops, Ordering::Relaxed);
    }

    /// Returns the error of the last drop, if neither an `Ack` nor this handle has reported it.
    pub(super) fn report_drops(&self, state: &mut State<D>) -> Result<(), WriteError> {
        state.forget_reported();
        let last_reported_drop = self.last_reported_drop.fetch_max(state.drops, Ordering::Relaxed);
        match &state.last_drop {
            Some(error) if state.has_unreported_drop(last_reported_drop) => Err(error.clone()),
            _ => Ok(()),
        }
    }

    /// Returns a position that grows as data is synced, and that neither a truncation nor a crash
    /// lowers. The upper 32 bits are the sequence number of the last segment, and the lower 32 bits
    /// are its synced length.
    pub(crate) fn synced_position(&self) -> u64 {
        let state = self.shared.state.lock();
        let sequence = state.segments.active.header.sequence;
        sequence.saturating_mul(1 << 32).saturating_add(state.synced.end)
    }

    /// Returns the random id of the log.
    pub(crate) fn log_id(&self) -> u64 {
        self.shared.state.lock().segments.active.header.log_id
    }

    pub(crate) const fn shared(&self) -> &Arc<Shared<D>> {
        &self.shared
    }
}

impl<D: Disk> Clone for Wal<D> {
    fn clone(&self) -> Self {
        let last_reported_drop = AtomicU64::new(self.last_reported_drop.load(Ordering::Relaxed));
        Self { shared: Arc::clone(&self.shared), last_reported_drop }
    }
}

impl<D: Disk> fmt::Debug for Wal<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Wal").finish_non_exhaustive()
    }
}
