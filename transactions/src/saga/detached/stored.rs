//! The stored form of a detached saga.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Instant, Wire, varint};
use thiserror::Error;

use super::{Attempts, Rules, Saga, Turns};
use crate::fingerprint::fingerprint;
use crate::saga::flow::{Cause, Halt};
use crate::saga::instance::Instance;
use crate::saga::record::Change;
use crate::saga::{Resolution, SagaId};
use crate::wire::take_version;

/// All that a driver stores of an open saga. A new saga has no changes and empty attempts.
///
/// # Format
///
/// ```text
/// change     1, a change as in `Record`
/// attempts   1, and for each active or parked step in ascending order:
///               step, attempts, unanswered attempts, halted (0 or 1), pause in ms, last error
///            2, taken signals, cause of parking?, parked as a whole (0 or 1), the next turn like
///               a step without its index, and the steps as above
/// ```
///
/// If a step has timed out, the attempts end with the number of timeouts of each step.
///
/// Only functions have version 2, and the changes that `Record` has in version 3. Their pauses
/// count from 1970, and those of a graph from the time at which it is restored.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Stored {
    /// The id of the saga.
    pub id: SagaId,
    /// The hash of its definition.
    pub definition: u128,
    /// Its input.
    pub input: Bytes,
    /// The items of [`Saga::changes_from`].
    pub changes: Vec<Bytes>,
    /// The last result of [`Saga::encode_attempts`].
    pub attempts: Bytes,
}

/// The beginning of the stored attempts of a function, which is readable without its history.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Digest {
    pub taken_signals: usize,
    pub cause: Option<Cause>,
}

/// Why a stored saga cannot continue.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum RestoreError {
    /// The rules lack the definition.
    #[error("its definition is missing")]
    NoDefinition,
    /// The bytes are corrupt, or of a newer version.
    #[error(transparent)]
    Unreadable(#[from] DecodeError),
    /// The changes contradict each other or the attempts.
    #[error("its changes are incomplete or contradictory")]
    Contradictory,
}

impl Digest {
    /// Returns the default for a saga that has not run, or is corrupt.
    #[must_use]
    pub fn of(mut attempts: Bytes) -> Self {
        let digest = take_version(&mut attempts, 2).and_then(|_| Self::decode(&mut attempts));
        digest.unwrap_or_default()
    }
}

impl Wire for Digest {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.taken_signals as u64, out);
        self.cause.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            taken_signals: varint::take_as("taken_signals", input)?,
            cause: Wire::decode(input)?,
        })
    }
}

impl Saga {
    /// Continues a stored saga. No attempt is running afterwards.
    ///
    /// # Errors
    ///
    /// [`RestoreError`] if the definition is missing, or does not fit the bytes.
    pub fn decode(rules: &Arc<Rules>, stored: Stored, now: Instant) -> Result<Self, RestoreError> {
        let Stored { id, definition: hash, input, changes, attempts } = stored;
        let graph = rules.graphs.iter().find(|graph| graph.hash == hash);
        let graph = graph.ok_or(RestoreError::NoDefinition)?;
        // The number only seeds the jitter of the pauses.
        let mut instance = Instance::new(fingerprint(0, &id.0.to_le_bytes()), Arc::clone(graph));
        let is_new = changes.is_empty() && attempts.is_empty();
        let start = Change::Started { name: graph.name.clone(), hash, input };
        instance.apply(start).map_err(|_| RestoreError::Contradictory)?;
        for mut bytes in changes {
            take_version(&mut bytes, VERSION)?;
            let change = Change::decode(&mut bytes)?;
            // Only the log of an executor has these two changes in an open saga.
            let is_foreign =
                matches!(change, Change::Corrupt | Change::Resumed(Resolution::Abandon));
            if is_foreign || !bytes.is_empty() {
                return Err(RestoreError::Contradictory);
            }
            instance.apply(change).map_err(|_| RestoreError::Contradictory)?;
        }
        let mut saga = Self {
            rules: Arc::clone(rules),
            id,
            salt: None,
            instance,
            attempts: BTreeMap::new(),
            turns: Turns::default(),
        };
        for (index, step) in saga.instance.steps.iter().enumerate() {
            if step.is_active || step.is_parked {
                saga.attempts.insert(index, Attempts::default());
            }
        }
        if !is_new {
            saga.decode_attempts(attempts, now)?;
        }
        Ok(saga)
    }

