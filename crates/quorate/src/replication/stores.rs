//! The storage of a hosted replica. It routes each record either to the log of entries or to the
//! log of the Paxos register that holds the roles, and syncs both together.

use std::io;
use std::sync::Arc;

use futures::future::{OptionFuture, join};
use parking_lot::Mutex;
use quorate_core::{Disk, Runtime as _, Storage, StorageError, WriteId};
use quorate_replication::primary::{Answer, LogStore, Query};
use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::directory::BoxError;
use quorate_wal::data_dir::Place;
use quorate_wal::{Directory, IoThread, OpenError, RecordStore, Wal};

use super::combined::Write;
use super::roster::{RolesRecord, Roster};

/// The storage of a `Combined`. After a crash, each core finds a prefix of its own records.
#[derive(Debug)]
pub struct Stores<D: Disk + 'static = Directory> {
    /// The log, for readers.
    pub log: LogStore<D>,
    register: RecordStore<RolesRecord, D>,
    counts: Mutex<Counts>,
    /// Whether dropping the stores closes them cleanly. Simulations leave this off to model a
    /// crash.
    closes_logs: bool,
    /// `None` in a simulation.
    register_thread: Option<IoThread<D>>,
}

/// Each store numbers its writes separately. The driver's write id is the sum of both counts.
#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    log_writes: u64,
    register_writes: u64,
    register_synced: u64,
    /// The first write of the register that a restart needs.
    first_needed: WriteId,
}

impl Stores {
    /// Opens both stores. With `accepts_loss`, the register opens even if it has lost synced
    /// records.
    pub(super) fn open(
        place: &Place,
        runtime: &AnyRuntime,
        mut log_config: quorate_wal::Config,
        accepts_loss: bool,
    ) -> Result<Self, BoxError> {
        let mut config = LogStore::config();
        config.segment_bytes = REGISTER_SEGMENT_BYTES;
        config.seed = runtime.simulated_random();
        let directory = || place.join("roles").create();
        let (register, _) = match RecordStore::open_marked(directory()?, config.clone()) {
            Err(OpenError::SyncedRecordsLost { .. } | OpenError::MissingSegment { .. })
                if accepts_loss =>
            {
                RecordStore::open_ignoring_mark(directory()?, config)?
            }
            opened => opened?,
        };

        let directory = || place.join("log").create();
        let open = if runtime.is_simulated() { LogStore::open_inline } else { LogStore::open_on };
        log_config.seed = log_config.seed.or_else(|| runtime.simulated_random());
        let mut stores =
            Self::new(LogStore::open_past_corruption(directory, log_config, open)?, register);
        stores.closes_logs = true;
        if !runtime.is_simulated() {
            stores.register_thread = Some(stores.register.wal().spawn_io_thread()?);
        }
        Ok(stores)
    }

    /// Renames the register's directory, so that the next open creates an empty register.
    pub(super) fn set_register_aside(place: &Place) -> io::Result<()> {
        match place.move_entry("roles", place, &place.unused_name("set-aside-roles")?) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            // The rename becomes durable when the new directory is created.
            renamed => renamed,
        }
    }
}

impl<D: Disk> Stores<D> {
    /// Combines two stores that have not been written to since they were opened.
    #[must_use]
    pub fn new(log: LogStore<D>, register: RecordStore<RolesRecord, D>) -> Self {
        Self { log, register, counts: Mutex::default(), closes_logs: false, register_thread: None }
    }

    /// Returns the log of the register, and that of the entries.
    #[must_use]
    pub fn logs(&self) -> Vec<Wal<D>> {
        vec![self.register.wal().clone(), self.log.wal().clone()]
    }

    /// Returns the stored roster. Errors are left to the replay, which follows.
    pub(super) fn roster(&self) -> Option<Arc<Roster>> {
        self.register.replay().map_while(Result::ok).last()?.roster
    }

    async fn sync_register(&self, counts: Counts) -> Result<(), StorageError> {
        self.register.sync().await?;
        self.counts.lock().register_synced = counts.register_writes;

        let wal = self.register.wal();
        if counts.first_needed.0 > 0 && wal.next_index() > wal.first_index().plus(RECORDS_MAX) {
            self.register.compact(counts.first_needed).await?;
        }
        Ok(())
    }
}

impl<D: Disk> Storage<Write> for Stores<D> {
    type Query = Query;
    type Answer = Answer;

    fn replay(&self) -> impl Iterator<Item = Result<Write, StorageError>> {
        let register_records = self.register.replay().map(|record| {
            record.map(|record| Write::Register { record, first_needed: WriteId(0) })
        });
        self.log.replay().map(|record| record.map(Write::Replica)).chain(register_records)
    }

    fn append(&self, _: WriteId, record: Write) -> Result<(), StorageError> {
        let mut counts = self.counts.lock();
        match record {
            Write::Replica(record) => {
                counts.log_writes += 1;
                self.log.append(WriteId(counts.log_writes), record)
            }
            Write::Register { record, first_needed } => {
                counts.register_writes += 1;
                counts.first_needed = first_needed;
                self.register.append(WriteId(counts.register_writes), record)
            }
        }
    }

    async fn sync(&self) -> Result<WriteId, StorageError> {
        let counts = *self.counts.lock();
        let has_records = counts.register_synced < counts.register_writes;
        let register = OptionFuture::from(has_records.then(|| self.sync_register(counts)));

        // Sync the log even if the register finds the disk full, because a queued compaction may
        // free space. A permanent failure takes precedence over a full disk.
        match join(self.log.sync(), register).await {
            (_, Some(Err(error @ StorageError::Failed(_)))) => Err(error),
            (Err(error), _) | (_, Some(Err(error))) => Err(error),
            _ => Ok(WriteId(counts.log_writes + counts.register_writes)),
        }
    }

    async fn fetch(&self, query: Query) -> Result<Answer, StorageError> {
        self.log.fetch(query).await
    }

    /// Does nothing: the records of both cores say what can be dropped.
    async fn compact(&self, _: WriteId) -> Result<(), StorageError> {
        Ok(())
    }

    /// Reports only whether the register may have lost records. The replica learns that about its
    /// log from `Record::Doubt`.
    fn is_in_doubt(&self) -> bool {
        self.register.is_in_doubt()
    }

    fn end_doubt(&self) {
        self.register.end_doubt();
    }

    async fn save_mark(&self) -> Result<(), StorageError> {
        self.register.save_mark().await
    }
}

impl<D: Disk> Drop for Stores<D> {
    /// Releases the directory, even if user handles still hold clones of the log.
    fn drop(&mut self) {
        if self.closes_logs {
            self.log.close();
            // A failed close only slows down the next open.
            _ = self.register.wal().clone().close();
        }
    }
}

/// The number of records at which the register is compacted. Each change of the roles adds two.
const RECORDS_MAX: u64 = 32;

/// A record has about 100 bytes, and its roster.
const REGISTER_SEGMENT_BYTES: u32 = 64 << 10;
