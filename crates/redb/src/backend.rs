//! Lets redb use a file of a `Disk`, and turns its errors into those of `std::io`.

use std::io::ErrorKind;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::{fmt, io};

use quorate::store::FullDiskPause;
use quorate_core::File;
use redb::{BackendError, StorageBackend};

use crate::head::{HEAD_BYTES, Head, START};

/// The file of a database. It needs no lock, because its node has locked the directory.
pub(crate) struct Backend<F> {
    file: F,
    head: Mutex<Head>,
    /// Without it, a full disk fails the write.
    pause: Option<FullDiskPause>,
}

impl<F: File> Backend<F> {
    pub(crate) const fn create(file: F) -> Self {
        Self { file, head: Mutex::new(Head::EMPTY), pause: None }
    }

    pub(crate) fn open(file: F, pause: Option<FullDiskPause>) -> io::Result<Self> {
        // redb would take a file without pages for a new database.
        if file.len()? <= START {
            return Err(corrupt(CUT_OFF));
        }
        Ok(Self { head: Mutex::new(Head::load(&file)?), file, pause })
    }

    /// Repeats `write` while the disk is full. After a failed write, redb would accept no other.
    fn with_room(&self, write: impl Fn() -> io::Result<()>) -> io::Result<()> {
        loop {
            let Err(error) = write() else { return Ok(()) };
            let is_full = matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
            let Some(pause) = self.pause.as_ref().filter(|_| is_full) else { return Err(error) };
            if !pause() {
                return Err(error);
            }
        }
    }

    fn head(&self) -> MutexGuard<'_, Head> {
        self.head.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<F: File + 'static> StorageBackend for Backend<F> {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.file.len()?.saturating_sub(START))
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        read_exact(&self.file, START + offset, out)?;
        if let Some(part) = within_head(offset, out.len()) {
            out[..part.len()].copy_from_slice(&self.head().bytes[part]);
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        Ok(self.with_room(|| self.file.set_len(START + len))?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let mut head = self.head();
        head.save(&self.file)?;
        Ok(self.file.sync_data()?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        if let Some(part) = within_head(offset, data.len()) {
            self.head().bytes[part.clone()].copy_from_slice(&data[..part.len()]);
        }
        Ok(self.with_room(|| self.file.write_all_at(START + offset, data))?)
    }
}

impl<F> fmt::Debug for Backend<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Backend")
    }
}

/// Returns the part of the head that `length` bytes at `offset` cover.
fn within_head(offset: u64, length: usize) -> Option<Range<usize>> {
    let start = usize::try_from(offset).ok().filter(|start| *start < HEAD_BYTES)?;
    Some(start..HEAD_BYTES.min(start + length))
}

pub(crate) fn read_exact(file: &impl File, offset: u64, out: &mut [u8]) -> io::Result<()> {
    let mut filled = 0;
    while filled < out.len() {
        match file.read_at(offset + filled as u64, &mut out[filled..])? {
            0 => return Err(corrupt(CUT_OFF)),
            count => filled += count,
        }
    }
    Ok(())
}

/// Keeps the kind of the error, by which a node names the remedy.
pub(crate) fn to_io(error: impl Into<redb::Error>) -> io::Error {
    match error.into() {
        redb::Error::Io(error) => error,
        error @ (redb::Error::Corrupted(_) | redb::Error::TableDoesNotExist(_)) => corrupt(error),
        error => io::Error::other(error.to_string()),
    }
}

pub(crate) fn corrupt(reason: impl fmt::Display) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, reason.to_string())
}

const CUT_OFF: &str = "the file is cut off";
