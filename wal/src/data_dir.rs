//! The data directory of a node, and its protection against operator mistakes.
//!
//! Replication is safe only if a node restarts with everything that it has acknowledged. This
//! module detects directories that belong to another node, were deleted, or were rolled back to an
//! older copy. To detect a rollback, a node sends its peers *claims* of how far its logs are
//! synced, and the peers present those claims again when it reconnects.
//!
//! ```text
//! DataDir    reads and writes the small files next to the logs, and checks them before a start
//! Run        one run of a node, from start to stop: makes and checks claims, collects warnings
//! Upkeep     the background work that saves the claims of peers and verifies the logs
//! ```
//!
//! `Node`, `Shards` and the hosted cores share this code, which is not part of the public API.
//! `docs/decisions/0061-directories-that-go-back.md` explains the design.

mod history;
mod history_file;
mod image;
mod inspection;
mod owned;
mod reserve;
mod run;
mod salvage;
mod set_aside;
mod upkeep;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use quorate_core::{Disk, File as _};

use crate::disk::Directory;
use crate::index::Index;
use crate::log::create::create_temporary;
use crate::reading::source::Source;
use crate::recovery::LOCK;
use crate::sync_mark::{DOUBT, MARK, marked_end};

pub use self::image::{Image, OldRecords};
pub(crate) use self::owned::{find_owned, has_owner};
pub use self::run::{OnRollback, Run, RunConfig};
pub use self::salvage::Salvaged;
pub use self::upkeep::Upkeep;
pub use crate::disk::Place;

/// The directory of one node.
#[derive(Debug)]
pub struct DataDir<D: Disk = Directory> {
    disk: D,
}

/// Whether a directory has a log.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a start must decide about each case")]
pub enum Contents {
    /// No log has ever synced a record in the directory.
    NoLog,
    /// The directory has at least one segment file.
    Log,
    /// The directory has no segment, but a `MARK` or `DOUBT` file shows that it once had a log. It
    /// must not be treated as new.
    LostLog,
}

impl DataDir {
    /// Opens a directory, and creates it if it is missing.
    pub fn create(place: impl Into<Place>) -> io::Result<Self> {
        place.into().create().map(Self::new)
    }

    /// Opens a directory, or returns `None` if it is missing. Changes nothing.
    pub fn find(place: impl Into<Place>) -> io::Result<Option<Self>> {
        not_found_as_none(place.into().open().map(Self::new))
    }

    /// Returns the location of the directory, from which subdirectories can be opened.
    #[must_use]
    pub fn place(&self) -> Place {
        self.disk.place()
    }

    /// Returns the absolute path.
    #[must_use]
    pub fn path(&self) -> &Path {
        self.disk.path()
    }

    /// Returns the free space on the disk, or `None` if the platform does not report it.
    #[must_use]
    pub fn free_bytes(&self) -> Option<u64> {
        self.disk.free_bytes()
    }

    /// Returns a segment file that this process cannot write to, and the reason. Without this
    /// check, the log would open read-only and the node would fail only at its first write.
    #[must_use]
    pub fn find_unwritable(&self) -> Option<(PathBuf, io::Error)> {
        // A directory that cannot be listed is reported later, when the log is opened.
        let files = fs::read_dir(self.place().system_path()?).ok()?;
        for file in files.flatten() {
            let path = file.path();
            if path.extension().is_some_and(|extension| extension == "wal")
                && let Err(error) = not_found_as_none(fs::File::options().write(true).open(&path))
            {
                let message = format!("{error}; the node's user must own the whole directory");
                return Some((path, io::Error::new(error.kind(), message)));
            }
        }
        None
    }

    /// Returns a warning if `path` contains `~` or a `$VARIABLE`. Paths are not expanded as in a
    /// shell, so the data would not be where the operator expects it.
    #[must_use]
    pub fn path_warning(path: &Path) -> Option<String> {
        let is_unexpanded = |part: &str| part == "~" || part.starts_with('$');
        let part = path.iter().filter_map(|part| part.to_str()).find(|part| is_unexpanded(part))?;
        let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        Some(format!(
            "`{part}` in `data` is taken literally, so the data are in {}: stop the node, move \
             them, and set the full path",
            absolute.display()
        ))
    }
}

impl<D: Disk> DataDir<D> {
    /// Uses `disk` as the directory.
    pub const fn new(disk: D) -> Self {
        Self { disk }
    }

    /// Takes the lock `name`. Fails with `WouldBlock` if another node holds it.
    pub fn lock(&self, name: &str) -> io::Result<D::Lock> {
        self.disk.lock(name)
    }

