//! Stores the log of a replica in files.
//!
//! This file has the handle, which queues records until the next sync. `worker` runs the blocking
//! I/O, and `files` maps records to the write-ahead log, whose metadata is in `header`.
//! `commit_file` and `commits` guard committed entries against loss, and `flaws` tracks the repair
//! of corrupt entries. `reading` finds entries, and `key_compaction` removes replaced ones.

mod commit_file;
mod commits;
mod files;
mod flaws;
mod header;
mod key_compaction;
mod problem;
mod reading;
mod worker;

use std::collections::VecDeque;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fmt, io};

use parking_lot::Mutex;
use quorate_core::{Bytes, DecodeError, Disk, Storage, StorageError, WriteId};
use quorate_wal::recovery::Why;
use quorate_wal::{Config, Directory, Preallocate, Recovery};
use thiserror::Error;

use self::files::Files;
pub use self::key_compaction::KeyCompaction;
pub use self::problem::Problem;
use self::worker::Worker;
use super::{Answer, Index, Query, Record, Replica};

/// The [`Storage`] of a [`Replica`], backed by a write-ahead log. Clones refer to the same store,
/// so readers can use it while the driver writes.
///
/// A background thread does all writes, syncs and fetches. Opening the store reads the last segment
/// and the footers of the others. Space is freed in whole segments, even if the disk is full.
///
/// Each record of the `Wal` holds the data of one entry. The metadata is in the `Wal`'s state:
///
/// ```text
/// "PRIMARY" | u8 format, 1 | u64 log id | u8 is complete | u64 shift |
/// position of the boundary | varint count | the last position of each generation
/// ```
///
/// A u64 is little-endian. `shift` is the `Wal` index minus the entry index, modulo 2^64. The
/// boundary is the last compacted entry. On opening, the first and last index are taken from the
/// `Wal` itself, so appends and compactions need not rewrite the state. A log that is compacted by
/// key has the format 2, and its state ends with its horizon, encoded as a position.
///
/// A [protected](Self::protect) store has two more kinds of files. `COMMIT` has two slots, at the
/// offsets 0 and 4096. The valid slot with the higher sequence number is the current one:
///
/// ```text
/// "COMMIT" | u8 0 | u8 format, 1 | u64 sequence | u64 generation | u64 index of the commit |
/// u64 last generation whose primary had that entry | u64 XXH3 of the bytes before
/// ```
///
/// `cut-FIRST-to-LAST.entries` holds entries that were truncated after a take-over. Each entry is a
/// line `INDEX@GENERATION LENGTH` followed by its data and a line feed, or just a line
/// `INDEX corrupt`.
///
/// # Examples
///
/// ```
/// use quorate_replication::primary::{Config, Index, LogStore, Replica};
/// use quorate_replication::quorate_core::Storage as _;
/// use quorate_replication::{Instant, NodeId};
///
/// let directory = tempfile::tempdir()?;
/// let store = LogStore::open(directory.path(), LogStore::config())?;
/// let records: Vec<_> = store.replay().collect::<Result<_, _>>()?;
/// let config = Config::new(NodeId(1));
/// let mut replica = Replica::new(config, records, Index(0), 42, Instant::default())?;
/// store.protect(&mut replica);
/// // Pass both to `quorate_transport::drive`.
/// assert_eq!(replica.status().first, store.range().start);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct LogStore<D: Disk = Directory> {
    shared: Arc<Shared<D>>,
    /// `None` for an inline store, which does its I/O on the calling thread.
    worker: Option<Arc<Worker>>,
}

