//! Creating the files of segments.
//!
//! ```text
//! 7.wal.tmp  header, or a whole copy -> sync -> rename to 7.wal -> sync of the folder
//! ```
//!
//! Each file with the name of a segment therefore has a complete header. A failure before the
//! rename leaves the log as it was.

use std::io;
use std::sync::Arc;

use quorate_core::{Disk, File};

use crate::format::frame::HEAD_BYTES;
use crate::format::header::Header;
use crate::format::name::Name;
use crate::log::job::write_zeros;
use crate::reading::source::Source;

/// A durable file that does not have the name of its segment yet.
#[derive(Debug)]
pub(crate) struct NewSegment<F> {
    pub(crate) file: Arc<F>,
    name: String,
    sequence: u64,
}

/// Why no file was created.
#[derive(Debug)]
pub(crate) enum CreateError {
    /// No file was created, and the log is as it was.
    NotCreated(io::Error),
    /// A sync failed. The file may exist, and it is unknown what else is durable.
    InDoubt(io::Error),
}

/// The file of a removed segment, kept for a new one.
#[derive(Debug)]
pub(crate) struct Spare {
    name: String,
    pub(crate) file_bytes: u64,
}

impl<F> NewSegment<F> {
    /// Renames the file to its segment, durably.
    pub(crate) fn publish<D: Disk<File = F>>(&self, disk: &D) -> Result<(), CreateError> {
        let name = Name::plain(self.sequence).to_string();
        disk.rename(&self.name, &name).map_err(CreateError::NotCreated)?;
        // After a failure, the new name may be durable or not. The log cannot continue from there.
        disk.sync_dir().map_err(CreateError::InDoubt)
    }

    /// Removes the file to free its space. If that fails, the next opening removes it.
    pub(crate) fn discard<D: Disk<File = F>>(&self, disk: &D) {
        _ = disk.remove(&self.name);
    }
}

impl From<CreateError> for io::Error {
    fn from(error: CreateError) -> Self {
        match error {
            CreateError::NotCreated(error) | CreateError::InDoubt(error) => error,
        }
    }
}

impl Spare {
    /// Renames the file of a removed segment to a spare file.
    pub(crate) fn take<D: Disk>(disk: &D, segment: Name, file_bytes: u64) -> io::Result<Self> {
        let name = segment.spare();
        disk.rename(&segment.to_string(), &name)?;
        Ok(Self { name, file_bytes })
    }

    /// Removes the file. If that fails, the next opening removes it.
    pub(crate) fn remove<D: Disk>(&self, disk: &D) {
        _ = disk.remove(&self.name);
    }
}

/// Creates the segment of `header`.
pub(crate) fn new_segment<D: Disk>(
    disk: &D,
    header: &Header,
) -> Result<NewSegment<D::File>, CreateError> {
    new_segment_with(disk, header.sequence, |file| file.write_all_at(0, &header.encode()))
}

/// Creates the segment of `header` from a spare file. The old frames in it become invalid, because
/// the salt is different.
pub(crate) fn recycle<D: Disk>(
    disk: &D,
    header: &Header,
    spare: &Spare,
    file_bytes: u64,
) -> Result<NewSegment<D::File>, CreateError> {
    let file = disk.open(&spare.name).map_err(CreateError::NotCreated)?;
    let mut bytes = header.encode();
    // An empty head marks the end of the frames.
    bytes.resize(bytes.len() + HEAD_BYTES, 0);
    file.set_len(file_bytes)
        .and_then(|()| file.write_all_at(0, &bytes))
        .map_err(CreateError::NotCreated)?;
    file.sync_data().map_err(CreateError::of_sync)?;
    Ok(NewSegment { file: Arc::new(file), name: spare.name.clone(), sequence: header.sequence })
}

/// Copies the first `end` bytes of `file` into a new file for the segment `sequence`, and adds
/// `reserve_bytes` of zeros.
///
/// Close `file` before you publish the copy, because some systems cannot replace an open file.
pub(crate) fn copy<D: Disk>(
    disk: &D,
    sequence: u64,
    file: &D::File,
    end: u64,
    reserve_bytes: u64,
) -> Result<NewSegment<D::File>, CreateError> {
    new_segment_with(disk, sequence, |to| {
        Source::scan(file)?.copy(0, end, |at, bytes| to.write_all_at(at, bytes))?;
        write_zeros(to, end..end + reserve_bytes)
    })
}

fn new_segment_with<D: Disk>(
    disk: &D,
    sequence: u64,
    write: impl FnOnce(&D::File) -> io::Result<()>,
) -> Result<NewSegment<D::File>, CreateError> {
    let name = format!("{}.tmp", Name::plain(sequence));
    let file = create_temporary(disk, &name).map_err(CreateError::NotCreated)?;
    let made = NewSegment { file: Arc::new(file), name, sequence };
    let written = write(&made.file).map_err(CreateError::NotCreated);
    match written.and_then(|()| made.file.sync_data().map_err(CreateError::of_sync)) {
        Ok(()) => Ok(made),
        Err(error) => {
            made.discard(disk);
            Err(error)
        }
    }
}

impl CreateError {
    /// Some file systems report a full disk only in a sync. The new file is not needed, so nothing
    /// is in doubt.
    fn of_sync(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::StorageFull => Self::NotCreated(error),
            _ => Self::InDoubt(error),
        }
    }
}

/// Creates an empty file that the next opening removes.
pub(crate) fn create_temporary<D: Disk>(disk: &D, name: &str) -> io::Result<D::File> {
    match disk.remove(name) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => disk.create_new(name),
    }
}