    /// Takes the lock of the log, for a tool that changes the directory of a stopped node.
    pub fn lock_log(&self) -> io::Result<D::Lock> {
        self.lock(LOCK).map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => {
                io::Error::new(error.kind(), "its node is running: stop it first")
            }
            _ => error,
        })
    }

    /// Returns whether the directory has a log, or has lost one.
    pub fn contents(&self) -> io::Result<Contents> {
        let names = self.disk.list()?;
        if names.iter().any(|name| name.ends_with(".wal")) {
            Ok(Contents::Log)
        } else if names.iter().any(|name| name == MARK || name == DOUBT) {
            Ok(Contents::LostLog)
        } else {
            Ok(Contents::NoLog)
        }
    }

    /// Returns the index up to which (exclusive) the log `log_id` is known to have been synced,
    /// according to the file `MARK`.
    pub fn marked_end(&self, log_id: u64) -> Option<Index> {
        marked_end(&self.disk, log_id)
    }

    /// Returns the owner of the directory as words separated by single spaces, or `None` if no
    /// owner is recorded.
    ///
    /// The file `NODE` contains `n1` for a `Node`, and `n1 PROTOCOL CLUSTER` for a hosted core. A
    /// host writes `n1 host CLUSTER` to [`HOST_OWNER`] instead. Because these forms differ, each
    /// kind of process refuses the directories of the others.
    pub fn owner(&self) -> io::Result<Option<String>> {
        let file = match self.read_text(HOST_OWNER)? {
            None => self.read_text(OWNER)?,
            Some(text) => Some(text),
        };
        let Some(text) = file else { return Ok(None) };

        // The owner appears in messages, so its length and its characters are limited.
        let text: String = text.chars().take(OWNER_LENGTH_MAX).collect();
        let words = text.split(|it: char| !it.is_ascii_graphic()).filter(|word| !word.is_empty());
        Ok(Some(words.collect::<Vec<_>>().join(" ")))
    }

    /// Writes the file `NODE`.
    pub fn set_owner(&self, owner: &str) -> io::Result<()> {
        self.replace(OWNER, format!("{owner}\n").as_bytes())
    }

    /// Returns the first MiB of a small file, or `None` if the file is missing.
    pub fn read(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        let Some(file) = not_found_as_none(self.disk.open(name))? else { return Ok(None) };
        Ok(Some(Source::peek(&file)?.bytes(0, FILE_BYTES_MAX)?.to_vec()))
    }

    /// Like [`read`](Self::read), for a file in UTF-8 that an operator may have saved in an editor.
    pub fn read_text(&self, name: &str) -> io::Result<Option<String>> {
        let Some(bytes) = self.read(name)? else { return Ok(None) };
        let Ok(text) = String::from_utf8(bytes) else {
            let reason = format!("the file {name} is corrupt, or not in UTF-8: save it as UTF-8");
            return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
        };
        Ok(Some(text.trim_start_matches('\u{feff}').to_owned()))
    }

    /// Replaces a small file, atomically and durably. Costs two syncs.
    pub fn replace(&self, name: &str, content: &[u8]) -> io::Result<()> {
        let temporary = format!("{name}.new");
        let file = create_temporary(&self.disk, &temporary)?;
        if let Err(error) = file.write_all_at(0, content).and_then(|()| file.sync_data()) {
            // The disk may be full, and the log needs the space.
            _ = self.disk.remove(&temporary);
            return Err(error);
        }

        self.disk.rename(&temporary, name)?;
        self.disk.sync_dir()
    }

    /// Removes a file durably, if it exists.
    pub fn remove(&self, name: &str) -> io::Result<()> {
        match not_found_as_none(self.disk.remove(name))? {
            Some(()) => self.disk.sync_dir(),
            None => Ok(()),
        }
    }
}

fn not_found_as_none<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// The file that names the owner of a directory.
const OWNER: &str = "NODE";

/// The lock that a hosted core holds on its directory.
pub const OWNER_LOCK: &str = "NODE.lock";

/// The file that names the owner of a host directory. A host has one subdirectory for each of its
/// parts, so `NODE` would collide with a part named `node` on a case-insensitive file system.
pub const HOST_OWNER: &str = "host.owner";

/// The name of a host's own disk, or of its directory inside that of its main part. It cannot
/// collide, because part names begin with a letter.
pub const HOST_DIRECTORY: &str = "_host";

/// The file in which a host notes the name and the members of a part.
pub const PART: &str = "PART";

/// Room for an id and two names.
const OWNER_LENGTH_MAX: usize = 1024;

/// The most that `read` loads into memory.
const FILE_BYTES_MAX: usize = 1 << 20;