/// Why a [`LogStore`] was not opened.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The files are in use, corrupt or unreadable. If other replicas are in sync, this one can be
    /// rebuilt in a new directory.
    #[error(transparent)]
    Log(#[from] quorate_wal::OpenError),
    /// The files are a write-ahead log with other content.
    #[error("the log belongs to another application or a newer version: check the directory")]
    Format(#[from] DecodeError),
    /// The system has no resources for a thread.
    #[error("cannot start the thread of the log")]
    Thread(#[source] io::Error),
}

struct Shared<D: Disk> {
    files: Files<D>,
    appended: Mutex<Appended>,
    /// The records that a sync has taken from `appended`, but not yet written. The lock is held for
    /// the whole sync.
    unwritten: Mutex<VecDeque<Record>>,
    is_protected: AtomicBool,
    /// Whether the worker has already been asked to write `COMMIT`, so that further commits need
    /// not wake it.
    is_flush_due: AtomicBool,
}

/// The records that were appended since the last sync began.
#[derive(Default)]
struct Appended {
    last: WriteId,
    records: Vec<Record>,
    has_failed: bool,
}

impl LogStore {
    /// Returns settings that suit hundreds of logs in a process: segments of 16 MiB, little
    /// preallocation, and no cache of entries.
    #[must_use]
    pub fn config() -> Config {
        let mut config = Config::default();
        config.segment_bytes = 16 << 20;
        config.preallocate = Preallocate::ZeroAhead { step: 64 << 10 };
        config.tail_cache_bytes = 0;
        config.footer_cache_bytes = 1 << 20;
        config
    }

    /// Opens the store in the directory `path`, or creates it. Starts a thread.
    ///
    /// The store overrides the durability, the initial state and the size limits in `config`.
    ///
    /// # Errors
    ///
    /// See [`OpenError`].
    pub fn open(path: impl AsRef<Path>, config: Config) -> Result<Self, OpenError> {
        Self::open_on(Directory::for_log(path)?, config)
    }
}

impl<D: Disk + 'static> LogStore<D> {
    /// Like [`open`](LogStore::open), on any disk.
    ///
    /// # Errors
    ///
    /// See [`OpenError`].
    pub fn open_on(disk: D, config: Config) -> Result<Self, OpenError> {
        let store = Self::open_inline(disk, config)?;
        let for_flush = Arc::clone(&store.shared);
        let for_close = Arc::clone(&store.shared);
        let flush = move || for_flush.flush_commit();
        let on_exit = move || for_close.files.close();
        let worker = Worker::start(flush, on_exit).map_err(OpenError::Thread)?;
        Ok(Self { worker: Some(Arc::new(worker)), ..store })
    }

    /// Like [`open_on`](Self::open_on), for a store that will be [protected](Self::protect). It
    /// tolerates corrupt entry data in the last segment, so that peers can repair (mend) those
    /// entries. In that case it calls `disk` a second time and reads the whole log.
    ///
    /// # Errors
    ///
    /// See [`OpenError`].
    pub fn open_for_mending(
        disk: impl Fn() -> io::Result<D>,
        config: Config,
    ) -> Result<Self, OpenError> {
        Self::open_past_corruption(disk, config, Self::open_on)
    }

    /// Like `open_for_mending`. `open` decides whether the store has a thread.
    ///
    /// # Errors
    ///
    /// As for `open_for_mending`.
    pub fn open_past_corruption(
        disk: impl Fn() -> io::Result<D>,
        mut config: Config,
        open: fn(D, Config) -> Result<Self, OpenError>,
    ) -> Result<Self, OpenError> {
        let failed = |source| quorate_wal::OpenError::Io { doing: "open the directory", source };
        let open = |config| open(disk().map_err(failed)?, config);

        // Try a normal open first. Only corrupt entry data or padding justifies a salvage.
        let is_strict = config.recovery == Recovery::Strict || config.verify_sealed;
        let corruption = match open(config.clone()) {
            Err(OpenError::Log(quorate_wal::OpenError::Corrupt(corruption)))
                if matches!(corruption.why, Why::Payload | Why::Padding) && !is_strict =>
            {
                corruption
            }
            opened => return opened,
        };

        // If the salvage finds any other corruption, it opens read-only and changes nothing. Report
        // the original error then.
        config.recovery = Recovery::Salvage;
        match open(config) {
            Ok(store) if !store.shared.files.is_read_only => Ok(store),
            _ => Err(quorate_wal::OpenError::Corrupt(corruption).into()),
        }
    }

    /// Opens the store without a thread, for simulations. Syncs and fetches block their caller, and
    /// dropping the store has the effect of a crash.
    ///
    /// # Errors
    ///
    /// See [`OpenError`].
    pub fn open_inline(disk: D, config: Config) -> Result<Self, OpenError> {
        let files = Files::open(disk, config)?;
        // Only the thread of `open_on` closes the log.
        files.wal.clone().abandon();
        let shared = Shared {
            files,
            appended: Mutex::default(),
            unwritten: Mutex::default(),
            is_protected: AtomicBool::new(false),
            is_flush_due: AtomicBool::new(false),
        };
        Ok(Self { shared: Arc::new(shared), worker: None })
    }

    /// Protects the committed entries of `replica` against disk faults. Call it before the first
    /// [`assign`](Replica::assign), after each delivery, and about once a second. It does not
    /// block. Also call [`inspect`](Self::inspect).
    ///
    /// - The store remembers the commit index. After a restart, the replica still refuses to cut
    ///   committed entries, and a missing end of the log is noticed. The stored index may lag: by
    ///   a second after a process crash, and back to the last inspection after a power failure.
    /// - Committed entries that are truncated after a take-over are saved in a file.
    /// - A corrupt entry does not stop the driver. Instead, the replica asks its peers for a copy.
    pub fn protect(&self, replica: &mut Replica) {
        let files = &self.shared.files;
        self.shared.is_protected.store(true, Ordering::Relaxed);

        // A replica without roles has just started, and needs the stored commit.
        if replica.roles().is_none() {
            return replica.restore_commit(*files.commit_file.noted.lock());
        }
        // Collect any good copy that the replica has fetched, and name the next corrupt entry.
        files.flaws.lock().exchange(replica);

        // If the commit has changed, have it written to `COMMIT`.
        let Some(commit) = replica.durable_commit() else { return };
        if !files.note_commit(commit) {
            return;
        }
        let Some(worker) = &self.worker else {
            self.shared.flush_commit();
            return;
        };
        let was_due = self.shared.is_flush_due.swap(true, Ordering::SeqCst);
        if !was_due {
            worker.request_flush();
        }
    }

    /// Checks that the files exist, repairs the entries whose copies have arrived, and syncs the
    /// commit index. Returns all current problems. Call it about once a second. It blocks.
    #[must_use]
    pub fn inspect(&self) -> Vec<Problem> {
        let files = &self.shared.files;
        if let Some(file) = files.wal.find_deleted() {
            return vec![Problem::Deleted { file }];
        }
        [files.inspect_commits(), files.inspect_flaws()].concat()
    }

    /// Verifies the next segment, so that corruption is found while a good copy still exists.
    /// Blocks, and returns the size of the segment so that the caller can limit the rate.
    #[must_use]
    pub fn scrub(&self) -> u64 {
        self.shared.files.wal.scrub()
    }

    /// Makes an entry with [`Problem::NoCopy`] read as `stand_in` until the store is reopened, so
    /// that deliveries and rebuilds can get past it. **Rebuilt backups store the stand-in.** Choose
    /// bytes that the application never appends, and report them as a loss.
    pub fn give_up(&self, index: Index, stand_in: &Bytes) {
        self.shared.files.flaws.lock().give_up(index, stand_in);
    }

    /// Answers a [`Query::Entries`] on the calling thread, without waiting for a sync. The entries
    /// are durable here: limit `range` to the commit index to get only committed ones.
    ///
    /// # Errors
    ///
    /// [`StorageError::Failed`] if the first entry is corrupt, or the disk fails.
    pub fn read(&self, range: Range<Index>, max_bytes: usize) -> Result<Answer, StorageError> {
        self.shared.files.read(range, max_bytes)
    }

    /// Returns the indexes of the durable entries.
    #[must_use]
    pub fn range(&self) -> Range<Index> {
        self.shared.files.range()
    }

    /// Begins a new segment, and blocks meanwhile. A compaction never frees the last segment, so
    /// call this for a log that has become idle.
    ///
    /// # Errors
    ///
    /// [`StorageError`] if the disk is full, or fails.
    pub fn roll(&self) -> Result<(), StorageError> {
        let _no_sync = self.shared.unwritten.lock();
        self.shared.files.roll()
    }

    /// Closes the store for all handles, and blocks until its directory is released. Unsynced
    /// records are dropped. Unless the store is inline, dropping the last handle does the same.
    pub fn close(&self) {
        match &self.worker {
            Some(worker) => worker.stop(),
            None => self.shared.files.close(),
        }
    }

    /// Returns the log below the store, for backups. Do not write to it.
    #[must_use]
    pub fn wal(&self) -> &quorate_wal::Wal<D> {
        &self.shared.files.wal
    }

    /// Like [`read`](Self::read), on the thread of the store.
    ///
    /// # Errors
    ///
    /// As for `read`.
    pub async fn read_async(
        &self,
        range: Range<Index>,
        max_bytes: usize,
    ) -> Result<Answer, StorageError> {
        self.run(move |shared| shared.files.read(range, max_bytes)).await
    }

    /// Runs `job` on the worker, or directly if the store is inline.
    async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Shared<D>) -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T, StorageError> {
        let Some(worker) = &self.worker else { return job(&self.shared) };
        let shared = Arc::clone(&self.shared);
        let outcome = worker.run(move || job(&shared)).await;
        outcome.unwrap_or_else(|| Err(StorageError::failed("the log is closed")))
    }
}

