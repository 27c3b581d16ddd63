//! The file of `etcdctl snapshot save`.
//!
//! ```text
//! a backup of `quorate` | zeros | u64 size of the backup, big-endian | SHA-256 of all before
//! ```
//!
//! `etcdctl` checks that the part before the digest is a multiple of 512 bytes. A restore relies on
//! the checksums of the backup.

use std::io::{self, Read, Seek, SeekFrom};

/// Returns the bytes between a backup of `backup_bytes` and the digest.
pub(crate) fn padding(backup_bytes: u64) -> Vec<u8> {
    let used = (backup_bytes % 512) as usize + 8;
    let mut padding = vec![0; used.next_multiple_of(512) - used];
    padding.extend(backup_bytes.to_be_bytes());
    padding
}

/// Returns the backup in `file`.
pub(crate) fn open(mut file: impl Read + Seek) -> io::Result<impl Read> {
    let invalid = || {
        io::Error::other(
            "it is cut, or is no snapshot of mini-etcd: `etcdctl make-mirror` copies the keys of \
             an etcd, but their revisions start over, and leased keys never expire",
        )
    };
    let file_bytes = file.seek(SeekFrom::End(0))?;
    let size_offset = file_bytes.checked_sub(8 + DIGEST_BYTES).ok_or_else(invalid)?;
    let mut size = [0; 8];
    file.seek(SeekFrom::Start(size_offset))?;
    file.read_exact(&mut size)?;
    let backup_bytes = u64::from_be_bytes(size);
    let rest_bytes = padding(backup_bytes).len() as u64 + DIGEST_BYTES;
    if backup_bytes.checked_add(rest_bytes) != Some(file_bytes) {
        return Err(invalid());
    }
    file.rewind()?;
    Ok(file.take(backup_bytes))
}

const DIGEST_BYTES: u64 = 32;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_the_file_keeps_its_bytes() {
        let stored = [&[0; 498][..], &[0, 0, 0, 0, 0, 0, 0, 6]].concat();
        assert_eq!(padding(6), stored);
        let file = [&b"backup"[..], &stored, &[0xaa; 32]].concat();
        assert_eq!(io::read_to_string(open(io::Cursor::new(file)).unwrap()).unwrap(), "backup");
    }
}
