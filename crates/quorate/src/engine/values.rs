//! Users' values in the stored form of a node. For `coordination` and `quorate-testing`.
//! Each error names a field, and quotes no value.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::codec;
use crate::engine::state::machine::StateMachine;
use crate::engine::state::machine::erased::downcast;
use crate::engine::state::replicated::Replicated;

/// Encodes `value` as a command is encoded, and checks that it round-trips.
pub fn encode_value<T: Serialize + DeserializeOwned>(value: &T) -> Result<Bytes, String> {
    codec::encode(value).map_err(|error| error.to_string())
}

/// Decodes bytes from any source. Fails at an unknown field that is not empty.
pub fn decode_value<T: Serialize + DeserializeOwned + Send>(bytes: &[u8]) -> Result<T, String> {
    codec::with_stack_for(bytes, || codec::decode_command(bytes, |_| None))
        .map_err(|error| error.finding_without_variant())
}

/// Encodes a snapshot of `state`, and checks that it round-trips.
pub fn encode_snapshot<S: StateMachine>(state: S) -> Result<Bytes, String> {
    Replicated::in_memory(state).encode_in_any_form::<S>().map_err(|error| error.to_string())
}

/// Decodes the state in a snapshot.
pub fn decode_snapshot<S: StateMachine>(bytes: Bytes) -> Result<S, String> {
    Replicated::decode::<S>(bytes)
        .map(|replicated| downcast(replicated.state.into_value()))
        .map_err(|error| error.to_string())
}