impl<D: Disk> Shared<D> {
    /// Writes the commit without syncing it. Returns `false` if the caller must retry.
    fn flush_commit(&self) -> bool {
        self.is_flush_due.store(false, Ordering::SeqCst);
        self.files.commit_file.try_write(self.files.wal.disk())
    }

    fn fetch(&self, query: Query) -> Result<Answer, StorageError> {
        let Query::Entries { range, max_bytes } = query;
        // A protected store reports corruption through `inspect`. An unprotected one can report it
        // only with an error, which stops the driver.
        if self.is_protected.load(Ordering::Relaxed) {
            self.files.read_or_skip(range, max_bytes)
        } else {
            self.files.read(range, max_bytes)
        }
    }

    fn sync(&self) -> Result<WriteId, StorageError> {
        let mut unwritten = self.unwritten.lock();
        let mut appended = self.appended.lock();
        appended.check()?;
        unwritten.extend(appended.records.drain(..));
        let last = appended.last;
        drop(appended);

        let outcome = self.files.write(&mut unwritten);
        // A write to a full disk can be retried. Any other failure is permanent.
        if matches!(outcome, Err(StorageError::Failed(_))) {
            self.appended.lock().has_failed = true;
        }
        outcome.map(|()| last)
    }
}

impl Appended {
    fn check(&self) -> Result<(), StorageError> {
        if self.has_failed { Err(StorageError::failed("an earlier sync failed")) } else { Ok(()) }
    }
}

