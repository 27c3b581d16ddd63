//! The fields that the binary formats of this crate consist of, and how payloads are printed.
//!
//! ```text
//! u16, u32, u64, usize, NodeId, Instant    a varint
//! u128, SagaId                             16 bytes, little-endian
//! Timestamp                                8 bytes, big-endian
//! bool                                     u8 0 or 1
//! Option                                   u8 0, or u8 1 and the value
//! Bytes, String                            the length as a varint, and the bytes
//! Vec                                      the count as a varint, and the items
//! ```
//!
//! Each message and each record begins with its version as one byte. The documentation of its type
//! has the rest of the layout.

use std::fmt;

use bytes::{Buf as _, Bytes};
use quorate_core::{DecodeError, Wire as _};

/// Reads the first byte of a format that has the versions 1 to `newest`.
pub(crate) fn take_version(input: &mut Bytes, newest: u8) -> Result<u8, DecodeError> {
    let found = input.try_get_u8()?;
    if found == 0 || found > newest {
        return Err(DecodeError::UnknownKind { field: "version", found });
    }
    Ok(found)
}

/// Reads bytes into a buffer of their own. A payload may live long, and a slice would keep the
/// whole buffer of the log or the transport alive.
pub(crate) fn take_copy(input: &mut Bytes) -> Result<Bytes, DecodeError> {
    Ok(Bytes::copy_from_slice(&Bytes::decode(input)?))
}

pub(crate) fn take_optional_copy(input: &mut Bytes) -> Result<Option<Bytes>, DecodeError> {
    bool::decode(input)?.then(|| take_copy(input)).transpose()
}

/// A stored list is bounded only by the size of its record.
pub(crate) const UNLIMITED: usize = usize::MAX;

/// Prints a payload in quotes. Bytes that are not printable ASCII are escaped.
pub(crate) struct Quoted<'a>(pub(crate) &'a [u8]);

impl fmt::Display for Quoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"", self.0.escape_ascii())
    }
}
