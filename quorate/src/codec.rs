//! Users' values as bytes: MessagePack with the names of the fields.
//!
//! Serde does not promise that a value reads back from a format. So a writer decodes what it has
//! encoded, compares the [`fingerprint`]s, and takes the first [`Form`] that passes.
//!
//! ```text
//! stored value = [0xc1, form] MessagePack
//! ```
//!
//! The prefix is optional, and the first release cannot read it. A value has it if its form needs
//! it, or if serde may skip a part of it unnoticed: readers then look for lost parts.

#![cfg_attr(not(test), expect(unused_imports, reason = "the callers follow"))]

mod byte;
mod check;
mod compound;
mod decode;
mod digest;
mod empty;
mod encode;
mod encoder;
mod error;
mod form;
mod loss;
mod outline;
mod output;
mod parts;
mod reader;
mod strict;
#[cfg(test)]
mod tests;

use serde::Serialize;

pub(crate) use self::decode::{decode_answer, decode_command, decode_state, try_command};
pub(crate) use self::encode::{encode_answer, encode_command, encode_state};
use self::encoder::Limits;
pub(crate) use self::error::{DecodeError, EncodeError};
pub(crate) use self::form::{Form, Prefixes};

/// Returns a hash of the calls that `value` makes to a serializer, which is equal on all platforms.
///
/// The order of maps and sequences does not count, and `Some(None)` counts as `None`. Returns
/// `None` if the value cannot be serialized, or if two fingerprints of it differ.
pub(crate) fn fingerprint<T: Serialize>(value: &T) -> Option<u64> {
    let first = encoder::hash(value, UNLIMITED, None).ok()?;
    let second = encoder::hash(value, UNLIMITED, None).ok()?;
    (first == second).then_some(first)
}

/// Encodes a value without a check.
pub(crate) fn encode<T: Serialize>(value: &T) -> Result<bytes::Bytes, rmp_serde::encode::Error> {
    let mut buffer = Vec::new();
    encode_to(value, &mut buffer)?;
    Ok(buffer.into())
}

/// Encodes a value without a check.
pub(crate) fn encode_to<T: Serialize>(
    value: &T,
    to: impl std::io::Write,
) -> Result<(), rmp_serde::encode::Error> {
    let serializer = rmp_serde::Serializer::new(to).with_struct_map();
    value.serialize(&mut serializer.with_bytes(rmp_serde::config::BytesMode::ForceIterables))
}

/// Decodes a value without a migration.
pub(crate) fn decode<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    let reading = reader::Reader::default().read(bytes)?;
    let Some(position) = reading.ignored_field() else { return Ok(reading.value) };
    Err(reader::error_at(&(), bytes, position, error::Cause::UnknownField))
}

/// The stack of the threads that call this module, except for [`encode_command`].
pub(crate) const STACK_BYTES: usize = 256 << 20;

/// For values that exist already, and only must not overflow the stack.
const UNLIMITED: Limits = Limits { max_levels: usize::MAX, max_stack_bytes: STACK_BYTES / 4 * 3 };

/// The first release cannot read so many nested collections.
const RELEASED_LEVELS: usize = 1024;
