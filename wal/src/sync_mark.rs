//! Two files beside the log of a replica: how far it was synced, and whether it is in doubt.
//!
//! A mark is a lower bound, so a stale one is harmless. Only the name of `DOUBT` counts, so it
//! needs no space on a full disk, and has no bit that can flip.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use quorate_core::{Disk, File as _, StorageError};

use crate::config::Config;
use crate::error::OpenError;
use crate::format::mark::{FILE_BYTES, Mark};
use crate::index::Index;
use crate::log::Wal;
use crate::reading::source::Source;
use crate::recovery::Recovered;

/// The mark and the doubt of an open log.
#[derive(Debug)]
pub(crate) struct SyncMark {
    is_in_doubt: AtomicBool,
    /// Whether the files were ignored by the opening, and have not been reset yet.
    is_ignored: AtomicBool,
    /// Locked during the I/O of a save, so writers must not take this lock.
    files: Mutex<Files>,
}

/// The content of the files, at the latest when the opening ends.
#[derive(Debug)]
struct Files {
    /// `None` if `MARK` is corrupted or belongs to another log.
    next_index: Option<Index>,
    has_doubt: bool,
}

/// The way in which an opening treats the files.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Marking {
    /// Neither reads nor writes them.
    Off,
    Enforced,
    /// Accepts lost records.
    Ignored,
}

/// The end of a log that is being opened.
#[derive(Clone, Copy, Debug)]
pub(crate) struct End {
    pub(crate) log_id: u64,
    pub(crate) next_index: Index,
    /// Whether a bad tail or a missing segment follows, which may have had synced records.
    pub(crate) is_doubtful: bool,
}

impl<D: Disk> Wal<D> {
    /// Like [`open_on`](Self::open_on), and returns whether the log is in doubt: this opening or an
    /// earlier one has cut a corrupt tail that may have been synced.
    ///
    /// Use it for a replica that truncates its log, which the mark of
    /// [`RecordStore::open_marked`](crate::RecordStore::open_marked) does not allow.
    ///
    /// # Errors
    ///
    /// See [`OpenError`].
    #[doc(hidden)]
    pub fn open_doubting(disk: D, config: Config) -> Result<(Self, Recovered, bool), OpenError> {
        let (wal, recovered, mark) = Self::open_with(disk, config, Marking::Enforced)?;
        Ok((wal, recovered, mark.is_some_and(|mark| mark.is_in_doubt())))
    }

    /// Ends the doubt of [`open_doubting`](Self::open_doubting), once the missing records have been
    /// replaced durably. Costs one sync if there is a doubt.
    ///
    /// # Errors
    ///
    /// If the log is closed, or the disk fails. The doubt may then remain.
    #[doc(hidden)]
    pub fn end_doubt(&self) -> io::Result<()> {
        self.check_open().map_err(io::Error::other)?;
        let disk = &self.shared().disk;
        match disk.remove(DOUBT) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| disk.sync_dir()),
        }
    }
}

/// Removes the files of a former log, before a new one is created in the directory with `names`.
pub(crate) fn begin<D: Disk>(
    disk: &D,
    names: &[String],
    marking: Marking,
) -> io::Result<Option<SyncMark>> {
    if marking == Marking::Off {
        return Ok(None);
    }
    if has(names, MARK) || has(names, DOUBT) {
        remove(disk, MARK)?;
        remove(disk, DOUBT)?;
        disk.sync_dir()?;
    }
    Ok(Some(SyncMark::new(Files { next_index: Some(NO_RECORDS), has_doubt: false }, marking)))
}

/// Returns the index before which a readable `MARK` shows all records of this log as synced.
pub(crate) fn marked_end<D: Disk>(disk: &D, log_id: u64) -> Option<Index> {
    let mark = read(disk).ok().flatten()?;
    (mark.log_id == log_id).then_some(mark.next_index)
}

/// Like [`marked_end`], for a directory whose log is gone.
pub(crate) fn any_marked_end<D: Disk>(disk: &D) -> Option<Index> {
    Some(read(disk).ok()??.next_index)
}

impl SyncMark {
    /// Compares the `end` of a log with the files among `names`. Changes nothing.
    pub(crate) fn check<D: Disk>(
        disk: &D,
        names: &[String],
        end: End,
        marking: Marking,
    ) -> Result<Self, OpenError> {
        let mut has_doubt = end.is_doubtful || has(names, DOUBT);
        let mut next_index = Some(NO_RECORDS);
        if has(names, MARK) {
            let mark = read(disk).map_err(|source| OpenError::Io { doing: "read MARK", source })?;
            // The event that has destroyed both copies may also have truncated the log.
            has_doubt |= mark.is_none();
            // A program without marks may have replaced the log.
            next_index = mark.filter(|mark| mark.log_id == end.log_id).map(|mark| mark.next_index);
        }
        if let Some(mark) = next_index
            && end.next_index < mark
            && marking == Marking::Enforced
        {
            return Err(OpenError::SyncedRecordsLost { mark, found: end.next_index });
        }
        Ok(Self::new(Files { next_index, has_doubt }, marking))
    }

