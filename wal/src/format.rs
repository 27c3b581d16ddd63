//! The format of the files, version 1. The documentation of `Wal` lists the files.
//!
//! Sequences begin with 1, have no gaps, and are never reused. Integers are little-endian. All
//! parts start at a multiple of 8, and padding is zero. Checksums are CRC-32/ISO-HDLC with a start
//! value, which is usually the salt of the segment. Bytes of another segment, or of a former use of
//! the same file, therefore have wrong checksums.
//!
//! `docs/FORMAT.md` is the specification, and `tests/conformance.rs` checks it with golden bytes.

pub(crate) mod content;
pub(crate) mod frame;
pub(crate) mod header;
pub(crate) mod mark;
pub(crate) mod name;
pub(crate) mod runs;
pub(crate) mod seal;
pub(crate) mod snapshot;

use quorate_core::SplitMix64;

use crate::error::Unsupported;

/// Checks the version, the checksum and the codec, which follow the magic number of each header.
pub(crate) fn check_known(header: &[u8]) -> Result<(), Unsupported> {
    match (u16_at(header, 8), header[10], header[11]) {
        (VERSION, CHECKSUM, CODEC) => Ok(()),
        (VERSION, CHECKSUM, codec) => Err(Unsupported::Codec(codec)),
        (VERSION, checksum, _) => Err(Unsupported::Checksum(checksum)),
        (version, ..) => Err(Unsupported::Version(version)),
    }
}

/// Returns the CRC-32 of `bytes`, continued from `start`.
pub(crate) fn crc(start: u32, bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(start);
    hasher.update(bytes);
    hasher.finalize()
}

/// Returns the start value for the checksums of a segment or a snapshot.
pub(crate) fn salt(log_id: u64, sequence: u64) -> u32 {
    let low = SplitMix64::new(log_id ^ sequence).next_u64() & u64::from(u32::MAX);
    u32::try_from(low).expect("the lower half of 64 bits fits 32") | 1
}

/// Rounds up to a multiple of 8.
pub(crate) const fn padded(bytes: usize) -> usize {
    (bytes + 7) & !7
}

pub(crate) fn u16_at(bytes: &[u8], at: usize) -> u16 {
    u16::from_le_bytes(array_at(bytes, at))
}

pub(crate) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(array_at(bytes, at))
}

pub(crate) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(array_at(bytes, at))
}

fn array_at<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    bytes[at..at + N].try_into().expect("the slice is as long as the array")
}

/// Converts a length or an offset of data in memory.
pub(crate) fn to_usize(number: impl Into<u64>) -> usize {
    usize::try_from(number.into()).expect("lengths in memory fit `usize`")
}

pub(crate) const VERSION: u16 = 1;

/// CRC-32/ISO-HDLC.
pub(crate) const CHECKSUM: u8 = 0;

/// Payloads are not encoded.
pub(crate) const CODEC: u8 = 0;
