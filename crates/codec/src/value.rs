//! The public functions, which encode and decode a single value.
//!
//! Serde does not guarantee that a value round-trips through a format. The writer therefore decodes
//! its own output and compares *fingerprints*, which are hashes of the calls that a value makes to
//! a serializer. It tries several mappings to MessagePack, called *forms*, until one passes.
//!
//! *Serde's buffer* is the untyped copy of the input that serde makes for `flatten`, and for
//! untagged and internally tagged enums. Some types cannot be decoded from it in every form, and it
//! hides which fields were skipped.
//!
//! *Headers* in front of the MessagePack say what it cannot express (`headers.rs`). One of them,
//! the *prefix*, names the form. It is written if the form requires it, or if serde could skip data
//! unnoticed. Readers check prefixed data for loss.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::decode::decode_command;
use crate::encode::encode_command;
use crate::error::{DecodeError, EncodeError};
use crate::remote::with_stack_for;

/// Encodes `value` as MessagePack, and checks that it round-trips.
///
/// # Invariants
///
/// The returned bytes decode to a value that serializes like `value`, apart from the order within
/// collections. The [crate documentation](crate#what-it-does-not-do) lists the exceptions.
///
/// # Errors
///
/// [`EncodeError`] if the value cannot be serialized, is nested too deeply, or does not round-trip.
pub fn encode<T: Serialize + DeserializeOwned>(value: &T) -> Result<Bytes, EncodeError> {
    encode_command(value)
}

/// Decodes a value that [`encode`] wrote, in this or another version of your application.
///
/// # Invariants
///
/// Decoding drops a field that `T` does not have only if that field is empty. A `Some` is
/// never empty.
///
/// # Errors
///
/// [`DecodeError`] if the bytes are of a different type, or have a field that would be lost.
pub fn decode<T: Serialize + DeserializeOwned + Send>(bytes: &[u8]) -> Result<T, DecodeError> {
    with_stack_for(bytes, || decode_command(bytes, |_| None)).map_err(DecodeError::of_any_type)
}
