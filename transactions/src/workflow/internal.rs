//! The code that the handles for a directory and for PostgreSQL share. The names are not stable.

use bytes::Bytes;
use quorate_core::{DecodeError, Instant};
use sha2::{Digest as _, Sha256};

pub use super::functions::Registry;
use quorate_core::Wire;

use super::value::{self, Comparison};
use super::{Cause, Entry, Error, Failed, Receipt, State, Status, Value, history};
use crate::saga::flow::Signal;
use crate::saga::record::Change;
use crate::saga::{Outcome, SagaId};
use crate::wire::take_version;

/// A signal on its way to a saga.
#[derive(Clone, Debug)]
pub struct Outgoing {
    /// The store sets its time.
    pub signal: Signal,
    is_same_value: Comparison,
}

/// The history of a detached saga.
#[derive(Debug)]
pub struct StoredHistory(Vec<Change>);

impl Outgoing {
    pub fn new<T: Value>(name: &str, key: &str, value: T, max_bytes: usize) -> Result<Self, Error> {
        check_name(name).map_err(Error::Invalid)?;
        if key.len() > ID_BYTES_MAX {
            return Err(Error::Invalid("the key of a signal must have at most 1,024 bytes"));
        }

        let value = check_length(value::encode(&value)?, max_bytes)?;
        let signal = Signal { name: name.into(), key: key.into(), value, at: Instant::default() };
        Ok(Self { signal, is_same_value: value::is_same::<T> })
    }

    /// Checks that a repeat has the value of the `first` signal.
    pub fn check_repeat(&self, first: &[u8]) -> Result<Receipt, Error> {
        if !(self.is_same_value)(first, &self.signal.value) {
            return Err(Error::Mismatch);
        }
        Ok(Receipt::Repeat)
    }
}

impl StoredHistory {
    /// Reads the input of a saga, and its stored changes one after the other.
    pub fn decode(name: &str, input: Bytes, mut changes: Bytes) -> Result<Self, DecodeError> {
        let mut history = vec![Change::Started { name: name.to_owned(), hash: 0, input }];
        while !changes.is_empty() {
            take_version(&mut changes, 1)?;
            history.push(Change::decode(&mut changes)?);
        }
        Ok(Self(history))
    }

    #[must_use]
    pub fn entries(&self) -> Vec<Entry> {
        history::entries(&self.0)
    }

    /// Returns the value of the signal that `signal` repeats.
    #[must_use]
    pub fn first_value_of(&self, signal: &Signal) -> Option<Bytes> {
        signal.first_value_in(&self.0)
    }

    /// Returns whether a repeat of `signal` is refused as [`Error::NeedsKey`].
    #[must_use]
    pub fn awaits_another(&self, signal: &Signal) -> bool {
        signal.is_awaited_again_in(&self.0)
    }
}

/// Returns the number of a saga: the first 16 bytes of the SHA-256 of its name, a NUL and its id.
/// Clients often choose ids, and must not be able to reach the saga of another one.
pub fn saga_id(name: &str, id: &str) -> Result<SagaId, Error> {
    if let ("", Ok(number)) = (name, id.parse()) {
        // The status shows a saga in this way if its start is lost.
        return Ok(SagaId(number));
    }
    check_name(name).map_err(Error::Invalid)?;
    if !is_text(id, ID_BYTES_MAX) {
        return Err(Error::Invalid("an id must have 1 to 1,024 bytes, and no control character"));
    }

    let hash: [u8; 32] =
        Sha256::new().chain_update(name).chain_update([0]).chain_update(id).finalize().into();
    Ok(SagaId(u128::from_be_bytes(*hash.first_chunk().expect("a hash has 32 bytes"))))
}

/// Returns the result of a finished saga, or `None` if it is parked or abandoned.
#[must_use]
pub fn result_of<O: Value>(outcome: &Outcome) -> Option<Result<O, Error>> {
    match outcome {
        Outcome::Done(output) => Some(value::decode(output)),
        Outcome::Undone(failure) => Some(Err(Failed::decode(failure).into())),
        Outcome::Parked => None,
    }
}

/// Fails for a saga that is parked or abandoned.
pub fn check_not_parked(status: Status) -> Result<(), Error> {
    match status.state {
        State::Abandoned => Err(Error::Abandoned),
        State::Parked(cause) => {
            let error = status.last_error.unwrap_or_else(|| "it waits for an operator".to_owned());
            let what = if status.is_undoing { "undoing step" } else { "step" };
            let reason = match status.step {
                Some(step) if cause == Cause::Step => format!("{what} {step}: {error}"),
                _ => error,
            };
            Err(Error::Parked { cause, reason })
        }
        _ => Ok(()),
    }
}

pub(super) fn check_name(name: &str) -> Result<(), &'static str> {
    if !is_text(name, NAME_BYTES_MAX) {
        return Err("a name must have 1 to 256 bytes, and no control character");
    }
    Ok(())
}

pub(super) fn check_length(value: Bytes, max: usize) -> Result<Bytes, Error> {
    if value.len() > max { Err(Error::TooLarge { bytes: value.len(), max }) } else { Ok(value) }
}

fn is_text(text: &str, max_bytes: usize) -> bool {
    (1..=max_bytes).contains(&text.len()) && !text.contains(char::is_control)
}

const NAME_BYTES_MAX: usize = 256;
const ID_BYTES_MAX: usize = 1024;
