//! The values of the user in a history.

use bytes::Bytes;
use quorate_codec::node::fingerprint;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Error;

/// A type that a history can hold. Each owned type with `Serialize` and `Deserialize` is one.
///
/// Values are stored as MessagePack, with the names of their fields. While sagas are open, a type
/// may gain fields that have a default, but must keep the others.
pub trait Value: Serialize + DeserializeOwned + Send + 'static {}

impl<T: Serialize + DeserializeOwned + Send + 'static> Value for T {}

/// Compares two encoded values.
pub(super) type Comparison = fn(&[u8], &[u8]) -> bool;

pub(super) fn encode<T: Value>(value: &T) -> Result<Bytes, Error> {
    quorate_codec::encode(value).map_err(|error| Error::Type { reason: error.to_string() })
}

pub(super) fn decode<T: Value>(bytes: &[u8]) -> Result<T, Error> {
    // A step that an operator has forwarded has no output.
    let bytes = if bytes.is_empty() { NIL } else { bytes };
    quorate_codec::decode(bytes).map_err(|error| Error::Type {
        reason: format!("expected {}: {error}", std::any::type_name::<T>()),
    })
}

/// Returns whether two encodings have the same value. They may differ in the order of a hash map,
/// or in a field that the type has gained.
pub(super) fn is_same<T: Value>(first: &[u8], second: &[u8]) -> bool {
    if first == second {
        return true;
    }
    let (Ok(one), Ok(other)) = (decode::<T>(first), decode::<T>(second)) else { return false };
    let Ok(encoded) = encode(&one) else { return false };
    if encode(&other).is_ok_and(|other| other == encoded) {
        return true;
    }

    // A fingerprint ignores all order, so it counts only for a type whose order is random.
    let changes_order =
        || decode::<T>(first).and_then(|again| encode(&again)).is_ok_and(|again| again != encoded);
    fingerprint(&one).is_some_and(|hash| Some(hash) == fingerprint(&other))
        && (0..ORDER_TRIES).any(|_| changes_order())
}

/// The encoding of `()`.
const NIL: &[u8] = &[0xc0];

/// A hash map with two entries keeps its order in about half of the tries.
const ORDER_TRIES: usize = 64;
