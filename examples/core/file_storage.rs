//! A `Storage` in one append-only file.
//!
//! To stay short, it never frees space, and takes each corrupt record for the end of the file.

use std::convert::Infallible;
use std::io::{self, ErrorKind};

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use parking_lot::Mutex;
use quorate_core::{Disk, File, Storage, StorageError, Wire, WriteId};

/// Keeps records in the file `records`: length, checksum and bytes of each.
pub(crate) struct FileStorage<D: Disk> {
    file: D::File,
    /// The records that the file had when it was opened.
    found: Vec<Bytes>,
    end: Mutex<End>,
    /// The function that makes the file durable. A test can pass one that does nothing.
    sync: Sync<D>,
    /// Keeps other processes out.
    _lock: D::Lock,
}

/// The end of the file.
struct End {
    last_write: WriteId,
    offset: u64,
}

pub(crate) type Sync<D> = fn(&<D as Disk>::File) -> io::Result<()>;

impl<D: Disk> FileStorage<D> {
    pub(crate) fn open(disk: &D, sync: Sync<D>) -> io::Result<Self> {
        let lock = disk.lock("lock")?;
        let file = match disk.open("records") {
            Err(error) if error.kind() == ErrorKind::NotFound => disk.create_new("records"),
            opened => opened,
        }?;

        let mut bytes = vec![0; usize::try_from(file.len()?).map_err(io::Error::other)?];
        let mut filled = 0;
        while filled < bytes.len() {
            filled += file.read_at(filled as u64, &mut bytes[filled..])?;
        }

        let mut rest = Bytes::from(bytes);
        let mut found = Vec::new();
        let mut offset = 0;
        while let Some(record) = take_record(&mut rest) {
            offset += (HEADER_BYTES + record.len()) as u64;
            found.push(record);
        }

        // Without the cut, the rest of a torn tail could follow the next record. The sync makes
        // the records durable that are replayed.
        file.set_len(offset)?;
        sync(&file)?;
        disk.sync_dir()?;
        let end = Mutex::new(End { last_write: WriteId(0), offset });
        Ok(Self { file, found, end, sync, _lock: lock })
    }
}

/// Removes the next record from `bytes` and returns it, or `None` if the record is torn.
fn take_record(bytes: &mut Bytes) -> Option<Bytes> {
    let mut rest = bytes.clone();
    let len = rest.try_get_u32().ok()? as usize;
    let checksum = rest.try_get_u32().ok()?;
    let record = (0 < len && len <= rest.len()).then(|| rest.split_to(len))?;
    *bytes = rest;
    (crc32fast::hash(&record) == checksum).then_some(record)
}

impl<R: Wire, D: Disk> Storage<R> for FileStorage<D> {
    type Query = Infallible;
    type Answer = Infallible;

    fn replay(&self) -> impl Iterator<Item = Result<R, StorageError>> {
        let decode = |record: &Bytes| R::decode(&mut record.clone()).map_err(StorageError::failed);
        self.found.iter().map(decode)
    }

    fn append(&self, write: WriteId, record: R) -> Result<(), StorageError> {
        let mut end = self.end.lock();
        assert_eq!(write.0, end.last_write.0 + 1, "writes are numbered without gaps");
        let mut record_bytes = BytesMut::new();
        let mut bytes = BytesMut::new();
        record.encode(&mut record_bytes);
        bytes.put_u32(u32::try_from(record_bytes.len()).map_err(StorageError::failed)?);
        bytes.put_u32(crc32fast::hash(&record_bytes));
        bytes.put(record_bytes);
        self.file.write_all_at(end.offset, &bytes).map_err(StorageError::failed)?;
        end.last_write = write;
        end.offset += bytes.len() as u64;
        Ok(())
    }

    async fn sync(&self) -> Result<WriteId, StorageError> {
        // Read before the sync, because the sync may miss records that are appended during it.
        let last = self.end.lock().last_write;
        (self.sync)(&self.file).map_err(StorageError::failed)?;
        Ok(last)
    }

    async fn fetch(&self, query: Infallible) -> Result<Infallible, StorageError> {
        match query {}
    }

    /// Removes nothing. The contract of `Storage` allows that.
    async fn compact(&self, _: WriteId) -> Result<(), StorageError> {
        Ok(())
    }
}

const HEADER_BYTES: usize = 8;
