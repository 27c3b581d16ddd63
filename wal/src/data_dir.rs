//! The data directory of a node: its owner, its small files, and the defenses against accidents.
//!
//! `Node`, `Shards` and the hosted cores share this code. No part of the API.
//!
//! ```text
//! DataDir    the files beside the logs, and the checks before a log is opened
//! Run        one start on the opened logs: its claims, and the problems that it finds
//! Upkeep     the thread that saves the claims of peers, and checks the logs
//! ```
//!
//! `docs/decisions/0061-directories-that-go-back.md` has the reasons for the design.

mod history;
mod history_file;
mod image;
mod inspection;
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
pub use self::run::{OnRollback, Run, RunConfig};
pub use self::salvage::Salvaged;
pub use self::upkeep::{ScopedUpkeep, Upkeep};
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
    /// The directory has a segment.
    Log,
    /// The directory has the mark of a log, but no segment. It is damaged, and not new.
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

    /// Returns the location, for work on subdirectories.
    #[must_use]
    pub fn place(&self) -> Place {
        self.disk.place()
    }

    /// Returns the absolute path.
    #[must_use]
    pub fn path(&self) -> &Path {
        self.disk.path()
    }

    /// Returns the free space on the disk, if the system tells it.
    #[must_use]
    pub fn free_bytes(&self) -> Option<u64> {
        self.disk.free_bytes()
    }

    /// Returns a segment that this process may not write, with the reason. The log would open it
    /// for reading, and fail at its first write.
    #[must_use]
    pub fn find_unwritable(&self) -> Option<(PathBuf, io::Error)> {
        let files = fs::read_dir(self.place().system_path()?).into_iter().flatten().flatten();
        for path in files.map(|file| file.path()) {
            if path.extension().is_some_and(|extension| extension == "wal")
                && let Err(error) = not_found_as_none(fs::File::options().write(true).open(&path))
            {
                let message = format!("{error}; the user of the node must own all files beside it");
                return Some((path, io::Error::new(error.kind(), message)));
            }
        }
        None
    }

    /// Returns a warning if `path` has a part that a shell would have replaced. Paths are taken
    /// literally, so the data are not where the operator expects them.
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
                io::Error::new(error.kind(), "its node runs: stop it first")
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

    /// Returns the index before which `MARK` shows all records of the log `log_id` as synced.
    pub fn marked_end(&self, log_id: u64) -> Option<Index> {
        marked_end(&self.disk, log_id)
    }

    /// Returns the words in the file `NODE`, separated by single spaces: `n1` for a `Node`, and
    /// `n1 PROTOCOL CLUSTER` for a hosted core. Each kind therefore refuses the other's directory.
    /// The directory of a host has `n1 host CLUSTER` in [`HOST_OWNER`] instead.
    pub fn owner(&self) -> io::Result<Option<String>> {
        let file = match self.read(HOST_OWNER)? {
            None => self.read(OWNER)?,
            of_host => of_host,
        };
        let Some(mut bytes) = file else { return Ok(None) };
        bytes.truncate(OWNER_BYTES_MAX);

        // An operator may have written the file, with a byte-order mark, in UTF-16, or with any
        // spaces.
        bytes.retain(|byte| *byte != 0);
        let words = bytes.split(|byte| !byte.is_ascii_graphic()).filter(|word| !word.is_empty());
        Ok(Some(words.map(String::from_utf8_lossy).collect::<Vec<_>>().join(" ")))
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

const OWNER: &str = "NODE";

/// A file `NODE` would collide with a part `node` on file systems that ignore case.
pub const HOST_OWNER: &str = "host.owner";

/// The file in which a host notes the name and the members of a part.
pub const PART: &str = "PART";

/// Room for an id and two names, in any encoding.
const OWNER_BYTES_MAX: usize = 1024;

const FILE_BYTES_MAX: usize = 1 << 20;