impl<D: Disk + 'static> Storage<Record> for LogStore<D> {
    type Query = Query;
    type Answer = Answer;

    fn replay(&self) -> impl Iterator<Item = Result<Record, StorageError>> {
        self.shared.files.summary().into_iter().map(Ok)
    }

    fn append(&self, write: WriteId, record: Record) -> Result<(), StorageError> {
        let mut appended = self.shared.appended.lock();
        appended.check()?;
        assert_eq!(write.0, appended.last.0 + 1, "writes are numbered without gaps");
        appended.last = write;
        appended.records.push(record);
        Ok(())
    }

    async fn sync(&self) -> Result<WriteId, StorageError> {
        self.run(Shared::sync).await
    }

    async fn fetch(&self, query: Query) -> Result<Answer, StorageError> {
        self.run(move |shared| shared.fetch(query)).await
    }

    /// Does nothing: a replica frees space by [`Record::Compact`].
    async fn compact(&self, _: WriteId) -> Result<(), StorageError> {
        Ok(())
    }
}

impl<D: Disk> Clone for LogStore<D> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared), worker: self.worker.clone() }
    }
}

impl<D: Disk> fmt::Debug for LogStore<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let range = self.shared.files.range();
        f.debug_struct("LogStore").field("range", &range).finish_non_exhaustive()
    }
}
