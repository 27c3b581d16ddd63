//! The argument and the result of `Database::guard`, which deduplicates requests.

use std::fmt;

use bytes::Bytes;
use quorate_transactions::Operation;
use quorate_transactions::saga::{SagaId, Task};
use sha2::{Digest as _, Sha256};

/// Identifies a request that may be retried, for [`Database::guard`](crate::Database::guard).
///
/// A call has either a plain idempotency key or a *barrier* key. A barrier ties together the try,
/// confirm and cancel operations of TCC, so that they are safe in any order. In a saga, a step is a
/// try, and its compensation is a cancel.
///
/// A key is any 1 to 1,024 bytes. An idempotency key belongs to its caller. A barrier key has no
/// scope, because a coordinator makes it unique.
#[derive(Clone, Eq, PartialEq)]
pub struct Call {
    /// The key as the caller has sent it.
    pub(crate) key: Vec<u8>,
    /// The caller of an idempotency key, or `None` for a barrier.
    pub(crate) scope: Option<Vec<u8>>,
    pub(crate) operation: Operation,
    /// The hash of the request, which detects a key that is reused for a different request.
    pub(crate) fingerprint: [u8; 32],
    /// The fingerprint of the try that a confirm or a cancel belongs to, if the caller names it.
    pub(crate) try_fingerprint: Option<[u8; 32]>,
    /// The saga that made the call. The cleanup keeps the key while that saga is open.
    pub(crate) saga: Option<SagaId>,
}

/// The definite answer of a service, or of a step of a saga.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "any other result is an error")]
#[must_use = "the request may have been refused"]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum Answer {
    /// The request succeeded with this output.
    Done(Bytes),
    /// The request was refused for this reason, and had no effect.
    Refused(Bytes),
}

impl Call {
    /// Returns a call with an idempotency key.
    ///
    /// `scope` names the caller that has chosen the key: an authenticated user, a tenant, or the
    /// source of an event. Callers never get each other's answers. `request` holds all parameters,
    /// in an encoding that is the same for every retry. Only hashes of the three are stored.
    #[doc(alias("idempotency", "inbox"))]
    pub fn new(scope: impl AsRef<[u8]>, key: impl AsRef<[u8]>, request: impl AsRef<[u8]>) -> Self {
        Self { scope: Some(scope.as_ref().to_vec()), ..Self::barrier(key, Operation::Try, request) }
    }

    /// Returns a try, a confirm or a cancel that the coordinator in another service has sent. All
    /// three have the same `key`, such as [`Task::barrier_key`], and may have different requests.
    #[doc(alias = "TCC")]
    pub fn barrier(key: impl AsRef<[u8]>, operation: Operation, request: impl AsRef<[u8]>) -> Self {
        Self {
            key: key.as_ref().to_vec(),
            scope: None,
            operation,
            fingerprint: fingerprint(&[request.as_ref()]),
            try_fingerprint: None,
            saga: None,
        }
    }

    /// Returns the barrier call for a saga task: a try for a step, or a cancel for a compensation.
    ///
    /// If the saga is in the same schema, the barrier does not expire while the saga is open. If an
    /// earlier saga used the same id with a different input, the cancel does not affect its try.
    #[must_use]
    pub fn of(task: &Task) -> Self {
        let operation = if task.is_undo() { Operation::Cancel } else { Operation::Try };
        let call = Self::barrier(task.barrier_key(), operation, task.input());
        Self { saga: Some(task.saga()), ..call }
    }

    /// Like [`of`](Self::of), for a workflow step or its compensation.
    #[cfg(feature = "workflow")]
    #[must_use]
    pub fn of_step<S>(step: &crate::workflow::Step<S>) -> Self {
        Self::of(step.task())
    }

    /// Sets the `request` of the try that this confirm or cancel belongs to.
    ///
    /// If the key was used by a different try, a cancel does nothing, and a confirm fails with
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

    pub(crate) const fn is_barrier(&self) -> bool {
        self.scope.is_none()
    }

    pub(crate) fn stored_key(&self) -> Vec<u8> {
        match &self.scope {
            Some(scope) => fingerprint(&[scope, &self.key]).into(),
            None => self.key.clone(),
        }
    }

    /// Differs from every fingerprint of release 0.1. Otherwise a caller could send the stored key
    /// of another one, and get its row as a key of that release.
    pub(crate) fn stored_fingerprint(&self) -> [u8; 32] {
        match &self.scope {
            Some(scope) => fingerprint(&[scope, &self.fingerprint]),
            None => self.fingerprint,
        }
    }
}

impl fmt::Debug for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Call").field("operation", &self.operation).finish_non_exhaustive()
    }
}

/// Returns the SHA-256 of `parts`, each preceded by its length as a little-endian `u64`.
pub(crate) fn fingerprint(parts: &[&[u8]]) -> [u8; 32] {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u64).to_le_bytes());
        hash.update(part);
    }
    hash.finalize().into()
}

/// Hashes `parts` to the key of a PostgreSQL advisory lock.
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
