//! The forms and migrations that only the crate `quorate` needs. No part of the interface.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub use crate::decode::{
    Request, decode_answer, decode_command, decode_request, decode_state, try_command,
};
pub use crate::encode::{encode_answer, encode_command};
pub use crate::error::{DecodeError, EncodeError};
pub use crate::form::{Form, Prefixes};
pub use crate::limits::STACK_BYTES;
use crate::limits::UNLIMITED;
pub use crate::remote::{decode_reply, with_stack_for};
pub use crate::spool::Spool;
pub use crate::state::{decode_spooled_state, encode_state};
use crate::{encoder, form};

/// Returns a hash of the calls that `value` makes to a serializer, which is equal on all platforms.
///
/// The order of maps and sequences does not count, and `Some(None)` counts as `None`. Returns
/// `None` if the value cannot be serialized, or if two fingerprints of it differ.
pub fn fingerprint<T: Serialize>(value: &T) -> Option<u64> {
    let first = encoder::hash(value, UNLIMITED, None).ok()?;
    let second = encoder::hash(value, UNLIMITED, None).ok()?;
    (first == second).then_some(first)
}

/// Returns a hash of `bytes` that is equal on all platforms.
#[must_use]
pub fn hash_bytes(bytes: &[u8]) -> u64 {
    crate::digest::hash_bytes(bytes)
}

/// Encodes a command for a cluster. Until all members are known to read prefixes, the command gets
/// one only if it does not read back otherwise.
pub fn encode_for_members<T: Serialize + DeserializeOwned>(
    command: &T,
    are_all_upgraded: bool,
) -> Result<Bytes, EncodeError> {
    if !are_all_upgraded && let Ok(encoded) = encode_command(command, Prefixes::Forbidden) {
        return Ok(encoded);
    }
    encode_command(command, Prefixes::Allowed)
}

/// Returns a command as this program would write it, unless that is `bytes` again or a migration
/// reads them.
#[must_use]
pub fn echo<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Option<Bytes> {
    let command: T = decode_command(bytes, |_| None).ok()?;
    encode_command(&command, Prefixes::Allowed).ok().filter(|echo| echo != bytes)
}

/// Returns whether another program has taken `command` for another value of this program.
///
/// MessagePack has no `Some`. A reader therefore ignores an unknown field with `Some(0)` as empty,
/// and only the writer can tell this from `None`.
#[must_use]
pub fn differs_from_echo<T: Serialize + DeserializeOwned>(command: &[u8], echo: &[u8]) -> bool {
    let read = |bytes: &[u8]| fingerprint(&decode_command::<T>(bytes, |_| None).ok()?);
    // An echo with fields that only the other program knows cannot be compared.
    let Some(echoed) = read(echo) else { return false };
    let Some(written) = read(command) else { return false };
    written != echoed
}

#[must_use]
pub fn has_prefix(bytes: &[u8]) -> bool {
    bytes.first() == Some(&form::NEVER_USED)
}
