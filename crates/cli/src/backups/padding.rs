//! Finds the backup in a file that `etcdctl snapshot save` has taken from mini-etcd.
//!
//! ```text
//! backup | zeros | u64 size of the backup, big-endian | SHA-256 of all before
//! ```
//!
//! `etcdctl` insists on whole blocks before the digest. The backup has checksums of its own.

use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::Path;

/// Returns the size of the backup in `path`, or `None` if the file does not have this form.
pub(super) fn unpadded_bytes(path: &Path) -> Option<u64> {
    // Opening a named pipe would take bytes from the real reader.
    let file_bytes = path.metadata().ok().filter(|found| found.is_file())?.len();
    let padded_bytes = file_bytes.checked_sub(DIGEST_BYTES)?;

    let mut size = [0; size_of::<u64>()];
    let mut file = File::open(path).ok()?;
    file.seek(SeekFrom::Start(padded_bytes.checked_sub(SIZE_BYTES)?)).ok()?;
    file.read_exact(&mut size).ok()?;

    let backup_bytes = u64::from_be_bytes(size);
    let expected = backup_bytes.checked_add(SIZE_BYTES)?.checked_next_multiple_of(BLOCK_BYTES)?;
    (expected == padded_bytes).then_some(backup_bytes)
}

const BLOCK_BYTES: u64 = 512;
const SIZE_BYTES: u64 = 8;
const DIGEST_BYTES: u64 = 32;
