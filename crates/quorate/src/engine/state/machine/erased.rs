//! The user's machine, state and answers, without their types.
//!
//! Generic code is compiled again for each state type, in the user's crate. A node therefore uses
//! the trait objects of this module. Only their implementations are compiled for each state type.

use std::any::Any;
use std::marker::PhantomData;
use std::time::SystemTime;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Machine;
use crate::codec::{self, DecodeError};
use crate::engine::config::NodeConfig;
use crate::engine::error::StopError;
use crate::engine::state::program::program;

/// The functions of a [`Machine`] that need no state. Commands are in their stored form.
///
/// The *echo* of a command is that command, decoded and encoded again by some program.
pub(crate) trait AnyMachine: Sync {
    /// Returns the hash that distinguishes this binary from other builds.
    fn program(&self, config: &NodeConfig) -> u64;

    /// Returns whether a stamp of the replicated clock must precede the first command.
    fn needs_start_time(&self) -> bool;

    /// Checks that this binary reads `command` without a loss. Returns its echo if the binary
    /// ignores a field that looks empty, because only the writer knows whether that is a loss.
    fn try_command(&self, command: &[u8]) -> Result<Option<Bytes>, DecodeError>;

    /// Returns the echo of `command` by this binary, if its bytes differ.
    fn echo(&self, command: &[u8]) -> Option<Bytes>;

    /// Returns whether `command` and its `echo` by another binary decode to different values.
    fn differs_from_echo(&self, command: &[u8], echo: &[u8]) -> bool;

    /// Returns `None` if this binary cannot read the stored answer.
    fn decode_answer(&self, bytes: &[u8]) -> Option<Box<dyn AnyAnswer>>;
}

/// The state of a [`Machine`].
pub(crate) trait AnyState: Send {
    fn machine(&self) -> &'static dyn AnyMachine;

    fn apply(&mut self, command: &[u8]) -> Result<Box<dyn AnyAnswer>, DecodeError>;

    /// Applies an entry of a program that did not use this crate. Returns `None` if no migration
    /// reads it.
    fn apply_foreign(&mut self, entry: &[u8]) -> Option<Box<dyn AnyAnswer>>;

    fn note_time(&mut self, time: SystemTime);

    fn note_restore(&mut self, time: SystemTime);

    /// Fails if no result that was computed from this state may be used.
    fn check_store(&self) -> Result<(), StopError>;

    fn value(&self) -> &dyn Any;

    fn value_mut(&mut self) -> &mut dyn Any;

    fn into_value(self: Box<Self>) -> Box<dyn Any>;
}

/// The answer of a [`Machine`] to a command.
pub(crate) trait AnyAnswer: Any + Send {
    /// Returns the bytes for the deduplication table, or `None` if encoding fails.
    fn encode(&self) -> Option<Bytes>;

    fn duplicate(&self) -> Box<dyn AnyAnswer>;
}

/// The result of a user's closure.
pub(crate) type AnyValue = Box<dyn Any + Send>;

pub(crate) fn machine<S: Machine>() -> &'static dyn AnyMachine {
    &TypedMachine::<S>(PhantomData)
}

pub(crate) fn state<S: Machine>(state: S::State) -> Box<dyn AnyState> {
    Box::new(TypedState::<S>(state))
}

pub(crate) fn value(value: impl Any + Send) -> AnyValue {
    Box::new(value)
}

/// Gives an erased value its type back. Panics unless that type is `T`.
pub(crate) fn downcast<T: 'static>(value: Box<dyn Any>) -> T {
    *value.downcast().expect(SAME_TYPE)
}

impl dyn AnyState + '_ {
    /// Returns the state. Panics unless `T` is the `State` of its machine.
    pub(crate) fn get<T: 'static>(&self) -> &T {
        self.value().downcast_ref().expect(SAME_TYPE)
    }

    pub(crate) fn get_mut<T: 'static>(&mut self) -> &mut T {
        self.value_mut().downcast_mut().expect(SAME_TYPE)
    }
}

struct TypedMachine<S>(PhantomData<fn() -> S>);

impl<S: Machine> AnyMachine for TypedMachine<S> {
    fn program(&self, config: &NodeConfig) -> u64 {
        program::<S>(config)
    }

    fn needs_start_time(&self) -> bool {
        S::WANTS_START_TIME
    }

    fn try_command(&self, command: &[u8]) -> Result<Option<Bytes>, DecodeError> {
        codec::try_command(command, S::migrated)
    }

    fn echo(&self, command: &[u8]) -> Option<Bytes> {
        codec::echo::<S::Command>(command)
    }

    fn differs_from_echo(&self, command: &[u8], echo: &[u8]) -> bool {
        codec::differs_from_echo::<S::Command>(command, echo)
    }

    fn decode_answer(&self, bytes: &[u8]) -> Option<Box<dyn AnyAnswer>> {
        Some(Box::new(codec::decode_answer::<S::Answer>(bytes)?))
    }
}

struct TypedState<S: Machine>(S::State);

impl<S: Machine> AnyState for TypedState<S> {
    fn machine(&self) -> &'static dyn AnyMachine {
        machine::<S>()
    }

    fn apply(&mut self, command: &[u8]) -> Result<Box<dyn AnyAnswer>, DecodeError> {
        let command = codec::decode_command(command, S::migrated)?;
        Ok(Box::new(S::apply_to(&mut self.0, command)))
    }

    fn apply_foreign(&mut self, entry: &[u8]) -> Option<Box<dyn AnyAnswer>> {
        let command = S::migrated(entry)?;
        Some(Box::new(S::apply_to(&mut self.0, command)))
    }

    fn note_time(&mut self, time: SystemTime) {
        S::note_time(&mut self.0, time);
    }

    fn note_restore(&mut self, time: SystemTime) {
        S::note_restore(&mut self.0, time);
    }

    fn check_store(&self) -> Result<(), StopError> {
        S::check_store(&self.0)
    }

    fn value(&self) -> &dyn Any {
        &self.0
    }

    fn value_mut(&mut self) -> &mut dyn Any {
        &mut self.0
    }

    fn into_value(self: Box<Self>) -> Box<dyn Any> {
        Box::new(self.0)
    }
}

impl<A: Clone + Serialize + DeserializeOwned + Send + 'static> AnyAnswer for A {
    fn encode(&self) -> Option<Bytes> {
        codec::encode_answer(self)
    }

    fn duplicate(&self) -> Box<dyn AnyAnswer> {
        Box::new(self.clone())
    }
}

const SAME_TYPE: &str = "the value has the type from which it was erased";
