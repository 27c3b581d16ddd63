//! Internal API for the other Quorate crates. It is not covered by semantic versioning.
//!
//! Most of it supports rolling upgrades of the user's program. A reader can reply with an *echo*,
//! the value decoded and encoded again, from which the writer learns whether the reader understood
//! the value in full.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub use crate::decode::{
    Request, decode_answer, decode_command, decode_request, decode_state, try_command,
};
pub use crate::encode::encode_answer;
use crate::encoder;
pub use crate::error::{DecodeError, EncodeError};
pub use crate::form::Form;
pub use crate::headers::{has_somes, without_lists};
pub use crate::limits::STACK_BYTES;
use crate::limits::UNLIMITED;
pub use crate::remote::{decode_reply, with_stack_for};
pub use crate::spool::Spool;
pub use crate::state::{decode_spooled_state, encode_state};
pub use crate::value::encode;

/// Returns a hash of the calls that `value` makes to a serializer, which is equal on all platforms.
///
/// The hash ignores the order of maps and sequences. Returns `None` if the value cannot be
/// serialized, or if its serialization is nondeterministic.
pub fn fingerprint<T: Serialize>(value: &T) -> Option<u64> {
    if_stable(|| encoder::hash(value, UNLIMITED, None))
}

/// Like [`fingerprint`], but the order of lists such as a `Vec` counts. Replicas compare this hash.
pub fn state_fingerprint<T: Serialize>(state: &T) -> Option<u64> {
    if_stable(|| encoder::hash_in_order(state))
}

/// Like [`state_fingerprint`], for the command of an idempotency key. The hash is stored, so it
/// stays the same if a type is renamed, or if a struct gains a field that is empty.
pub fn command_fingerprint<T: Serialize>(command: &T) -> Option<u64> {
    if_stable(|| encoder::hash_across_versions(command))
}

/// Returns a hash of `bytes` that is equal on all platforms.
#[must_use]
pub fn hash_bytes(bytes: &[u8]) -> u64 {
    crate::digest::hash_bytes(bytes)
}

/// Decodes a command and encodes it again. Returns `None` if the result equals `bytes`, or if the
/// command cannot be decoded without a migration.
#[must_use]
pub fn echo<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Option<Bytes> {
    let command: T = decode_command(bytes, |_| None).ok()?;
    encode(&command).ok().filter(|echo| echo != bytes)
}

/// Returns whether a peer's `echo` shows that the peer decoded `command` as a different value.
///
/// A reader ignores an unknown field that is zero, but only the writer knows whether zero is the
/// default of that field.
#[must_use]
pub fn differs_from_echo<T: Serialize + DeserializeOwned>(command: &[u8], echo: &[u8]) -> bool {
    let read = |bytes: &[u8]| fingerprint(&decode_command::<T>(bytes, |_| None).ok()?);

    // An echo with fields that only the peer's version knows cannot be compared.
    let Some(echoed) = read(echo) else { return false };
    let Some(written) = read(command) else { return false };
    written != echoed
}

/// Like [`differs_from_echo`], but safe to call on a small stack.
#[must_use]
pub fn is_changed_in_echo<T: Serialize + DeserializeOwned>(value: &[u8], echo: &[u8]) -> bool {
    let compare = || with_stack_for(echo, || Ok(differs_from_echo::<T>(value, echo)));
    with_stack_for(value, compare).unwrap_or(false)
}

/// Like [`try_command`], for handles such as `Register`, which have no migrations.
pub fn try_value<T: Serialize + DeserializeOwned>(
    bytes: &[u8],
) -> Result<Option<Bytes>, DecodeError> {
    try_command::<T>(bytes, |_| None).map_err(DecodeError::of_any_type)
}

/// Returns whether `answer` is what release 0.1.1 has stored for an answer that did not round-trip.
#[must_use]
pub fn is_placeholder(answer: &[u8]) -> bool {
    answer.iter().all(|byte| *byte == 0xc1)
}

/// Returns the result of `hash`, if a second call has the same.
fn if_stable(hash: impl Fn() -> Result<u64, EncodeError>) -> Option<u64> {
    let first = hash().ok()?;
    (hash().ok()? == first).then_some(first)
}
