//! The storage of all replicas of a node.

mod catalog;
mod live;
mod shared;
mod stored;

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_consensus::groups::{OfReplica, Record, ReplicaId};
use quorate_consensus::raft::{self, Answer, Query, Raft, RestoreError};
use quorate_consensus::{Index, Instant};
use quorate_core::{Disk, Storage, StorageError, WriteId};
use quorate_wal::data_dir::Place;
use quorate_wal::{Config, Directory, IoThread, OpenError, RecordStore, Recovered, Wal};

use self::catalog::Catalog;
use self::shared::{Cleaning, Shared};
use self::stored::Stored;
use crate::worker::Worker;

/// The storage of [`Groups`](quorate_consensus::groups::Groups): one log, and so one sync, for any
/// number of replicas. Clones share the log.
///
/// ```text
/// before   | a1 b1 b2 | b3 b4 b5 | snapshot of b, b6 |           the idle group a pins the front
/// after                          | snapshot of b, b6 | copy of a |
/// ```
///
/// When the log exceeds four segments, the store frees the older half. It drops the entries there
/// that a snapshot contains, and writes the other live records of their replicas again at the end.
/// This needs no leader and wakes no group. A copy holds the snapshot and the later entries of one
/// replica in memory, so keep snapshots small, and take them often.
///
/// The store saves its mark each second, so that a start notices lost records.
/// Call [`end_doubt`](Storage::end_doubt) once no replica is in doubt.
///
/// The copies are written before any space is freed, so the disk must have room for them.
///
/// # Format
///
/// ```text
/// record   u8 129 | u8 kind | u64 member, little-endian | a record of Raft, unless the kind is 0
///
/// 0 the replica is removed                           3 the first record of a copy
/// 1 a plain record                                   4 a further one
/// 2 the end of a snapshot that replaces all entries  5 the last one
/// ```
///
/// # Invariants
///
/// - A copy replaces the earlier records of its replica only with its last record.
/// - The front is freed only after all records that replace it are durable.
///
/// # Examples
///
/// The start of a node with 100 groups. `quorate_transport::drive` runs the two results.
///
/// ```
/// use quorate_consensus::groups::{self, Groups, ReplicaId};
/// use quorate_consensus::raft::{Config, Raft};
/// use quorate_consensus::{Index, Instant, Membership};
/// use quorate_core::SplitMix64;
/// use quorate_raft_store::GroupStore;
///
/// let directory = tempfile::tempdir()?;
/// let now = Instant::default();
/// let mut seeds = SplitMix64::new(42); // another seed for each start
///
/// let (store, _) = GroupStore::open(directory.path(), quorate_wal::Config::default())?;
/// let mut groups = Groups::new(groups::Config::new(1), seeds.next_u64(), now);
/// for number in 0..100 {
///     let members = [1, 2, 3].map(|node| ReplicaId { node, number }.member());
///     let config = Config::new(members[0]);
///     let raft = match store.restore(config.clone(), Index::ZERO, seeds.next_u64(), now)? {
///         Some(raft) => raft,
///         None => Raft::new(config, Membership::of(members), seeds.next_u64(), now)?,
///     };
///     groups.insert(now, raft);
/// }
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct GroupStore<D: Disk + 'static = Directory> {
    shared: Arc<Shared<D>>,
    /// `None` if the calling thread does the work.
    worker: Option<Arc<Worker<Shared<D>>>>,
}

impl GroupStore {
    /// Opens the store in the directory `path`, or creates it. Reads the whole log, and starts two
    /// threads.
    ///
    /// # Errors
    ///
    /// [`OpenError`] if the log is corrupt, has lost synced records, or is of another kind.
    pub fn open(path: impl AsRef<Path>, config: Config) -> Result<(Self, Recovered), OpenError> {
        let (store, recovered) =
            Self::open_in(&Directory::for_log(path)?.path().into(), config, true)?;
        if let Some(worker) = &store.worker {
            // The former mark stays valid after an error, and the next sync reports a broken disk.
            worker.repeat(|shared| _ = shared.save_mark());
        }
        Ok((store, recovered))
    }

    /// Opens a marked log in any directory. Only a simulation does without threads.
    #[doc(hidden)]
    pub fn open_in(
        place: &Place,
        config: Config,
        has_threads: bool,
    ) -> Result<(Self, Recovered), OpenError> {
        let (records, recovered) = crate::store::open_marked(place, config.clone())?;
        if !has_threads {
            return Ok((Self::read(records, &config, None)?, recovered));
        }

        let no_thread = |source| OpenError::Io { doing: "start a thread", source };
        let io_thread = records.wal().spawn_io_thread().map_err(no_thread)?;
        let mut store = Self::read(records, &config, Some(io_thread))?;
        store.worker = Some(Arc::new(Worker::start(Arc::clone(&store.shared)).map_err(no_thread)?));
        Ok((store, recovered))
    }
}

