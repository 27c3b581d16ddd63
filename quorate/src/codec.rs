//! Users' values as bytes: MessagePack with the names of the fields.
//!
//! Serde does not promise that a value reads back from a format. So a writer decodes what it has
//! encoded, compares the [`fingerprint`]s, and takes the first [`Form`] that passes.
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
mod remote;
mod strict;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) use self::decode::{decode_answer, decode_command, decode_state, try_command};
pub(crate) use self::encode::{encode_answer, encode_command, encode_state};
use self::encoder::Limits;
pub(crate) use self::error::{DecodeError, EncodeError};
pub(crate) use self::form::{Form, Prefixes};
pub(crate) use self::remote::{decode_reply, with_stack_for};

/// Returns a hash of the calls that `value` makes to a serializer, which is equal on all platforms.
///
/// The order of maps and sequences does not count, and `Some(None)` counts as `None`. Returns
/// `None` if the value cannot be serialized, or if two fingerprints of it differ.
pub(crate) fn fingerprint<T: Serialize>(value: &T) -> Option<u64> {
    let first = encoder::hash(value, UNLIMITED, None).ok()?;
    let second = encoder::hash(value, UNLIMITED, None).ok()?;
    (first == second).then_some(first)
}

/// Encodes a command for a cluster. Until all members are known to read prefixes, the command gets
/// one only if it does not read back otherwise.
pub(crate) fn encode_for_members<T: Serialize + DeserializeOwned>(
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
pub(crate) fn echo<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Option<Bytes> {
    let command: T = decode_command(bytes, |_| None).ok()?;
    encode_command(&command, Prefixes::Allowed).ok().filter(|echo| echo != bytes)
}

/// Returns whether another program has taken `command` for another value of this program.
///
/// MessagePack has no `Some`. A reader therefore ignores an unknown field with `Some(0)` as empty,
/// and only the writer can tell this from `None`.
pub(crate) fn differs_from_echo<T: Serialize + DeserializeOwned>(
    command: &[u8],
    echo: &[u8],
) -> bool {
    let read = |bytes: &[u8]| fingerprint(&decode_command::<T>(bytes, |_| None).ok()?);
    // An echo with fields that only the other program knows cannot be compared.
    let Some(echoed) = read(echo) else { return false };
    let Some(written) = read(command) else { return false };
    written != echoed
}

pub(crate) fn has_prefix(bytes: &[u8]) -> bool {
    bytes.first() == Some(&form::NEVER_USED)
}

/// The stack of the threads that call this module, except for [`encode_command`].
pub(crate) const STACK_BYTES: usize = 256 << 20;

/// For values that exist already, and only must not overflow the stack.
const UNLIMITED: Limits = Limits { max_levels: usize::MAX, max_stack_bytes: STACK_BYTES / 4 * 3 };

/// The first release cannot read so many nested collections.
const RELEASED_LEVELS: usize = 1024;
