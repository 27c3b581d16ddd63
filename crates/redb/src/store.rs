//! Opens the database, and commits to it.

use std::path::Path;
use std::{fmt, fs, io};

use quorate::store::{Change, FullDiskPause, Store, View};
use quorate_core::{Disk, File};
use quorate_wal::Directory;
use quorate_wal::data_dir::{DataDir, Place};
use redb::{CompactionMode, Database, ReadableDatabase as _, TableDefinition};

use crate::backend::{Backend, to_io};
use crate::view::{Snapshot, checksum};

/// A [`Store`] in the file `state.db`, for [`Node::start_on`](quorate::Node::start_on).
///
/// On a host, use [`Node::on_disk`](quorate::Node::on_disk). The file is then in the directory of
/// the part, even if the host has custom disks or storage.
///
/// # Disk space
///
/// The file takes up to about twice the size of the keys and values. Leave room for a second copy:
/// an incoming snapshot is written next to the old state, and a restore keeps the backup until the
/// next start.
///
/// While a node sends a snapshot, makes a backup or compares its state, redb cannot reuse pages, so
/// the file grows with each write. That space is reused later, but the file rarely shrinks without
/// [`compact`](Self::compact). A stalled backup is aborted once the file has grown by the size of
/// the state, and by at least 32 MiB.
///
/// # Format
///
/// ```text
/// file    4 slots of 4,096 bytes | a database of redb with the table `quorate`
/// slot    "quorstr1" | u64 sequence | the first 512 bytes of the database | u32 CRC-32
/// value   bytes | u32 CRC-32 of the length of the key as u64, the key and these bytes
/// ```
///
/// Integers are little-endian. Each sync writes the next slot, and the newest whole one counts.
/// The digit is the version: a file with another digit in any whole slot is refused.
///
/// # Examples
///
/// ```
/// let store = quorate_redb::Redb::new().with_cache_bytes(256 << 20);
/// ```
#[must_use]
pub struct Redb {
    /// Opens the database for a directory.
    open: Box<Open>,
    settings: Settings,
    database: Option<Database>,
}

struct Settings {
    cache_bytes: usize,
    pause: Option<FullDiskPause>,
}

type Open = dyn Fn(&Place, &Settings) -> io::Result<Database> + Send;

impl Redb {
    /// Returns a store in the directory of its node.
    pub fn new() -> Self {
        Self::with_open(Box::new(open_in_directory))
    }

    /// Returns a store on `disk` instead, such as a simulated one. No other node may use that disk.
    pub fn on(disk: impl Disk<File: 'static> + 'static) -> Self {
        Self::with_open(Box::new(move |_, settings| open(&disk, settings)))
    }

    /// Sets the memory for pages. The cache of the operating system serves in addition. An
    /// allocator may keep as much for each thread that has read the whole state. Default: 32 MiB.
    pub fn with_cache_bytes(mut self, cache_bytes: usize) -> Self {
        self.settings.cache_bytes = cache_bytes;
        self
    }

    /// Gives the free pages of the store in `directory` back to the file system, and returns by how
    /// many bytes its file has shrunk. The command `quorate-redb compact` does the same.
    ///
    /// The node must be stopped. The file is compacted in place, and a crash loses nothing.
    ///
    /// # Errors
    ///
    /// If the node runs, if `directory` has no store, or if the store is corrupt.
    pub fn compact(directory: impl AsRef<Path>) -> io::Result<u64> {
        let path = directory.as_ref();
        let bytes_before = file_bytes(path).map_err(|error| {
            let remedy = "pass the directory of a state on disk, such as data/main";
            io::Error::new(error.kind(), format!("cannot find {FILE}: {error}; {remedy}"))
        })?;
        let files = DataDir::create(path)?;
        let _lock = files.lock_log()?;

        files.use_reserve();
        compact(&Directory::new(path)?)?;
        Ok(bytes_before.saturating_sub(file_bytes(path)?))
    }

    fn with_open(open: Box<Open>) -> Self {
        Self { open, settings: DEFAULTS, database: None }
    }

