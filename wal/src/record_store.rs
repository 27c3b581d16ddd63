//! A log as the storage of a protocol core.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::fmt;
use std::io;
use std::marker::PhantomData;
use std::path::Path;
use std::task::Waker;

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use quorate_core::{DecodeError, Disk, Storage, StorageError, Wire, WriteId};

use crate::config::Config;
use crate::disk::Directory;
use crate::error::{OpenError, WriteError};
use crate::index::Index;
use crate::log::ack::{Ack, wake};
use crate::log::batch::Batch;
use crate::log::{IoThread, Wal};
use crate::recovery::Recovered;
use crate::sync_mark::{Marking, SyncMark};

/// The storage of one protocol core: a log that has one record for each write.
///
/// A thread writes and syncs, so that [`Storage::sync`] never blocks its executor. All records that
/// are appended between two syncs share the second one.
///
/// ```text
/// write      1      2      3        since the store was opened, without gaps
/// index  base+1 base+2 base+3       in the log, so no table is needed
/// ```
///
/// [`Storage::compact`] deletes files in the task that polls it. On a busy disk, the driver sends
/// no heartbeats during that time.
///
/// # Invariants
///
/// Only the store appends to the log. The write `w` is therefore the record `base + w` of the log.
///
/// # Full disk
///
/// If the disk is full, the log drops records, but the store keeps the encoded records until they
/// are durable. The next [`Storage::sync`] appends them again with the same indexes. Until then,
/// [`read`](Self::read) returns them from memory, and [`wal`](Self::wal) does not have them.
///
/// # Examples
///
/// A driver such as `quorate_transport::drive` makes these calls for a core.
///
/// ```
/// use futures::executor::block_on;
/// use quorate_wal::quorate_core::{Storage as _, WriteId};
/// use quorate_wal::{Config, RecordStore};
///
/// let directory = tempfile::tempdir()?;
/// let (store, _) = RecordStore::<String>::open(directory.path(), Config::default())?;
/// store.append(WriteId(1), "term=1".to_owned())?;
/// store.append(WriteId(2), "vote=n1".to_owned())?;
/// assert_eq!(block_on(store.sync())?, WriteId(2)); // one sync for both writes
/// store.close()?;
///
/// // After a restart, the records restore the core.
/// let (store, _) = RecordStore::<String>::open(directory.path(), Config::default())?;
/// let records = store.replay().collect::<Result<Vec<String>, _>>()?;
/// assert_eq!(records, ["term=1", "vote=n1"]);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct RecordStore<R, D: Disk = Directory> {
    wal: Wal<D>,
    /// The index of the first write since the store was opened.
    start: Index,
    pending: Mutex<Pending>,
    /// `None` if the store knows neither marks nor doubt.
    mark: Option<SyncMark>,
    /// `None` if the callers of `sync` write themselves.
    _io_thread: Option<IoThread<D>>,
    _record: PhantomData<fn() -> R>,
}

#[derive(Default)]
struct Pending {
    last: WriteId,
    /// The records that are not durable. The last one is that of `last`.
    unsynced: VecDeque<Bytes>,
    /// Whether some of them are not in the log, because it dropped them or had no room for more.
    is_dropped: bool,
    fails_on_deletion: bool,
    /// The room for the next records.
    buffer: BytesMut,
}

impl Pending {
    /// Encodes `record`. Consecutive records share a buffer, so that most need no allocation.
    fn encode(&mut self, record: &impl Wire) -> Bytes {
        if self.buffer.capacity() == 0 {
            self.buffer = BytesMut::with_capacity(BUFFER_BYTES);
        }
        // A panic in an earlier call may have left a part of a record.
        self.buffer.clear();
        record.encode(&mut self.buffer);

        if self.buffer.len() > BUFFER_BYTES {
            // The store must not keep the memory of a long record.
            return std::mem::take(&mut self.buffer).freeze();
        }
        self.buffer.split().freeze()
    }
}

impl<R: Wire> RecordStore<R> {
    /// Opens the store in the directory `path`, or creates it. Starts a thread. See [`Wal::open`].
    ///
    /// # Errors
    ///
    /// [`OpenError`].
    pub fn open(path: impl AsRef<Path>, config: Config) -> Result<(Self, Recovered), OpenError> {
        let (wal, recovered) = Wal::open(path, config)?;
        let store = Self::from_wal(wal)?;
        store.fail_on_deletion();
        Ok((store, recovered))
    }
}

