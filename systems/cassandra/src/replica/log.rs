//! The write-ahead log of a store.

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use futures::FutureExt as _;
use quorate_core::{Storage, StorageError, WriteId};
use quorate_replication::leaderless::Record;
use quorate_replication::quorate_wal::{Config, Directory, IoThread, OpenError, RecordStore};
use quorate_systems::{Failure, Guarded};

use crate::arguments::Options;

/// The driver borrows the log, so that its mark can be saved meanwhile.
pub(crate) struct Log {
    pub(super) path: PathBuf,
    records: RecordStore<Record, Guarded<Directory>>,
    is_full: AtomicBool,
    _writer: IoThread<Guarded<Directory>>,
}

impl Log {
    /// Fails if acknowledged writes may be missing, because quorums would count on them.
    pub(super) fn open(data: &Path, name: &str, options: &Options) -> Result<Self, Failure> {
        let path = data.join(name);
        let disk = Guarded::new(Directory::new(&path)?, data, options.faults);
        let mut config = Config::default();
        config.segment_bytes = SEGMENT_BYTES;
        // No record is read after the replay.
        config.tail_cache_bytes = 0;
        let records = if options.accept_lost_records {
            RecordStore::open_ignoring_mark(disk, config)?.0
        } else {
            match RecordStore::open_marked(disk, config) {
                Ok((records, _)) if !records.is_in_doubt() => records,
                Ok(_) | Err(OpenError::SyncedRecordsLost { .. }) => {
                    return Err(format!("the log may have lost its end: {REMEDY}").into());
                }
                Err(error) => return Err(error.into()),
            }
        };
        let _writer = records.wal().spawn_io_thread()?;
        Ok(Self { path, records, is_full: AtomicBool::new(false), _writer })
    }

    pub(crate) fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    /// Notes the length of the log beside it, and blocks. After a failure, the former mark stays.
    pub(super) fn mark(&self) {
        _ = self.records.save_mark().now_or_never();
    }
}

impl Storage<Record> for &Log {
    type Query = Infallible;
    type Answer = Infallible;

    fn replay(&self) -> impl Iterator<Item = Result<Record, StorageError>> {
        self.records.replay()
    }

    fn append(&self, write: WriteId, record: Record) -> Result<(), StorageError> {
        self.records.append(write, record)
    }

    async fn sync(&self) -> Result<WriteId, StorageError> {
        let outcome = self.records.sync().await;
        self.is_full.store(matches!(outcome, Err(StorageError::Full)), Ordering::Relaxed);
        outcome
    }

    async fn fetch(&self, query: Infallible) -> Result<Infallible, StorageError> {
        match query {}
    }

    async fn compact(&self, before: WriteId) -> Result<(), StorageError> {
        self.records.compact(before).await
    }
}

pub(super) const REMEDY: &str =
    "remove it, so that other replicas refill it; for a last copy, pass --accept-lost-records";

/// Space is freed in whole segments, and a node has many logs.
const SEGMENT_BYTES: u32 = 8 << 20;
