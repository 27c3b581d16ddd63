//! Writes and reads one value.
//!
//! Serde does not promise that a value reads back from a format. So a writer decodes what it has
//! encoded, compares the fingerprints, and takes the first `Form` that passes.
//!
//! ```text
//! stored value = [0xc1, form] MessagePack
//! ```
//!
//! *Serde's buffer* is the untyped copy that serde makes for `flatten`, and for untagged and
//! internally tagged enums. Some types do not read back from it, and it hides ignored fields.
//!
//! The prefix is optional, and the first release cannot read it. A value has it if its form needs
//! it, or if serde may skip a part of it unnoticed: readers then look for lost parts.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::decode::decode_command;
use crate::encode::encode_command;
use crate::error::{DecodeError, EncodeError};
use crate::form::Prefixes;
use crate::remote::with_stack_for;

/// Returns the bytes of `value`.
///
/// # Errors
///
/// [`EncodeError`] if the value cannot be serialized, is too deep, or reads back as another one.
pub fn encode<T: Serialize + DeserializeOwned>(value: &T) -> Result<Bytes, EncodeError> {
    encode_command(value, Prefixes::Allowed)
}

/// Reads a value that [`encode`] has written, in this or another version of the program.
///
/// # Errors
///
/// [`DecodeError`] if the bytes have another type, or a field that would be lost.
pub fn decode<T: Serialize + DeserializeOwned + Send>(bytes: &[u8]) -> Result<T, DecodeError> {
    with_stack_for(bytes, || decode_command(bytes, |_| None)).map_err(DecodeError::of_any_type)
}