impl<R: Wire, D: Disk + 'static> RecordStore<R, D> {
    /// Opens the store on `disk`, or creates it. Starts a thread. See [`Wal::open_on`].
    ///
    /// # Errors
    ///
    /// [`OpenError`].
    pub fn open_on(disk: D, config: Config) -> Result<(Self, Recovered), OpenError> {
        let (wal, recovered) = Wal::open_on(disk, config)?;
        Ok((Self::from_wal(wal)?, recovered))
    }

    /// Opens the store without a thread. A caller that awaits a sync then writes in its own thread,
    /// and blocks. Use it for simulations, whose disks take no time, and for programs with one
    /// task.
    ///
    /// # Errors
    ///
    /// [`OpenError`].
    pub fn open_inline(disk: D, config: Config) -> Result<(Self, Recovered), OpenError> {
        let (wal, recovered) = Wal::open_on(disk, config)?;
        Ok((Self::with_thread(wal, None), recovered))
    }

    /// Like [`open_inline`](Self::open_inline), for a replica that must notice the loss of synced
    /// records. [`Storage::save_mark`] stores their number in a file beside the log, and blocks for
    /// two syncs.
    ///
    /// A bad tail after the mark is cut. Unless it looks like an incomplete write, the store is
    /// then [in doubt](Storage::is_in_doubt), also after restarts.
    ///
    /// The log alone cannot tell a corrupted last record from a write that a crash has interrupted.
    ///
    /// ```text
    /// the log ends before MARK                         synced records are lost: refuse to open
    /// the first bad frame is incomplete                cut it
    /// any other bad tail, or MARK cannot be read       create DOUBT, then cut
    /// ```
    ///
    /// # Errors
    ///
    /// [`OpenError`]; [`OpenError::SyncedRecordsLost`] if the log ends before its mark.
    pub fn open_marked(disk: D, config: Config) -> Result<(Self, Recovered), OpenError> {
        Self::open_with(disk, config, Marking::Enforced)
    }

    /// Like [`open_marked`](Self::open_marked), but accepts the loss of synced records, for a
    /// recovery from the last copy of a log.
    ///
    /// The first sync of new records resets the mark and ends the doubt. If the store is dropped
    /// before, `open_marked` still finds the loss.
    ///
    /// # Errors
    ///
    /// [`OpenError`].
    pub fn open_ignoring_mark(disk: D, config: Config) -> Result<(Self, Recovered), OpenError> {
        Self::open_with(disk, config, Marking::Ignored)
    }

    fn open_with(
        disk: D,
        config: Config,
        marking: Marking,
    ) -> Result<(Self, Recovered), OpenError> {
        let (wal, recovered, mark) = Wal::open_with(disk, config, marking)?;
        Ok((Self { mark, ..Self::with_thread(wal, None) }, recovered))
    }

    fn from_wal(wal: Wal<D>) -> Result<Self, OpenError> {
        let thread = wal.spawn_io_thread();
        let thread =
            thread.map_err(|source| OpenError::Io { doing: "start the I/O thread", source })?;
        Ok(Self::with_thread(wal, Some(thread)))
    }

    fn with_thread(wal: Wal<D>, thread: Option<IoThread<D>>) -> Self {
        Self {
            start: wal.next_index(),
            wal,
            pending: Mutex::default(),
            mark: None,
            _io_thread: thread,
            _record: PhantomData,
        }
    }

    /// Makes syncs fail for good once a segment is deleted. Otherwise they report a full disk, so
    /// that an owner that watches the directory stays live, and can save its state.
    #[doc(hidden)]
    pub fn fail_on_deletion(&self) {
        self.pending.lock().fails_on_deletion = true;
    }

    /// Returns the log. Do not append to it, and do not truncate its end.
    #[must_use]
    pub const fn wal(&self) -> &Wal<D> {
        &self.wal
    }

    /// Returns the index of the record of `write` in the log.
    ///
    /// # Panics
    ///
    /// If `write` is 0, because writes begin with 1.
    #[must_use]
    pub const fn index_of(&self, write: WriteId) -> Index {
        assert!(0 < write.0, "writes begin with 1");
        self.start.plus(write.0 - 1)
    }

    /// Returns the record at `index`, durable or not. It may be older than the opening of the
    /// store.
    ///
    /// # Errors
    ///
    /// [`StorageError::Failed`] if the record is corrupt, compacted or not there yet, or if the
    /// disk fails.
    pub fn read(&self, index: Index) -> Result<R, StorageError> {
        // Check `unsynced` first: a record that the log dropped stays there until it is durable.
        if let Some(record) = self.unsynced(index) {
            return decode(record);
        }
        let record = self.wal.read(index).map_err(StorageError::failed)?;
        let missing = || io::Error::new(io::ErrorKind::NotFound, format!("no record at {index}"));
        decode(record.ok_or_else(|| StorageError::failed(missing()))?)
    }

    /// Returns all records that were in the log when the store was opened, with their indexes,
    /// oldest first.
    ///
    /// Like [`Storage::replay`], the iterator ends after an error.
    pub fn replay_indexed(&self) -> impl Iterator<Item = Result<(Index, R), StorageError>> {
        let mut due = self.wal.first_index();
        self.wal.records(due..self.start).map(move |item| {
            let (index, record) = item.map_err(StorageError::failed)?;
            if due != index {
                let text = format!("the records {due}..{index} are missing");
                return Err(StorageError::failed(io::Error::new(io::ErrorKind::NotFound, text)));
            }
            due = index.plus(1);
            Ok((index, decode(record)?))
        })
    }

    /// Makes all records durable, and closes the log: see [`Wal::close`]. Dropping the store
    /// loses the records that were not synced.
    ///
    /// # Errors
    ///
    /// The errors of [`Storage::sync`].
    pub fn close(self) -> Result<(), StorageError> {
        let last = self.pending.lock().last;
        let mut synced = WriteId::default();
        while synced < last {
            let (write, ack) = self.begin_sync()?;
            self.end_sync(write, ack.wait())?;
            synced = write;
        }
        self.reset_ignored_mark(synced)?;
        if let Some(mark) = &self.mark {
            match mark.save(&self.wal) {
                // The frame that `close` writes protects the records too.
                Ok(()) | Err(StorageError::Full) => {}
                Err(error) => return Err(error),
            }
        }
        self.wal.close().map_err(StorageError::failed)
    }

    /// Resets a mark that the opening has ignored, once there are `synced` writes.
    fn reset_ignored_mark(&self, synced: WriteId) -> Result<(), StorageError> {
        match &self.mark {
            Some(mark) if synced.0 > 0 => mark.reset_if_ignored(&self.wal),
            _ => Ok(()),
        }
    }

    /// Returns the record at `index`, unless it is durable.
    fn unsynced(&self, index: Index) -> Option<Bytes> {
        let pending = self.pending.lock();
        let end = self.start.plus(pending.last.0);
        let from_end = usize::try_from(end.0.checked_sub(index.0)?).ok()?;
        pending.unsynced.get(pending.unsynced.len().checked_sub(from_end)?).cloned()
    }

    /// Appends the dropped records again. Returns an `Ack` for all records in the log, and the last
    /// of their writes.
    fn begin_sync(&self) -> Result<(WriteId, Ack<D>), StorageError> {
        let mut wakers = Vec::new();
        let begun = self.begin_sync_without_waking(&mut wakers);
        wake(wakers);
        begun
    }

    fn begin_sync_without_waking(
        &self,
        wakers: &mut Vec<Waker>,
    ) -> Result<(WriteId, Ack<D>), StorageError> {
        let mut pending = self.pending.lock();
        if pending.is_dropped {
            let behind = self.index_of(WriteId(pending.last.0 + 1)).0;
            let next_index = self.wal.next_index().0;
            let lost = usize::try_from(behind - next_index).unwrap_or(usize::MAX);
            let kept = pending.unsynced.len().checked_sub(lost);
            let kept = kept.expect("durable records are never dropped");
            let mut index = Index(next_index);
            for record in pending.unsynced.iter().skip(kept) {
                if !self.append_at(index, record, wakers)? {
                    break;
                }
                index = index.plus(1);
            }
            pending.is_dropped = index.0 < behind;
        }
        let ack =
            self.wal.ack().map_err(|error| Self::note_error(&mut pending, &self.wal, error))?;
        Ok((WriteId(ack.indexes().end.0 - self.start.0), ack))
    }

    /// Appends one record if the log is at `index`. Returns whether it did. Otherwise, the next
    /// sync tries again, because too many bytes wait for the disk, or the log dropped the record
    /// before.
    fn append_at(
        &self,
        index: Index,
        record: &Bytes,
        wakers: &mut Vec<Waker>,
    ) -> Result<bool, StorageError> {
        match self.wal.append_at(index, record.clone(), wakers) {
            Err(WriteError::Backlog { .. }) => Ok(false),
            result => result.map_err(StorageError::failed),
        }
    }

    /// Sets the durable low-water mark to `to`, unless a `Hold` prevents it. If too many bytes wait
    /// for the disk, syncs them first.
    async fn truncate(&self, to: Index) -> Result<(), StorageError> {
        let mut tries = 0;
        while self.wal.first_index() < to {
            let outcome = match self.wal.write(Batch::new().truncate_prefix(to)) {
                Ok(ack) => self.wait_for_mark(to, ack).await,
                Err(WriteError::Backlog { .. }) => {
                    let (write, ack) = self.begin_sync()?;
                    self.end_sync(write, ack.await)?;
                    continue;
                }
                Err(WriteError::Held { .. }) => break,
                Err(error) => Err(error),
            };
            let note_error = |error| Self::note_error(&mut self.pending.lock(), &self.wal, error);
            if self.wal.is_truncated(to, outcome, &mut tries).map_err(note_error)? {
                break;
            }
            // The log may have dropped records with the truncation. The next sync appends them
            // again.
            _ = note_error(WriteError::DiskFull);
        }
        Ok(())
    }

    /// Waits until the low-water mark `to` is durable. With some settings of `Durability`, its
    /// `Ack` resolves earlier.
    async fn wait_for_mark(&self, to: Index, ack: Ack<D>) -> Result<(), WriteError> {
        ack.await?;
        if self.wal.is_mark_durable(to) { Ok(()) } else { self.wal.ack()?.await }
    }

    fn end_sync(
        &self,
        write: WriteId,
        outcome: Result<(), WriteError>,
    ) -> Result<(), StorageError> {
        let mut pending = self.pending.lock();
        if let Err(error) = outcome {
            return Err(Self::note_error(&mut pending, &self.wal, error));
        }
        let unsynced = usize::try_from(pending.last.0 - write.0).unwrap_or(usize::MAX);
        while unsynced < pending.unsynced.len() {
            pending.unsynced.pop_front();
        }
        Ok(())
    }

    /// Converts an error of the log, and notes that records may be dropped.
    fn note_error(pending: &mut Pending, wal: &Wal<D>, error: WriteError) -> StorageError {
        if !matches!(error, WriteError::DiskFull | WriteError::NoSegment { .. }) {
            return StorageError::failed(error);
        }
        if let WriteError::NoSegment { source } = &error
            && source.kind() == io::ErrorKind::NotFound
            && pending.fails_on_deletion
        {
            return StorageError::failed(error);
        }
        wal.skip_drops();
        pending.is_dropped = true;
        StorageError::Full
    }
}

