//! Locks a data directory, and checks its owner and its history.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use quorate_wal::data_dir::{Contents, DataDir, OWNER_LOCK, RunConfig, Upkeep};
use quorate_wal::disk::DirectoryLock;

use super::{Config, Opened, StartError, log};
use crate::any_runtime::AnyRuntime;

/// A directory that belongs to this node, and is locked.
///
/// A directory can be *rolled back*, that is, replaced by an old copy. Peers detect this by
/// remembering *claims*, the node's statements of how far it has synced.
#[derive(Debug)]
pub struct OwnDirectory {
    files: DataDir,
    is_new: bool,
    /// Whether the log has a record that tells the core about a rollback. The core then repairs it,
    /// so the claims that the peers remember no longer apply.
    has_noted_rollback: bool,
    _lock: DirectoryLock,
}

impl OwnDirectory {
    /// Locks the directory, and makes this node its owner if it has none.
    ///
    /// # Errors
    ///
    /// [`StartError`] if the directory is in use, has another owner, or may not be created.
    pub fn acquire(config: &Config) -> Result<Self, StartError> {
        let no_data = || StartError::NoData { path: config.path() };
        if !config.creates_directory && !config.path().try_exists().map_err(config.failed())? {
            return Err(no_data());
        }

        let files = DataDir::create(config.place.clone()).map_err(config.failed())?;

        // Check the owner first, so that no lock file is created in another node's directory.
        if !is_owned(config, &files)? && !config.creates_directory {
            return Err(no_data());
        }
        let lock = files.lock(OWNER_LOCK).map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => StartError::InUse { path: config.path() },
            _ => config.failed()(error),
        })?;

        // On a nearly full disk, delete the reserve file so that the start can write.
        files.use_reserve();

        // Check the owner again under the lock, because another process may have been faster.
        let is_new = !is_owned(config, &files)?;
        if is_new {
            files.set_owner(&config.owner).map_err(config.failed())?;
        }

        // Finish moving the old files away, if a crash has interrupted a rebuild.
        files.resume_set_aside(is_data).map_err(config.failed())?;
        config.health.set_warning("path", DataDir::path_warning(config.place.path()));
        Ok(Self { files, is_new, has_noted_rollback: false, _lock: lock })
    }

    /// Opens the storage with `open`, and records this start in the history of the directory. Also
    /// returns the background checks of the directory, which the caller must start.
    ///
    /// # Errors
    ///
    /// The error of `open`, or [`StartError::LostRecords`] unless the operator accepts a loss.
    pub fn open<S>(
        &self,
        config: &Config,
        runtime: &AnyRuntime,
        open: impl FnOnce() -> Result<Opened<S>, StartError>,
    ) -> Result<(Opened<S>, Upkeep), StartError> {
        config.health.report_salvage(self.files.resume_salvage().map_err(config.failed())?);

        // Check this first, because opening the storage would replace a lost log with a new one.
        if self.has_lost_log().map_err(config.failed())? {
            config.accept_loss()?;
        }
        let opened = open()?;

        let settings = RunConfig {
            on_rollback: config.on_rollback,
            last_resort: if config.is_part {
                "accept the loss with `quorate recover --part`"
            } else {
                "start this node once with `accept_lost_records`"
            },
            accepts_loss: config.accept_lost_records || self.has_noted_rollback,
            run_id: runtime.random(),
            wall_millis: runtime.wall_millis(),
        };
        let files = DataDir::create(config.place.clone()).map_err(config.failed())?;
        let upkeep = Upkeep::open(files, opened.logs.clone(), settings).map_err(config.failed())?;

        // `accept_lost_records` invalidates the claims, so the peers can no longer detect a
        // rollback. A core that would refuse one must treat any existing directory as having lost
        // records. The operator has consented, so `accept_loss` then only sets its warning.
        let may_be_old_copy =
            config.accept_lost_records && config.on_rollback.refuses() && !self.is_new;
        if upkeep.run().has_lost_records() || may_be_old_copy {
            config.accept_loss()?;
        }

        #[cfg(feature = "tracing")]
        if upkeep.run().is_new() {
            let path = std::path::absolute(config.path()).unwrap_or_else(|_| config.path());
            let node = config.health.node().0;
            tracing::warn!(node, path = %path.display(), "started without data");
        }
        Ok((opened, upkeep))
    }

    /// Refuses `accept_lost_records` if the last start has had it too. It would otherwise stay on,
    /// and excuse the next accident.
    pub(super) fn check_consent(&self, config: &Config) -> Result<(), StartError> {
        if config.accept_lost_records && config.place.has(ACCEPTED).map_err(config.failed())? {
            let reason = format!(
                "the last start has used it: unset it, or delete the file {ACCEPTED} to accept \
                 another loss"
            );
            return Err(StartError::Invalid { key: "accept_lost_records", reason });
        }
        Ok(())
    }

    /// Stores whether this start, which has succeeded, has had `accept_lost_records`.
    pub(super) fn note_consent(&self, config: &Config) -> Result<(), StartError> {
        let noted = if config.accept_lost_records {
            self.files.replace(ACCEPTED, b"")
        } else {
            self.files.remove(ACCEPTED)
        };
        noted.map_err(config.failed())
    }

    /// Appends `record` to the closed log, to tell a core that repairs rollbacks of one.
    ///
    /// # Errors
    ///
    /// [`StartError::Open`] if the log cannot be written.
    pub fn note_rollback(&mut self, config: &Config, record: &[u8]) -> Result<(), StartError> {
        // The next `open` clears the rollback from the history, so the record must be durable
        // first.
        log::append(&config.place, record).map_err(config.failed())?;
        self.has_noted_rollback = true;
        Ok(())
    }

    /// Moves the data into a new subdirectory for a rebuild, and returns that subdirectory. The
    /// storage must be closed.
    ///
    /// # Errors
    ///
    /// The error of the disk. The next start finishes the move.
    pub fn set_aside(&self) -> io::Result<PathBuf> {
        self.files.set_aside(is_data)
    }

    /// Gives the directory another owner.
    ///
    /// # Errors
    ///
    /// The error of the disk.
    pub fn set_owner(&self, owner: &str) -> io::Result<()> {
        self.files.set_owner(owner)
    }

    /// Returns whether this start has made the node its owner.
    #[must_use]
    pub const fn is_new(&self) -> bool {
        self.is_new
    }

    /// Fails if the directory has no trace of a log, although it names its owner.
    pub(super) fn require_log(&self, config: &Config) -> Result<(), StartError> {
        if self.files.contents().map_err(config.failed())? == Contents::NoLog {
            return Err(StartError::NoData { path: config.path() });
        }
        Ok(())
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

/// Returns `true` if the directory belongs to `owner`, and `false` if it is unused. Fails if it
/// holds other data, or if the path seems to be off by one level.
fn is_owned(config: &Config, files: &DataDir) -> Result<bool, StartError> {
    let path = config.path();
    let owner = &config.owner;
    let expected = owner.clone();
    match files.owner().map_err(config.failed())? {
        Some(found) if found == expected => return Ok(true),
        Some(found) if found.is_empty() => return Err(StartError::NoOwner { path, expected }),
        Some(found) => return Err(StartError::OtherOwner { path, expected, found }),
        // The directory names no owner. The checks below decide whether it is really unused.
        None => {}
    }

    if files.contents().map_err(config.failed())? == Contents::Log {
        // Some cores keep a second log in a subdirectory.
        if belongs_to(&path.join(".."), owner) {
            let reason = "it is a part of this node's directory: use its parent".to_owned();
            return Err(StartError::Invalid { key: "data", reason });
        }
        return Err(StartError::NoOwner { path, expected });
    }

    // Skip this check for a part. Its host chooses the path, and may have moved the owner file of
    // an earlier start into a subdirectory.
    if !config.is_part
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
    name == PEERS_FILE || SUBDIRECTORIES.contains(&name)
}

/// The file in which a node with peers keeps the ids of its own directory and of theirs.
pub const PEERS_FILE: &str = "PEERS";

/// The empty file that exists while the last start has had `accept_lost_records`.
const ACCEPTED: &str = "ACCEPTED";

/// The subdirectories in which a `Replica` keeps its logs.
const SUBDIRECTORIES: [&str; 2] = ["log", "roles"];
