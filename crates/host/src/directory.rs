//! Locks the data directory of a node and opens its logs.
//!
//! A node that starts on the wrong directory, or on one that has lost records, can break the
//! promises that it made to its peers. Each directory therefore names its *owner* (node id,
//! protocol and cluster), and a start after data loss needs the operator's consent through
//! `accept_lost_records`.
//!
//! A directory can also be *rolled back*, that is, replaced by an old copy. Peers detect this by
//! remembering *claims*, the node's statements of how far it has synced. See
//! `quorate_core::witness`.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use quorate_core::{Runtime as _, Storage as _, StorageError, Wire};
use quorate_wal::data_dir::{Contents, DataDir, Place, RunConfig, Salvaged, Upkeep};
use quorate_wal::{Directory, DirectoryLock, IoThread, OpenError, RecordStore, Wal};

use crate::{BoxError, Config, Environment, StartError, pins};

/// A directory that belongs to this node, and is locked.
pub(crate) struct OwnDirectory {
    files: DataDir,
    /// Whether this start has made the node its owner.
    pub(crate) is_new: bool,
    /// Whether the log has a record that tells the core about a rollback. The core then repairs it,
    /// so the claims that the peers remember no longer apply.
    has_noted_rollback: bool,
    _lock: DirectoryLock,
}

/// An open storage.
pub(crate) struct Opened<S> {
    pub(crate) storage: S,
    /// The logs that back the storage. Empty for a storage that the user has opened.
    pub(crate) logs: Vec<Wal>,
    /// Whether `accept_lost_records` can salvage these logs if they are corrupt.
    pub(crate) is_salvageable: bool,
    /// `None` if the storage has its own threads, and in virtual time.
    pub(crate) _io_thread: Option<IoThread<Directory>>,
}