    /// Returns the number of changes after the start.
    #[must_use]
    pub const fn change_count(&self) -> usize {
        self.instance.history.len() - 1
    }

    /// Returns the changes from the position `first` on, which counts from 0.
    pub fn changes_from(&self, first: usize) -> impl Iterator<Item = Bytes> {
        self.instance.history[1..].iter().skip(first).map(|change| {
            let mut out = BytesMut::new();
            out.put_u8(VERSION);
            change.encode(&mut out);
            out.freeze()
        })
    }

    /// Returns the attempts of a saga that will be restored at `restored_at` or later.
    #[must_use]
    pub fn encode_attempts(&self, restored_at: Instant) -> Bytes {
        let origin = if self.is_function() { Instant::default() } else { restored_at };
        let mut out = BytesMut::new();
        out.put_u8(self.attempts_version());
        if self.is_function() {
            let cause =
                self.instance.cause().or_else(|| self.is_halted().then_some(Cause::Crashes));
            Digest { taken_signals: self.instance.function.taken_signals(), cause }
                .encode(&mut out);
            self.is_parked_as_whole().encode(&mut out);
            varint::put(self.turns.failures.into(), &mut out);
            self.turns.attempts.put(origin, &mut out);
        }

        for (index, attempts) in &self.attempts {
            varint::put(*index as u64, &mut out);
            varint::put(self.instance.steps[*index].attempts.into(), &mut out);
            attempts.put(origin, &mut out);
        }

        let timeouts = self.attempts.keys().map(|index| self.instance.steps[*index].timeouts);
        if timeouts.clone().any(|count| count > 0) {
            timeouts.for_each(|count| varint::put(count.into(), &mut out));
        }
        out.freeze()
    }

    fn decode_attempts(&mut self, mut input: Bytes, now: Instant) -> Result<(), RestoreError> {
        let origin = if self.is_function() { Instant::default() } else { now };
        if take_version(&mut input, self.attempts_version())? != self.attempts_version() {
            return Err(RestoreError::Contradictory);
        }
        if self.is_function() {
            let cause = Digest::decode(&mut input)?.cause;
            let is_parked_as_whole = bool::decode(&mut input)?;
            self.turns.failures = varint::take_as("failures", &mut input)?;
            // A driver loads the saga before the end of this pause only if the code may be new.
            self.turns.attempts =
                Attempts { due_at: origin, ..Attempts::take(origin, &mut input)? };

            let halt = cause.map(|cause| Halt::new(cause, &self.turns.attempts.last_error));
            self.instance.halt = halt.filter(|_| is_parked_as_whole);
        }

        for (index, attempts) in &mut self.attempts {
            if varint::take_as::<usize>("step", &mut input)? != *index {
                return Err(RestoreError::Contradictory);
            }
            self.instance.steps[*index].attempts = varint::take_as("attempts", &mut input)?;
            *attempts = Attempts::take(origin, &mut input)?;
        }
        if !input.is_empty() {
            for index in self.attempts.keys() {
                self.instance.steps[*index].timeouts = varint::take_as("timeouts", &mut input)?;
            }
        }
        if input.is_empty() { Ok(()) } else { Err(RestoreError::Contradictory) }
    }

    fn attempts_version(&self) -> u8 {
        if self.is_function() { 2 } else { VERSION }
    }
}

impl Attempts {
    fn put(&self, origin: Instant, out: &mut BytesMut) {
        varint::put(u64::from(self.unanswered), out);
        varint::put(self.is_halted.into(), out);
        let pause = self.due_at.saturating_duration_since(origin);
        varint::put(u64::try_from(pause.as_millis()).unwrap_or(u64::MAX), out);
        self.last_error.encode(out);
    }

    fn take(origin: Instant, input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            unanswered: varint::take_as::<u32>("unanswered", input)?,
            is_halted: varint::take_as::<u32>("is_halted", input)? != 0,
            due_at: origin + Duration::from_millis(varint::take("number", input)?),
            last_error: String::decode(input)?,
        })
    }
}

const VERSION: u8 = 1;