impl<R: Wire, D: Disk + 'static> Storage<R> for RecordStore<R, D> {
    type Query = Infallible;
    type Answer = Infallible;

    fn replay(&self) -> impl Iterator<Item = Result<R, StorageError>> {
        self.replay_indexed().map(|item| item.map(|(_, record)| record))
    }

    fn append(&self, write: WriteId, record: R) -> Result<(), StorageError> {
        let mut pending = self.pending.lock();
        assert_eq!(
            write.0,
            pending.last.0 + 1,
            "writes are numbered without gaps: to restart a core, open its store again"
        );
        let record = pending.encode(&record);
        let mut wakers = Vec::new();
        if pending.is_dropped {
            // Records after a dropped one wait for the next sync, but not if the log failed.
            self.wal.check_open().map_err(StorageError::failed)?;
        } else {
            pending.is_dropped = !self.append_at(self.index_of(write), &record, &mut wakers)?;
        }
        pending.last = write;
        pending.unsynced.push_back(record);
        drop(pending);
        wake(wakers);
        Ok(())
    }

    async fn sync(&self) -> Result<WriteId, StorageError> {
        let last = self.pending.lock().last;
        loop {
            let (write, ack) = self.begin_sync()?;
            self.end_sync(write, ack.await)?;
            if last <= write {
                self.reset_ignored_mark(write)?;
                return Ok(write);
            }
        }
    }

    async fn fetch(&self, query: Infallible) -> Result<Infallible, StorageError> {
        match query {}
    }

    async fn compact(&self, before: WriteId) -> Result<(), StorageError> {
        match self.truncate(self.index_of(before)).await {
            // Keeping the records is allowed, and only `sync` may return `Full`.
            Err(StorageError::Full) => return Ok(()),
            truncated => truncated?,
        }
        match self.wal.free_segments(u64::MAX) {
            // The next compaction tries again.
            Err(WriteError::NotFreed { .. }) => Ok(()),
            freed => freed.map_err(StorageError::failed),
        }
    }

    fn is_in_doubt(&self) -> bool {
        self.mark.as_ref().is_some_and(SyncMark::is_in_doubt)
    }

    fn end_doubt(&self) {
        if let Some(mark) = &self.mark {
            mark.end_doubt();
        }
    }

    async fn save_mark(&self) -> Result<(), StorageError> {
        match &self.mark {
            Some(mark) => mark.save(&self.wal),
            None => Ok(()),
        }
    }
}

impl<R, D: Disk> fmt::Debug for RecordStore<R, D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RecordStore").field("wal", &self.wal).finish_non_exhaustive()
    }
}

fn decode<R: Wire>(mut record: Bytes) -> Result<R, StorageError> {
    let value = R::decode(&mut record).map_err(StorageError::failed)?;
    if record.is_empty() {
        return Ok(value);
    }
    let found = record.len() as u64;
    Err(StorageError::failed(DecodeError::OutOfRange { field: "bytes after a record", found }))
}

/// Enough for a usual group of records.
const BUFFER_BYTES: usize = 32 << 10;
