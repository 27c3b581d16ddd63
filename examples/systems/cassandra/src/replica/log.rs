//! The write-ahead log of a store.

use std::convert::Infallible;
use std::error::Error;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::FutureExt as _;
use quorate_core::{Storage, StorageError, WriteId};
use quorate_replication::leaderless::Record;
use quorate_replication::quorate_wal::data_dir::{Contents, DataDir, OnRollback, Run, RunConfig};
use quorate_replication::quorate_wal::{
    Config, Directory, IoThread, OpenError, Preallocate, RecordStore,
};
use quorate_systems::{Failure, Guarded, with_causes};

use crate::arguments::Options;

/// The driver borrows the log, so that its mark can be saved meanwhile.
pub(crate) struct Log {
    pub(super) path: PathBuf,
    files: DataDir,
    records: RecordStore<Record, Guarded<Directory>>,
    /// Finds deleted and corrupt segments.
    pub(crate) checks: Run<Guarded<Directory>>,
    is_full: AtomicBool,
    /// Whether the log may use the reserve of its disk.
    is_shrinking: Arc<AtomicBool>,
    /// Whether a full disk has kept the store from dropping a table since the last inspection.
    pub(super) has_blocked_drop: AtomicBool,
    _writer: IoThread<Guarded<Directory>>,
}

impl Log {
    /// Fails if acknowledged writes may be missing, because quorums would count on them.
    pub(super) fn open(data: &Path, name: &str, options: &Options) -> Result<Self, Failure> {
        let path = data.join(name);
        let files = DataDir::create(&path)?;
        let is_shrinking = Arc::default();
        let guard = |directory| {
            Guarded::new(directory, data, options.faults).with_shrinking(Arc::clone(&is_shrinking))
        };
        let disk = || Directory::new(&path).map(guard);

        let mut config = Config::default();
        config.segment_bytes = SEGMENT_BYTES;
        config.preallocate = Preallocate::ZeroAhead { step: PREALLOCATED_BYTES };
        // No record is read after the replay.
        config.tail_cache_bytes = 0;

        let mut salvaged = files.resume_salvage()?;
        if salvaged.is_none() && options.accept_lost_records {
            salvaged = files.salvage(&config)?;
        }
        if let Some(salvaged) = salvaged {
            tracing::warn!("{salvaged}");
        }

        let records = if options.accept_lost_records {
            RecordStore::open_ignoring_mark(disk()?, config).map_err(explain)?.0
        } else if files.contents()? == Contents::LostLog {
            // Opening it would begin a new log.
            return Err(format!("the files of the log are missing: {REMEDY}").into());
        } else {
            match RecordStore::open_marked(disk()?, config) {
                Ok((records, _)) if !records.is_in_doubt() => records,
                Ok(_) | Err(OpenError::SyncedRecordsLost { .. }) => {
                    return Err(format!("the log may have lost its end: {REMEDY}").into());
                }
                Err(error) => return Err(explain(error)),
            }
        };

        // The checks take a directory without an owner for a deleted one.
        if files.owner()?.is_none() {
            // A full disk must not fail the start.
            _ = files.set_owner(name);
        }
        let checks = Run::open(DataDir::new(disk()?), vec![records.wal().clone()], WITHOUT_CLAIMS)?;
        let _writer = records.wal().spawn_io_thread()?;
        Ok(Self {
            path,
            files,
            records,
            checks,
            is_full: AtomicBool::new(false),
            is_shrinking,
            has_blocked_drop: AtomicBool::new(false),
            _writer,
        })
    }

    /// Returns whether the log refuses writes, so that other replicas should take the requests.
    pub(crate) fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed) || self.checks.is_stalled()
    }

    /// Checks the files, and opens the reserve while further writes will free space. Blocks.
    pub(super) fn inspect(&self, store_bytes: u64) {
        self.checks.inspect();

        // The store compacts its log to twice its own size.
        let is_compacting = self.files.used_bytes() > 2 * (store_bytes + u64::from(SEGMENT_BYTES));
        let has_blocked_drop = self.has_blocked_drop.swap(false, Ordering::Relaxed);
        self.is_shrinking.store(is_compacting || has_blocked_drop, Ordering::Relaxed);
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

fn explain(error: OpenError) -> Failure {
    match error {
        OpenError::Corrupt(_)
        | OpenError::MissingSegment { .. }
        | OpenError::ForeignSegment { .. } => corrupt(&error),
        other => other.into(),
    }
}

pub(super) fn corrupt(error: &(dyn Error + 'static)) -> Failure {
    let mut remedy =
        "move the directory away, so that other replicas rebuild it, or restore a copy".to_owned();
    if DataDir::is_salvageable(error) {
        remedy += "; to keep the readable rows of an only copy, pass --accept-lost-records";
    }
    format!("{}: {remedy}", with_causes(error)).into()
}

pub(super) const REMEDY: &str = "move it away, so that other replicas rebuild it; \
    to keep the writes that only this copy has, pass --accept-lost-records";

/// The store notices an old copy by its epochs.
const WITHOUT_CLAIMS: RunConfig = RunConfig {
    on_rollback: OnRollback::Ignore,
    last_resort: REMEDY,
    accepts_loss: false,
    run_id: 0,
    wall_millis: 0,
};

/// Space is freed in whole segments.
const SEGMENT_BYTES: u32 = 8 << 20;

/// Syncs within the zeroed part of a file need not write its length.
const PREALLOCATED_BYTES: u32 = 64 << 10;
