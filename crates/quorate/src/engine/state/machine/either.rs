//! The trait that states in memory and states on disk share.

use std::time::SystemTime;

use quorate_core::system::run_replicated;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::StateMachine;
use super::keyed::{self, KeyError};
use crate::engine::client::encode_request;
use crate::engine::error::StopError;
use crate::engine::state::disk::{Data, DiskMachine, OnDisk};
use crate::engine::state::pulse::run_command;

/// Any [`StateMachine`], or [`OnDisk`] of any [`DiskMachine`]. No other type can implement it.
///
/// # Examples
///
/// ```
/// use quorate::{Machine, Node};
///
/// fn has_leader<S: Machine>(node: &Node<S>) -> bool {
///     node.summary().leader.is_some()
/// }
/// ```
#[expect(private_bounds, reason = "the trait is sealed")]
pub trait Machine: Sealed + Send + Sized + 'static {
    /// A change of the state.
    type Command: Serialize + DeserializeOwned + Send + 'static;
    /// The result of a command.
    type Answer: Clone + Serialize + DeserializeOwned + Send + 'static;
    /// The value that readers see: the `StateMachine` itself, or [`Data`].
    type State: Send + 'static;

    // These names differ from those of `StateMachine`, so that no call becomes ambiguous.
    #[doc(hidden)]
    fn apply_to(state: &mut Self::State, command: Self::Command) -> Self::Answer;

    #[doc(hidden)]
    fn note_restore(state: &mut Self::State, time: SystemTime);

    #[doc(hidden)]
    const WANTS_START_TIME: bool = false;

    #[doc(hidden)]
    fn note_time(_: &mut Self::State, _: SystemTime) {}

    #[doc(hidden)]
    fn fill_ids(_: &mut Self::Command, _: impl FnMut() -> u64) {}

    #[doc(hidden)]
    fn migrated(bytes: &[u8]) -> Option<Self::Command>;

    /// Fails if no result that was computed from `state` may be used.
    #[doc(hidden)]
    fn check_store(state: &Self::State) -> Result<(), StopError>;

    /// Applies a command to the state of one key of `quorate-shards`, which is all of `data`.
    #[doc(hidden)]
    fn apply_to_key(data: &mut Data, command: Self::Command) -> Result<Self::Answer, KeyError>;

    /// Calls `after_restore` for the state of one key.
    #[doc(hidden)]
    fn note_restore_of_key(data: &mut Data, time: SystemTime) -> Result<(), KeyError>;

    #[doc(hidden)]
    fn read_key<T>(data: &Data, read: impl FnOnce(&Self::State) -> T) -> Result<T, KeyError>;

    /// Returns a hash of one stored value of a key, which is 0 if it equals an absent one. Returns
    /// `None` if the value cannot be compared.
    #[doc(hidden)]
    fn fingerprint_of_value(value: &[u8]) -> Option<u64>;
}

trait Sealed {}

impl<S: StateMachine> Sealed for S {}

impl<S: StateMachine> Machine for S {
    type Command = <S as StateMachine>::Command;
    type Answer = <S as StateMachine>::Answer;
    type State = S;

    const WANTS_START_TIME: bool = S::NEEDS_START_TIME;

    fn apply_to(state: &mut S, command: Self::Command) -> Self::Answer {
        run_command(|| state.apply(command))
    }

    fn note_time(state: &mut S, time: SystemTime) {
        run_command(|| state.after_time_change(time));
    }

    fn note_restore(state: &mut S, time: SystemTime) {
        run_replicated(|| state.after_restore(time));
    }

    fn migrated(bytes: &[u8]) -> Option<Self::Command> {
        S::migrate_command(bytes)
    }

    fn fill_ids(command: &mut Self::Command, random: impl FnMut() -> u64) {
        S::draw_random_ids(command, random);
    }

    fn check_store(_: &S) -> Result<(), StopError> {
        Ok(())
    }

    fn apply_to_key(data: &mut Data, command: Self::Command) -> Result<Self::Answer, KeyError> {
        let mut state = keyed::load::<S>(data)?;
        let answer = run_command(|| state.apply(command));
        keyed::save(&state, data)?;
        Ok(answer)
    }

    fn note_restore_of_key(data: &mut Data, time: SystemTime) -> Result<(), KeyError> {
        let mut state = keyed::load::<S>(data)?;
        let before = encode_request(&state);
        Self::note_restore(&mut state, time);

        // An unchanged state keeps its bytes, which a former version of the program can read.
        if encode_request(&state) == before { Ok(()) } else { keyed::save(&state, data) }
    }

    fn read_key<T>(data: &Data, read: impl FnOnce(&S) -> T) -> Result<T, KeyError> {
        Ok(read(&keyed::load(data)?))
    }

    fn fingerprint_of_value(value: &[u8]) -> Option<u64> {
        keyed::fingerprint::<S>(value)
    }
}

impl<M: DiskMachine> Sealed for OnDisk<M> {}

impl<M: DiskMachine> Machine for OnDisk<M> {
    type Command = M::Command;
    type Answer = M::Answer;
    type State = Data;

    fn apply_to(data: &mut Data, command: M::Command) -> M::Answer {
        data.lend(|data| run_command(|| M::apply(data, command)))
    }

    fn note_restore(data: &mut Data, time: SystemTime) {
        data.lend(|data| run_replicated(|| M::after_restore(data, time)));
    }

    fn migrated(bytes: &[u8]) -> Option<M::Command> {
        M::migrate_command(bytes)
    }

    fn check_store(data: &Data) -> Result<(), StopError> {
        Ok(data.check()?)
    }

    fn apply_to_key(data: &mut Data, command: M::Command) -> Result<M::Answer, KeyError> {
        Ok(Self::apply_to(data, command))
    }

    fn note_restore_of_key(data: &mut Data, time: SystemTime) -> Result<(), KeyError> {
        Self::note_restore(data, time);
        Ok(())
    }

    fn read_key<T>(data: &Data, read: impl FnOnce(&Data) -> T) -> Result<T, KeyError> {
        Ok(read(data))
    }

    fn fingerprint_of_value(value: &[u8]) -> Option<u64> {
        Some(crate::codec::hash_bytes(value) | 1)
    }
}
