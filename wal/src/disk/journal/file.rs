//! The open files of a journal.

use std::convert::Infallible;
use std::sync::Arc;
use std::{fmt, io};

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_core::{Disk as _, File, Storage};

use super::Journal;
use super::content::Content;
use super::record::{Change, Edit, WRITE_BYTES_MAX};

/// A file of a [`Journal`].
#[expect(unnameable_types, reason = "it is named as `Disk::File`")]
pub struct JournalFile<S> {
    pub(super) journal: Journal<S>,
    pub(super) content: Arc<Mutex<Content>>,
}

impl<S: Storage<Bytes, Query = Infallible, Answer = Infallible>> JournalFile<S> {
    fn edit(&self, edit: Edit<'_>) -> io::Result<()> {
        let mut state = self.journal.0.state.lock();
        let mut content = self.content.lock();
        if let Some(name) = &content.name {
            self.journal.append(&mut state.position, Change::Edit { name, edit }, false)?;
        }
        content.apply(edit);
        Ok(())
    }
}

impl<S: Storage<Bytes, Query = Infallible, Answer = Infallible>> File for JournalFile<S> {
    fn len(&self) -> io::Result<u64> {
        Ok(self.content.lock().len)
    }

    fn read_at(&self, offset: u64, out: &mut [u8]) -> io::Result<usize> {
        Ok(self.content.lock().read(offset, out))
    }

    fn write_all_at(&self, mut offset: u64, bytes: &[u8]) -> io::Result<()> {
        let end = offset.checked_add(bytes.len() as u64).ok_or(io::ErrorKind::FileTooLarge)?;
        if self.journal.is_full() {
            return Err(io::ErrorKind::StorageFull.into());
        }

        // Zeros at the end are only counted.
        let mut left = &bytes[..bytes.iter().rposition(|byte| *byte != 0).map_or(0, |at| at + 1)];
        while offset < end {
            let (bytes, rest) = left.split_at(left.len().min(WRITE_BYTES_MAX));
            let bytes_end = offset + bytes.len() as u64;
            let zeros = if rest.is_empty() { end - bytes_end } else { 0 };
            self.edit(Edit::Write { offset, bytes, zeros })?;
            offset = bytes_end + zeros;
            left = rest;
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.edit(Edit::SetLen(len))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.journal.sync_dir()
    }
}

impl<S> fmt::Debug for JournalFile<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JournalFile").finish_non_exhaustive()
    }
}