    fn database(&self) -> io::Result<&Database> {
        self.database.as_ref().ok_or_else(|| io::Error::other("call `open` first"))
    }
}

impl Store for Redb {
    fn open(&mut self, directory: &Path) -> io::Result<()> {
        self.open_in(&directory.into())
    }

    fn open_in(&mut self, directory: &Place) -> io::Result<()> {
        self.database = None;
        self.database = Some((self.open)(directory, &self.settings)?);
        Ok(())
    }

    fn view(&self) -> io::Result<Box<dyn View>> {
        let transaction = self.database()?.begin_read().map_err(to_io)?;
        Ok(Box::new(Snapshot(transaction.open_table(TABLE).map_err(to_io)?)))
    }

    fn commit(&mut self, changes: &[Change]) -> io::Result<()> {
        commit(self.database()?, changes).map_err(to_io)
    }

    fn on_full_disk(&mut self, pause: FullDiskPause) {
        self.settings.pause = Some(pause);
    }
}

impl Default for Redb {
    fn default() -> Self {
        Self::new()
    }
}

impl fmt::Debug for Redb {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Redb")
            .field("cache_bytes", &self.settings.cache_bytes)
            .finish_non_exhaustive()
    }
}

fn open_in_directory(place: &Place, settings: &Settings) -> io::Result<Database> {
    let disk = place.create()?;
    let bytes = disk.open(FILE).and_then(|file| file.len()).unwrap_or(0);
    let scarce_bytes = (bytes / 2).min(SCARCE_BYTES_MAX);
    if DataDir::create(place)?.free_bytes().is_some_and(|free_bytes| free_bytes < scarce_bytes) {
        // The log cannot use the free pages of the store. A failure leaves the store as it was.
        _ = compact(&disk);
    }
    open(&disk, settings)
}

fn compact(disk: &impl Disk<File: 'static>) -> io::Result<()> {
    let mut database = open(disk, &DEFAULTS)?;
    database.compact(CompactionMode::Maximum).map_err(to_io)?;
    database.close().map_err(to_io)
}

fn file_bytes(directory: &Path) -> io::Result<u64> {
    Ok(fs::metadata(directory.join(FILE))?.len())
}

fn open(disk: &impl Disk<File: 'static>, settings: &Settings) -> io::Result<Database> {
    let file = match disk.open(FILE) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            create(disk)?;
            disk.open(FILE)?
        }
        opened => opened?,
    };
    // An earlier process may have been killed after its rename, too.
    disk.sync_dir()?;
    database_in(Backend::open(file, settings.pause.clone())?, settings.cache_bytes)
}

/// A crash must leave no half-made database, so the file gets its name last.
fn create(disk: &impl Disk<File: 'static>) -> io::Result<()> {
    match disk.remove(NEW_FILE) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let database = database_in(Backend::create(disk.create_new(NEW_FILE)?), 0)?;
    commit(&database, &[]).map_err(to_io)?;
    database.close().map_err(to_io)?;
    disk.rename(NEW_FILE, FILE)
}

fn database_in(backend: Backend<impl File + 'static>, cache_bytes: usize) -> io::Result<Database> {
    Database::builder().set_cache_size(cache_bytes).create_with_backend(backend).map_err(to_io)
}

fn commit(database: &Database, changes: &[Change]) -> Result<(), redb::Error> {
    let mut transaction = database.begin_write()?;
    // Without this, the start after a crash reads the whole file.
    transaction.set_quick_repair(true);
    let mut table = transaction.open_table(TABLE)?;
    for Change { key, value } in changes {
        match value {
            Some(value) => {
                table.insert(&key[..], &[value, &checksum(key, value)[..]].concat()[..])?
            }
            None => table.remove(&key[..])?,
        };
    }
    drop(table);
    Ok(transaction.commit()?)
}

const TABLE: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("quorate");

const FILE: &str = "state.db";
const NEW_FILE: &str = "state.new";

const DEFAULTS: Settings = Settings { cache_bytes: 32 << 20, pause: None };

/// With more free space, a start does not compact the store, which reads all of it.
const SCARCE_BYTES_MAX: u64 = 32 << 20;
