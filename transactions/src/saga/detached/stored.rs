//! The stored form of a detached saga.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Instant};
use thiserror::Error;

use super::{Attempts, Rules, Saga};
use crate::fingerprint::fingerprint;
use crate::saga::instance::Instance;
use crate::saga::record::Change;
use crate::saga::{Resolution, SagaId};
use crate::wire::{Field, take_version};

/// All that a driver stores of an open saga. A new saga has no changes and empty attempts.
///
/// # Format
///
/// ```text
/// change     1, a change as in `Record`
/// attempts   1, and for each active or parked step in ascending order:
///               step, attempts, unanswered attempts, halted (0 or 1), pause in ms, last error
/// ```
///
/// Pauses count from the time at which the saga is restored.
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
            let change = Change::take(&mut bytes)?;
            // Only the log of an executor has these two changes in an open saga.
            let is_foreign =
                matches!(change, Change::Corrupt | Change::Resumed(Resolution::Abandon));
            if is_foreign || !bytes.is_empty() {
                return Err(RestoreError::Contradictory);
            }
            instance.apply(change).map_err(|_| RestoreError::Contradictory)?;
        }
        let mut saga =
            Self { rules: Arc::clone(rules), id, salt: None, instance, attempts: BTreeMap::new() };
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
            change.put(&mut out);
            out.freeze()
        })
    }

    /// Returns the attempts of a saga that will be restored at `restored_at` or later.
    #[must_use]
    pub fn encode_attempts(&self, restored_at: Instant) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u8(VERSION);
        for (index, attempts) in &self.attempts {
            index.put(&mut out);
            self.instance.steps[*index].attempts.put(&mut out);
            attempts.unanswered.put(&mut out);
            u32::from(attempts.is_halted).put(&mut out);
            let pause = attempts.due_at.saturating_duration_since(restored_at);
            u64::try_from(pause.as_millis()).unwrap_or(u64::MAX).put(&mut out);
            attempts.last_error.put(&mut out);
        }
        out.freeze()
    }

    fn decode_attempts(&mut self, mut input: Bytes, now: Instant) -> Result<(), RestoreError> {
        take_version(&mut input, VERSION)?;
        for (index, attempts) in &mut self.attempts {
            if usize::take(&mut input)? != *index {
                return Err(RestoreError::Contradictory);
            }
            self.instance.steps[*index].attempts = u32::take(&mut input)?;
            attempts.unanswered = u32::take(&mut input)?;
            attempts.is_halted = u32::take(&mut input)? != 0;
            attempts.due_at = now + Duration::from_millis(u64::take(&mut input)?);
            attempts.last_error = String::take(&mut input)?;
        }
        if input.is_empty() { Ok(()) } else { Err(RestoreError::Contradictory) }
    }
}

const VERSION: u8 = 1;