    fn new(files: Files, marking: Marking) -> Self {
        Self {
            is_in_doubt: AtomicBool::new(files.has_doubt),
            is_ignored: AtomicBool::new(marking == Marking::Ignored),
            files: Mutex::new(files),
        }
    }

    /// Makes the doubt durable, if there is one.
    pub(crate) fn keep_doubt<D: Disk>(&self, disk: &D) -> io::Result<()> {
        let mut files = self.files.lock();
        if !files.has_doubt {
            return Ok(());
        }
        match disk.create_new(DOUBT) {
            Ok(file) => file.sync_data()?,
            // A killed process may have created the file without syncing its name.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            // Some file systems create no file when they are full. The doubt is the stronger
            // protection, so the mark gives up its file.
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                disk.rename(MARK, DOUBT).map_err(|_| error)?;
                files.next_index = Some(NO_RECORDS);
            }
            Err(error) => return Err(error),
        }
        disk.sync_dir()
    }

    pub(crate) fn is_in_doubt(&self) -> bool {
        self.is_in_doubt.load(Ordering::Acquire) && !self.is_ignored.load(Ordering::Acquire)
    }

    pub(crate) fn end_doubt(&self) {
        self.is_in_doubt.store(false, Ordering::Release);
    }

    /// Brings the files up to date with `wal`. Blocks for up to three syncs.
    pub(crate) fn save<D: Disk>(&self, wal: &Wal<D>) -> Result<(), StorageError> {
        let mut files = self.files.lock();
        let mark = Mark { log_id: wal.log_id(), next_index: wal.durable_end() };
        let ends_doubt = files.has_doubt && !self.is_in_doubt.load(Ordering::Acquire);
        let is_stale = files.next_index != Some(mark.next_index);
        if !(ends_doubt || is_stale) || self.is_ignored.load(Ordering::Acquire) {
            return Ok(());
        }
        // A closed log has released its lock, and another process may own the directory.
        wal.check_open().map_err(StorageError::failed)?;
        let disk = &wal.shared().disk;
        if ends_doubt {
            // A corrupted mark would begin the doubt again, if there is no room for a new one.
            if files.next_index.is_none() {
                remove(disk, MARK).map_err(StorageError::failed)?;
            }
            remove(disk, DOUBT).and_then(|()| disk.sync_dir()).map_err(StorageError::failed)?;
            files.has_doubt = false;
        }
        if is_stale {
            write(disk, mark)?;
            files.next_index = Some(mark.next_index);
        }
        Ok(())
    }

    /// Removes both files if the opening has ignored them. This works on a full disk too.
    pub(crate) fn reset_if_ignored<D: Disk>(&self, wal: &Wal<D>) -> Result<(), StorageError> {
        if !self.is_ignored.load(Ordering::Acquire) {
            return Ok(());
        }
        let mut files = self.files.lock();
        let disk = &wal.shared().disk;
        remove(disk, MARK).map_err(StorageError::failed)?;
        remove(disk, DOUBT).and_then(|()| disk.sync_dir()).map_err(StorageError::failed)?;
        *files = Files { next_index: Some(NO_RECORDS), has_doubt: false };
        self.end_doubt();
        self.is_ignored.store(false, Ordering::Release);
        Ok(())
    }
}

/// Returns `None` if the file is corrupted.
fn read<D: Disk>(disk: &D) -> io::Result<Option<Mark>> {
    let file = disk.open(MARK)?;
    Ok(Mark::from_file(Source::peek(&file)?.bytes(0, FILE_BYTES)?))
}

/// Replaces the file atomically.
fn write<D: Disk>(disk: &D, mark: Mark) -> Result<(), StorageError> {
    remove(disk, TEMPORARY).map_err(StorageError::failed)?;
    // As for a new segment, a lack of file descriptors passes like a lack of space.
    let file = disk.create_new(TEMPORARY).map_err(|_| StorageError::Full)?;
    let renamed = file
        .write_all_at(0, &mark.to_file())
        .and_then(|()| file.sync_data())
        .and_then(|()| disk.rename(TEMPORARY, MARK));
    match renamed {
        Ok(()) => disk.sync_dir().map_err(StorageError::failed),
        Err(error) if error.kind() == io::ErrorKind::StorageFull => {
            // The log needs the space more.
            _ = disk.remove(TEMPORARY);
            Err(StorageError::Full)
        }
        // The directory was deleted. The node must stay live, so that its state can be saved.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Err(StorageError::Full),
        Err(error) => Err(StorageError::failed(error)),
    }
}

/// Removes a file, if it exists.
fn remove<D: Disk>(disk: &D, name: &str) -> io::Result<()> {
    match disk.remove(name) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

fn has(names: &[String], name: &str) -> bool {
    names.iter().any(|it| it == name)
}

pub(crate) const MARK: &str = "MARK";
const TEMPORARY: &str = "MARK.tmp";
pub(crate) const DOUBT: &str = "DOUBT";

/// The mark of a directory without the file. Indexes begin with 1.
const NO_RECORDS: Index = Index(1);