impl OwnDirectory {
    /// Locks the directory, and makes this node its owner if it has none.
    pub(crate) fn acquire(config: &Config, protocol: &str) -> Result<Self, StartError> {
        let owner = config.owner(protocol);
        let no_data = || StartError::NoData { path: config.data.clone() };
        if !config.creates_directory && !config.data.try_exists().map_err(failed(config))? {
            return Err(no_data());
        }

        let files = DataDir::create(config.place()).map_err(failed(config))?;

        // Check the owner first, so that no lock file is created in another node's directory.
        if !is_owned(config, &files, &owner)? && !config.creates_directory {
            return Err(no_data());
        }
        let lock = files.lock(LOCK).map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => StartError::InUse { path: config.data.clone() },
            _ => failed(config)(error),
        })?;

        // On a nearly full disk, delete the reserve file so that the start can write.
        files.use_reserve();

        // Check the owner again under the lock, because another process may have been faster.
        let is_new = !is_owned(config, &files, &owner)?;
        if is_new {
            files.set_owner(&owner).map_err(failed(config))?;
        }

        // Finish moving the old files away, if a crash has interrupted a rebuild.
        files.resume_set_aside(is_data).map_err(failed(config))?;
        Ok(Self { files, is_new, has_noted_rollback: false, _lock: lock })
    }

    /// Opens the storage with `open`, and records this start in the history of the directory. Also
    /// returns the background checks of the directory, which the caller must start.
    pub(crate) fn open<S>(
        &self,
        config: &Config,
        environment: &Environment,
        open: &mut impl FnMut(&Config, &Environment) -> Result<Opened<S>, StartError>,
    ) -> Result<(Opened<S>, Upkeep), StartError> {
        report_salvage(environment, self.files.resume_salvage().map_err(failed(config))?);

        // Check this first, because opening the storage would replace a lost log with a new one.
        if self.has_lost_log().map_err(failed(config))? {
            accept_loss(config, environment)?;
        }
        let opened = open(config, environment)?;

        let settings = RunConfig {
            on_rollback: config.on_rollback,
            last_resort: "start this node once with `accept_lost_records`",
            accepts_loss: config.accept_lost_records || self.has_noted_rollback,
            run_id: environment.runtime().random(),
            wall_millis: environment.runtime().wall_millis(),
        };
        let files = DataDir::create(config.place()).map_err(failed(config))?;
        let upkeep = Upkeep::open(files, opened.logs.clone(), settings).map_err(failed(config))?;

        // `accept_lost_records` invalidates the claims, so the peers can no longer detect a
        // rollback. A core that would refuse one must treat any existing directory as having lost
        // records. The operator has consented, so `accept_loss` then only sets its warning.
        let may_be_old_copy =
            config.accept_lost_records && config.on_rollback.refuses() && !self.is_new;
        if upkeep.run().has_lost_records() || may_be_old_copy {
            accept_loss(config, environment)?;
        }
        environment.set_run(config, upkeep.run());
        Ok((opened, upkeep))
    }

    /// Prepares a rolled-back directory for a rebuild, by moving its data into a subdirectory. A
    /// core that repairs rollbacks itself keeps its data, and gets a log record instead. The
    /// storage must be closed. Returns that subdirectory, if there is one.
    pub(crate) fn set_aside(
        &mut self,
        config: &Config,
        environment: &Environment,
    ) -> Result<Option<PathBuf>, StartError> {
        let records = &config.rollback_records;
        if let Some(witness) = environment.rollback_witness()
            && let Some(record) = records.get(&witness).or_else(|| records.get(&config.node))
        {
            // Without any peer, the core would take its old data for the whole cluster's.
            if config.peers.len() == 1 && !records.contains_key(&witness) {
                let reason = format!(
                    "the directory is an old copy from before {witness} joined: list all members"
                );
                return Err(StartError::Invalid { key: "peers", reason });
            }

            // The next `open` clears the rollback from the history, so the record must be durable
            // first.
            append_to_log(&config.place(), record).map_err(failed(config))?;
            self.has_noted_rollback = true;
            return Ok(None);
        }

        self.files.set_aside(is_data).map(Some).map_err(failed(config))
    }

    /// Returns whether the directory or one of its `SUBDIRECTORIES` once had a log that is now
    /// gone.
    fn has_lost_log(&self) -> io::Result<bool> {
        let root = self.files.place();
        for place in SUBDIRECTORIES.map(|name| root.join(name)).into_iter().chain([root]) {
            // A disk that the user supplies has no path to check.
            let may_be_directory = place.system_path().is_none_or(Path::is_dir);
            if may_be_directory
                && let Some(directory) = DataDir::find(place)?
                && directory.contents()? == Contents::LostLog
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl Config {
    /// Gives this node's directory the name `protocol`, if `is_former` accepts its present one. Any
    /// other directory stays as it is, for the start to refuse.
    #[doc(hidden)]
    pub fn rename_protocol(
        &self,
        is_former: impl Fn(&str) -> bool,
        protocol: &str,
    ) -> Result<(), StartError> {
        self.check(protocol)?;
        let Some(files) = DataDir::find(self.place()).map_err(failed(self))? else { return Ok(()) };
        let found = files.owner().map_err(failed(self))?.unwrap_or_default();
        let Some(former) = found.split(' ').nth(1).filter(|name| is_former(name)) else {
            return Ok(());
        };

        // This checks the node and the cluster, and takes the lock.
        let directory = OwnDirectory::acquire(self, former)?;
        directory.files.set_owner(&self.owner(protocol)).map_err(failed(self))
    }

    fn owner(&self, protocol: &str) -> String {
        format!("{} {protocol} {}", self.node, self.cluster)
    }
}

impl<S> Opened<S> {
    /// Converts a replay error. Suggests a salvage only if this storage supports one.
    pub(crate) fn replay_error(&self, config: &Config, error: StorageError) -> StartError {
        if self.is_salvageable { unreadable(config, error.into()) } else { failed(config)(error) }
    }
}

/// Opens the log, and starts the thread that writes it.
pub(crate) fn open_log<R: Wire>(
    config: &Config,
    environment: &Environment,
) -> Result<Opened<RecordStore<R>>, StartError> {
    let directory = || config.place().create().map_err(failed(config));
    let files = DataDir::new(directory()?);
    let has_log = files.contents().map_err(failed(config))? == Contents::Log;
    // `PEERS` identifies the directory. If it has outlived the log, the peers would mistake a new,
    // empty log for the old one.
    if !has_log && config.place().has(pins::FILE).map_err(failed(config))? {
        accept_loss(config, environment)?;
    }

    let mut settings = log_settings();
    settings.seed = environment.runtime().simulated_random();
    if config.accept_lost_records {
        report_salvage(environment, files.salvage(&settings).map_err(failed(config))?);
    }

    // The log's mark records how far it was synced. Records that are missing before the mark, or a
    // corrupt last record ("in doubt"), may have been acknowledged.
    let storage = match RecordStore::open_marked(directory()?, settings.clone()) {
        Ok((store, _)) if !store.is_in_doubt() => store,
        incomplete @ (Ok(_) | Err(OpenError::SyncedRecordsLost { .. })) => {
            // Release the lock of the log before opening it again.
            drop(incomplete);
            accept_loss(config, environment)?;
            RecordStore::open_ignoring_mark(directory()?, settings).map_err(failed(config))?.0
        }
        Err(error) => return Err(unreadable(config, error.into())),
    };

    let mut io_thread = None;
    if !environment.runtime().is_simulated() {
        io_thread = Some(storage.wal().spawn_io_thread().map_err(StartError::Thread)?);
    }
    let logs = vec![storage.wal().clone()];
    Ok(Opened { storage, logs, is_salvageable: true, _io_thread: io_thread })
}

/// Fails unless the operator accepts the loss of synced records.
pub(crate) fn accept_loss(config: &Config, environment: &Environment) -> Result<(), StartError> {
    if !config.accept_lost_records {
        return Err(StartError::LostRecords { path: config.data.clone() });
    }
    let warning = "the log may have lost records: unset `accept_lost_records` after the next write";
    // A recovery accepts the loss only once, so it leaves no setting to unset.
    let needs_warning = !environment.is_recovering();
    environment.set_warning(LOST_RECORDS, needs_warning.then(|| warning.into()));
    Ok(())
}

/// Returns a function for `map_err` that wraps an error in `StartError::Open`.
pub(crate) fn failed<E: Into<BoxError>>(config: &Config) -> impl FnOnce(E) -> StartError {
    |error| StartError::Open { path: config.data.clone(), source: error.into() }
}

fn log_settings() -> quorate_wal::Config {
    let mut settings = quorate_wal::Config::default();
    // Records are read only during the replay, so a cache would be wasted.
    settings.tail_cache_bytes = 0;
    settings.segment_bytes = SEGMENT_BYTES;
    settings
}

fn append_to_log(place: &Place, record: &[u8]) -> Result<(), BoxError> {
    let (log, _) = Wal::open_on(place.open()?, log_settings())?;
    log.append(record.to_vec())?.wait()?;
    Ok(log.close()?)
}

fn report_salvage(environment: &Environment, salvaged: Option<Salvaged>) {
    if let Some(salvaged) = salvaged {
        environment.set_warning("salvage", Some(salvaged.to_string()));
    }
}

/// Reports corruption as `StartError::Damaged` if a salvage would help, and as `Open` otherwise.
fn unreadable(config: &Config, source: BoxError) -> StartError {
    if DataDir::is_salvageable(&*source) {
        return StartError::Damaged { path: config.data.clone(), source };
    }
    failed(config)(source)
}

/// Returns `true` if the directory belongs to `owner`, and `false` if it is unused. Fails if it
/// holds other data, or if the path seems to be off by one level.
fn is_owned(config: &Config, files: &DataDir, owner: &str) -> Result<bool, StartError> {
    let path = config.data.clone();
    let expected = owner.to_owned();
    match files.owner().map_err(failed(config))? {
        Some(found) if found == expected => return Ok(true),
        Some(found) if found.is_empty() => return Err(StartError::NoOwner { path, expected }),
        Some(found) => return Err(StartError::OtherOwner { path, expected, found }),
        // The directory names no owner. The checks below decide whether it is really unused.
        None => {}
    }

    if files.contents().map_err(failed(config))? == Contents::Log {
        // Some cores keep a second log in a subdirectory.
        if belongs_to(&path.join(".."), owner) {
            let reason = "it is a part of this node's directory: use its parent".to_owned();
            return Err(StartError::Invalid { key: "data", reason });
        }
        return Err(StartError::NoOwner { path, expected });
    }

    // Skip this check for a part. Its host chooses the path, and may have moved the owner file of
    // an earlier start into a subdirectory.
    if config.part.is_none()
        && let Some(child) = owned_child(&path, owner)
    {
        let child = child.display();
        let reason = format!("the data of this node is in {child}: use it, or move it away");
        return Err(StartError::Invalid { key: "data", reason });
    }
    Ok(false)
}

/// Returns a subdirectory that belongs to `owner`, as `data/1` does if the setting is only `data`.
fn owned_child(directory: &Path, owner: &str) -> Option<PathBuf> {
    let mut children = fs::read_dir(directory).ok()?.flatten().map(|entry| entry.path());
    children.find(|child| child.is_dir() && belongs_to(child, owner))
}

fn belongs_to(directory: &Path, owner: &str) -> bool {
    let Ok(Some(files)) = DataDir::find(directory) else { return false };
    files.owner().is_ok_and(|found| found.as_deref() == Some(owner))
}

/// Returns whether a rebuild moves this entry away. The top-level log is always moved.
fn is_data(name: &str) -> bool {
    name == pins::FILE || SUBDIRECTORIES.contains(&name)
}

/// The topic of the warning after an accepted loss.
pub(crate) const LOST_RECORDS: &str = "lost records";

/// The subdirectories in which a `Replica` keeps its logs.
const SUBDIRECTORIES: [&str; 2] = ["log", "roles"];

const LOCK: &str = "NODE.lock";

/// Space is freed in whole segments, and most hosted cores have little data.
const SEGMENT_BYTES: u32 = 1 << 20;