impl<D: Disk + 'static> GroupStore<D> {
    /// Like [`open`](GroupStore::open), on `disk` and without threads. For simulators.
    ///
    /// # Errors
    ///
    /// The same errors as `open`.
    pub fn open_inline(disk: D, config: Config) -> Result<(Self, Recovered), OpenError> {
        let (records, recovered) = RecordStore::open_marked(disk, config.clone())?;
        Ok((Self::read(records, &config, None)?, recovered))
    }

    /// Returns the replicas that have records.
    #[must_use]
    pub fn replicas(&self) -> Vec<ReplicaId> {
        self.shared.catalog.lock().replicas.keys().copied().collect()
    }

    /// Restores the replica `config.id`, whose application has the entries up to `applied`. Returns
    /// `None` if it has no records. The core is in doubt if the store is. Reads nothing from the
    /// disk: the core fetches its entries when it needs them.
    ///
    /// # Errors
    ///
    /// [`RestoreError`] if `config` is invalid, or if the records contradict each other.
    pub fn restore(
        &self,
        mut config: raft::Config,
        applied: Index,
        seed: u64,
        now: Instant,
    ) -> Result<Option<Raft>, RestoreError> {
        let mut catalog = self.shared.catalog.lock();
        let Some(live) = catalog.replicas.get_mut(&ReplicaId::of(config.id)) else {
            return Ok(None);
        };
        live.unfinished = None;
        // The outline has no payloads, so none of its entries may stay in memory.
        config.cached_bytes = 0;
        let recovered = raft::Recovered { applied, damaged: None };
        let mut raft = Raft::restore(config, live.outline(), recovered, seed, now)?;
        if self.is_in_doubt() {
            raft.doubt();
        }
        Ok(Some(raft))
    }

    /// Returns the log. Do not write to it.
    #[must_use]
    pub fn wal(&self) -> &Wal<D> {
        self.shared.records.wal()
    }

    fn read(
        records: RecordStore<Stored, D>,
        config: &Config,
        io_thread: Option<IoThread<D>>,
    ) -> Result<Self, OpenError> {
        let mut catalog = Catalog::new(SEGMENTS_MAX * u64::from(config.segment_bytes));
        for item in records.replay_indexed() {
            let (position, stored) = item.map_err(|error| OpenError::Io {
                doing: "read the records",
                source: io::Error::other(error),
            })?;
            catalog.push(&stored, position);
        }
        let shared = Shared {
            records,
            catalog: Mutex::new(catalog),
            cleaning: Mutex::default(),
            _io_thread: io_thread,
        };
        Ok(Self { shared: Arc::new(shared), worker: None })
    }

    /// Begins the next step of the cleaning, after the log has become durable up to `durable`.
    fn clean(&self, durable: WriteId) -> Result<(), StorageError> {
        let mut cleaning = self.shared.cleaning.lock();
        match std::mem::take(&mut *cleaning) {
            Cleaning::Idle => {
                let Some(cut) = self.shared.catalog.lock().take_cut() else { return Ok(()) };
                *cleaning = Cleaning::Copying;
                drop(cleaning);
                self.in_background(move |shared| shared.copy_before(cut));
            }
            Cleaning::Copied { cut, write } if write <= durable => {
                self.in_background(move |shared| shared.free_before(cut));
            }
            Cleaning::Failed(error) => return Err(error),
            waiting => *cleaning = waiting,
        }
        Ok(())
    }

    fn in_background(&self, job: impl FnOnce(&Shared<D>) + Send + 'static) {
        match &self.worker {
            Some(worker) => worker.send(job),
            None => job(&self.shared),
        }
    }
}

impl<D: Disk + 'static> Clone for GroupStore<D> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared), worker: self.worker.clone() }
    }
}

impl<D: Disk + 'static> Storage<Record> for GroupStore<D> {
    type Query = OfReplica<Query>;
    type Answer = Answer;

    /// Returns the live records, one replica after the other. A start needs only
    /// [`restore`](GroupStore::restore).
    fn replay(&self) -> impl Iterator<Item = Result<Record, StorageError>> {
        self.replicas().into_iter().flat_map(|replica| {
            let catalog = self.shared.catalog.lock();
            let Some(live) = catalog.replicas.get(&replica) else { return Vec::new() };
            match self.shared.read_live(live, BTreeMap::new()) {
                Ok(records) => {
                    records.into_iter().map(|it| Ok(Record::Raft { replica, record: it })).collect()
                }
                Err(error) => vec![Err(error)],
            }
        })
    }

    fn append(&self, write: WriteId, record: Record) -> Result<(), StorageError> {
        let mut catalog = self.shared.catalog.lock();
        assert_eq!(write.0, catalog.last_write.0 + 1, "writes are numbered without gaps");
        let kind = catalog.kind_of(&record);
        self.shared.append(&mut catalog, Stored { record, kind })?;
        catalog.last_write = write;
        Ok(())
    }

    async fn sync(&self) -> Result<WriteId, StorageError> {
        let write = self.shared.catalog.lock().last_write;
        let durable = self.shared.records.sync().await?;
        self.clean(durable)?;
        Ok(write)
    }

    async fn fetch(&self, query: OfReplica<Query>) -> Result<Answer, StorageError> {
        match &self.worker {
            Some(worker) => worker.call(move |shared| shared.answer(query)).await,
            None => self.shared.answer(query),
        }
    }

    /// Does nothing: the store frees its log by itself.
    async fn compact(&self, _: WriteId) -> Result<(), StorageError> {
        Ok(())
    }

    fn is_in_doubt(&self) -> bool {
        self.shared.records.is_in_doubt()
    }

    fn end_doubt(&self) {
        self.shared.records.end_doubt();
    }

    async fn save_mark(&self) -> Result<(), StorageError> {
        match &self.worker {
            Some(worker) => worker.call(Shared::save_mark).await,
            None => self.shared.save_mark(),
        }
    }
}

/// A longer log lets followers lag further without a snapshot, and makes a start slower.
const SEGMENTS_MAX: u64 = 4;
