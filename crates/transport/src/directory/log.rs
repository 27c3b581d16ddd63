//! The storage in a data directory, from its opening to its last sync.

use quorate_core::{Runtime as _, Storage, StorageError, Wire};
use quorate_wal::data_dir::{Contents, DataDir, Place};
use quorate_wal::{Directory, IoThread, OpenError, RecordStore, Wal};

use super::{BoxError, Config, PEERS_FILE, StartError, StopError};
use crate::any_runtime::AnyRuntime;

/// An open storage.
#[derive(Debug)]
pub struct Opened<S> {
    /// The storage.
    pub storage: S,
    /// The logs that back the storage. Empty if they are unknown.
    pub logs: Vec<Wal>,
    /// Whether `accept_lost_records` can salvage these logs if they are corrupt.
    is_salvageable: bool,
    /// `None` if the storage has its own threads, and in virtual time.
    _io_thread: Option<IoThread<Directory>>,
}

impl<S> Opened<S> {
    /// Takes a storage that the caller has opened.
    ///
    /// # Errors
    ///
    /// [`StartError::LostRecords`] if it may have lost records, unless the operator accepts that.
    pub fn new<R>(storage: S, logs: Vec<Wal>, config: &Config) -> Result<Self, StartError>
    where
        S: Storage<R>,
    {
        if storage.is_in_doubt() {
            config.accept_loss()?;
            storage.end_doubt();
        }
        Ok(Self { storage, logs, is_salvageable: false, _io_thread: None })
    }

    /// Passes the records to `build` one by one, so that the log may be much larger than its core.
    ///
    /// # Errors
    ///
    /// The error of `build`, unless an unreadable record has ended the iterator early.
    pub fn replay<R, T>(
        &self,
        config: &Config,
        build: impl FnOnce(&mut dyn Iterator<Item = R>) -> Result<T, BoxError>,
    ) -> Result<T, StartError>
    where
        S: Storage<R>,
    {
        let mut failure = None;
        let built = build(&mut self.records(config).map_while(|record| match record {
            Ok(record) => Some(record),
            Err(error) => {
                failure = Some(error);
                None
            }
        }));
        match failure {
            Some(error) => Err(error),
            None => built.map_err(StartError::Core),
        }
    }

    /// Returns the records of former runs, oldest first.
    pub fn records<R>(&self, config: &Config) -> impl Iterator<Item = Result<R, StartError>>
    where
        S: Storage<R>,
    {
        // Suggest a salvage only if this storage supports one.
        let explain = |error: StorageError| {
            if self.is_salvageable {
                unreadable(config, error.into())
            } else {
                config.failed()(error)
            }
        };
        self.storage.replay().map(move |record| record.map_err(explain))
    }

    /// Saves the log's *mark*, which says how far it is synced, and keeps some disk space reserved
    /// for a restart on a full disk. Call it once a second. Blocks on disk I/O.
    pub async fn keep_up<R>(&self, config: &Config)
    where
        S: Storage<R>,
    {
        let has_failed = matches!(self.storage.save_mark().await, Err(StorageError::Failed(_)));
        let warning = "the mark of the log cannot be saved: check the directory and the disk";
        config.health.set_warning("mark", has_failed.then(|| warning.to_owned()));

        if let Ok(Some(directory)) = DataDir::find(config.place.clone()) {
            directory.keep_reserve();
        }
    }

    /// Makes the last records durable, after the driver has ended without an error.
    ///
    /// # Errors
    ///
    /// [`StopError::Storage`] if the disk has failed.
    pub async fn close<R>(&self) -> Result<(), StopError>
    where
        S: Storage<R>,
    {
        let closed = async {
            self.storage.sync().await?;
            self.storage.save_mark().await
        };
        match closed.await {
            // A full disk loses nothing here, because unsynced records were never acknowledged.
            Ok(()) | Err(StorageError::Full) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

/// Opens the log of a directory, and starts the thread that writes it.
///
/// # Errors
///
/// [`StartError`] if the log is corrupt or incomplete, unless the operator accepts that.
pub fn open_log<R: Wire>(
    config: &Config,
    runtime: &AnyRuntime,
) -> Result<Opened<RecordStore<R>>, StartError> {
    let directory = || config.place.create().map_err(config.failed());
    let files = DataDir::new(directory()?);
    let has_log = files.contents().map_err(config.failed())? == Contents::Log;
    // `PEERS` identifies the directory. If it has outlived the log, the peers would mistake a new,
    // empty log for the old one.
    if !has_log && config.place.has(PEERS_FILE).map_err(config.failed())? {
        config.accept_loss()?;
    }

    let mut settings = log_settings();
    settings.seed = runtime.simulated_random();
    if config.accept_lost_records {
        config.health.report_salvage(files.salvage(&settings).map_err(config.failed())?);
    }

    // The log's mark records how far it was synced. Records that are missing before the mark, or a
    // corrupt last record ("in doubt"), may have been acknowledged.
    let storage = match RecordStore::open_marked(directory()?, settings.clone()) {
        Ok((store, _)) if !store.is_in_doubt() => store,
        incomplete @ (Ok(_) | Err(OpenError::SyncedRecordsLost { .. })) => {
            // Release the lock of the log before opening it again.
            drop(incomplete);
            config.accept_loss()?;
            RecordStore::open_ignoring_mark(directory()?, settings).map_err(config.failed())?.0
        }
        Err(error) => return Err(unreadable(config, error.into())),
    };

    let mut io_thread = None;
    if !runtime.is_simulated() {
        io_thread = Some(storage.wal().spawn_io_thread().map_err(StartError::Thread)?);
    }
    let logs = vec![storage.wal().clone()];
    Ok(Opened { storage, logs, is_salvageable: true, _io_thread: io_thread })
}

/// Appends one record to a closed log, and syncs it.
pub(super) fn append(place: &Place, record: &[u8]) -> Result<(), BoxError> {
    let (log, _) = Wal::open_on(place.open()?, log_settings())?;
    log.append(record.to_vec())?.wait()?;
    Ok(log.close()?)
}

fn log_settings() -> quorate_wal::Config {
    let mut settings = quorate_wal::Config::default();
    // Records are read only during the replay, so a cache would be wasted.
    settings.tail_cache_bytes = 0;
    settings.segment_bytes = SEGMENT_BYTES;
    settings
}

/// Reports corruption as `StartError::Damaged` if a salvage would help, and as `Open` otherwise.
fn unreadable(config: &Config, source: BoxError) -> StartError {
    if DataDir::is_salvageable(&*source) {
        return StartError::Damaged { path: config.path(), source };
    }
    config.failed()(source)
}

/// Space is freed in whole segments, and most cores have little data.
const SEGMENT_BYTES: u32 = 1 << 20;
