//! A request that may be repeated, and its answer.

use std::fmt;

use bytes::Bytes;
use quorate_transactions::Operation;
use quorate_transactions::saga::{SagaId, Task};
use sha2::{Digest as _, Sha256};

/// A request that may arrive repeatedly, for [`Database::guard`](crate::Database::guard).
///
/// A key is any 1 to 1,024 bytes. All users of a schema share the keys, so put the id of the client
/// in front of a key that a client chooses.
#[derive(Clone, Eq, PartialEq)]
pub struct Call {
    pub(crate) key: Vec<u8>,
    pub(crate) is_barrier: bool,
    pub(crate) operation: Operation,
    pub(crate) fingerprint: [u8; 32],
    /// The fingerprint of the try that a confirm or a cancel belongs to, if the caller names it.
    pub(crate) try_fingerprint: Option<[u8; 32]>,
    pub(crate) saga: Option<SagaId>,
}

/// The definite answer of a service, or of a step of a saga.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "any other result is an error")]
#[must_use = "the request may have been refused"]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum Answer {
    /// The request is carried out, with this output.
    Done(Bytes),
    /// The request has had no effect, for this reason.
    Refused(Bytes),
}

impl Call {
    /// Returns a call with an idempotency key. `request` is all of its parameters, in an encoding
    /// that is equal for each repeat. Only its SHA-256 is stored.
    #[doc(alias("idempotency", "inbox"))]
    pub fn new(key: impl AsRef<[u8]>, request: impl AsRef<[u8]>) -> Self {
        Self {
            key: key.as_ref().to_vec(),
            is_barrier: false,
            operation: Operation::Try,
            fingerprint: fingerprint(&[request.as_ref()]),
            try_fingerprint: None,
            saga: None,
        }
    }

    /// Returns a try, a confirm or a cancel that another service has sent. All three have the same
    /// `key`, such as [`Task::barrier_key`], and may have different requests.
    #[doc(alias = "TCC")]
    pub fn barrier(key: impl AsRef<[u8]>, operation: Operation, request: impl AsRef<[u8]>) -> Self {
        Self { is_barrier: true, operation, ..Self::new(key, request) }
    }

    /// Returns the try for a step, or the cancel for its undo. If the saga is in the same schema,
    /// the barrier does not expire while the saga is open. The cancel leaves the try of an earlier
    /// saga with the same id and another input as it is.
    #[must_use]
    pub fn of(task: &Task) -> Self {
        let operation = if task.is_undo() { Operation::Cancel } else { Operation::Try };
        let call = Self::barrier(task.barrier_key(), operation, task.input());
        Self { saga: Some(task.saga()), ..call }
    }

    /// Does the same as [`of`](Self::of), for the step of a function or its compensation.
    #[cfg(feature = "workflow")]
    #[must_use]
    pub fn of_step<S>(step: &crate::workflow::Step<S>) -> Self {
        Self::of(step.task())
    }

    /// Names the `request` of the try that this confirm or cancel belongs to. If another request
    /// has used the key, a cancel does nothing, and a confirm fails as
    /// [`Mismatch`](crate::Error::Mismatch).
    #[must_use]
    pub fn with_try(self, request: impl AsRef<[u8]>) -> Self {
        Self { try_fingerprint: Some(fingerprint(&[request.as_ref()])), ..self }
    }

    /// Returns the operation, which is `Try` for an idempotency key.
    #[must_use]
    pub const fn operation(&self) -> Operation {
        self.operation
    }
}

impl fmt::Debug for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Call").field("operation", &self.operation).finish_non_exhaustive()
    }
}

/// Returns the SHA-256 of `parts`, each after its length in 8 little-endian bytes.
pub(crate) fn fingerprint(parts: &[&[u8]]) -> [u8; 32] {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u64).to_le_bytes());
        hash.update(part);
    }
    hash.finalize().into()
}

/// Returns the number of the advisory lock that `parts` name.
pub(crate) fn lock_number(parts: &[&[u8]]) -> i64 {
    i64::from_le_bytes(*fingerprint(parts).first_chunk().expect("a hash has 32 bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Replicas of different versions must wait for the same locks.
    #[test]
    fn the_number_of_a_lock_never_changes() {
        assert_eq!(lock_number(&[b"migration", b"quorate"]), -554_243_390_528_169_527);
    }
}
