//! A `StateMachine` as the state of one key: a single value, or nothing for the default.

use quorate_core::system::run_replicated;

use super::StateMachine;
use crate::codec;
use crate::engine::client::{ClientError, encode_request};
use crate::engine::state::disk::Data;

/// Why the state of a key was not used. It is unchanged.
#[doc(hidden)]
#[derive(Debug)]
#[expect(clippy::exhaustive_enums, reason = "no part of the API")]
pub enum KeyError {
    /// This binary cannot read the stored state. Another one may.
    Unreadable(String),
    /// The new state cannot be stored, on any node.
    Refused(ClientError),
}

pub(super) fn load<S: StateMachine>(data: &Data) -> Result<S, KeyError> {
    let Some(value) = data.get([]) else { return Ok(run_replicated(S::default)) };
    codec::decode_command(&value, S::migrate_state)
        .map_err(|error| KeyError::Unreadable(error.to_string()))
}

pub(super) fn save<S: StateMachine>(state: &S, data: &mut Data) -> Result<(), KeyError> {
    let mut value = encode_request(state).map_err(|error| {
        KeyError::Refused(match error {
            ClientError::Unreadable { reason } => ClientError::Refused {
                reason: format!("the state of the key would not round-trip: {reason}"),
            },
            other => other,
        })
    })?;

    // Other replicas may have applied this entry with release 0.1, which dropped the `Some`s unless
    // the state had such values already. This replica must get the same state.
    let had_list = || data.get([]).is_some_and(|former| codec::has_somes(&former));
    if codec::has_somes(&value) && !data.keeps_somes && !had_list() {
        value = value.slice_ref(codec::without_lists(&value));
    }

    if encode_request(&S::default()).is_ok_and(|default| default == value) {
        data.delete([]);
    } else {
        data.put([], value);
    }
    Ok(())
}

/// The stored bytes depend on the program that wrote them, and on the order of hash maps.
pub(super) fn fingerprint<S: StateMachine>(value: &[u8]) -> Option<u64> {
    let state: S = codec::decode_command(value, S::migrate_state).ok()?;
    Some(codec::state_fingerprint(&state)? ^ codec::state_fingerprint(&run_replicated(S::default))?)
}
