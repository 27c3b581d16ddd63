//! A custom implementation of `Storage`, checked by the conformance kit of `quorate-sim`.
//!
//! The storage is one file on any `Disk`. Each record has a length and a checksum. The kit opens
//! the storage repeatedly on a disk that loses power. The storage passes, and fails if its syncs do
//! nothing.
//!
//! Run with `cargo run --example core_own_storage`.

use std::convert::Infallible;
use std::error::Error;
use std::io::{self, ErrorKind};

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use parking_lot::Mutex;
use quorate_core::{DecodeError, Disk, File, Storage, StorageError, Wire, WriteId};
use quorate_sim::kit::{self, Report};

/// Keeps records in the file `records`: length, checksum and bytes of each.
struct FileStorage<D: Disk> {
    file: D::File,
    /// The records that the file had when it was opened.
    found: Vec<Bytes>,
    end: Mutex<End>,
    /// The function that makes the file durable. A test can pass one that does nothing.
    sync: Sync<D>,
}

/// The end of the file.
struct End {
    last_write: WriteId,
    offset: u64,
}

type Sync<D> = fn(&<D as Disk>::File) -> io::Result<()>;

impl<D: Disk> FileStorage<D> {
    fn open(disk: &D, sync: Sync<D>) -> io::Result<Self> {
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
        Ok(Self { file, found, end, sync })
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

/// The record type of an imaginary protocol.
#[derive(Debug, PartialEq)]
struct Vote(u64);

impl Wire for Vote {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64(self.0);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self(input.try_get_u64()?))
    }
}

/// Runs the kit. At each crash, the disk keeps another random part of the data that is not synced.
fn check(sync: Sync<quorate_sim::Disk>) -> Report {
    let disk = quorate_sim::Disk::new();
    let mut crashes = 0;
    let open = || FileStorage::open(&disk, sync).expect("the disk works");
    kit::storage::check_with_crash(open, Vote, || {
        crashes += 1;
        disk.crash(crashes);
    })
}

fn main() -> Result<(), Box<dyn Error>> {
    let report = check(File::sync_data);
    print!("{report}");
    report.expect_passed();

    println!("\nwith a sync that does nothing:");
    let report = check(|_| Ok(()));
    print!("{report}");
    let is_named = |name| report.failed().any(|failed| failed == name);
    assert!(is_named("what_was_synced_survives_a_crash"), "the kit must detect a missing sync");
    assert!(!is_named("what_was_synced_is_replayed"), "nothing is lost without a crash");
    Ok(())
}

const HEADER_BYTES: usize = 8;
