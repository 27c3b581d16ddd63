//! The requests that leave a row unchanged.

use std::fmt;

use quorate_clocks::Timestamp;
use quorate_core::DecodeError;

use super::cells::View;
use super::{Cells, Owner, Response};

/// A question to one row. A replicated store must answer it linearizably, because a stale copy may
/// lack a lock.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Read {
    /// Asks for the value in a snapshot.
    Get {
        /// The timestamp of the snapshot.
        at: Timestamp,
    },
    /// Asks whether the row is the same at the commit of a transaction as at its start.
    Validate {
        /// The transaction.
        owner: Owner,
        /// Its commit timestamp.
        commit: Timestamp,
    },
    /// Asks a primary for the outcome of its transaction.
    Status {
        /// The transaction.
        owner: Owner,
    },
    /// Asks for the lock of a transaction that began before `horizon`.
    OldLock {
        /// The next horizon.
        horizon: Timestamp,
    },
    /// Asks whether a collection would change the row.
    Garbage {
        /// The horizon of the collection.
        horizon: Timestamp,
    },
}

impl Read {
    /// Returns the answer of the row in `cells`.
    ///
    /// # Errors
    ///
    /// If a cell is corrupt, or was written by a newer version.
    pub fn run(&self, cells: &impl Cells) -> Result<Response, DecodeError> {
        let row = View::open(cells)?;
        match *self {
            Self::Get { at } => get(&row, at),
            Self::Validate { owner, commit } => validate(&row, owner, commit),
            Self::Status { owner } => row.status(owner),
            Self::OldLock { horizon } => {
                Ok(lock_before(&row, horizon).unwrap_or(Response::Nothing))
            }
            Self::Garbage { horizon } => {
                let is_clean = !row.is_deleted_at(horizon) && row.garbage(horizon, 1)?.is_empty();
                Ok(if is_clean { Response::Nothing } else { Response::Garbage })
            }
        }
    }
}

fn get(row: &View<'_, impl Cells>, at: Timestamp) -> Result<Response, DecodeError> {
    if let Some(refusal) = row.too_old(at).or_else(|| lock_before(row, at)) {
        return Ok(refusal);
    }

    let value = row.visible_at(at)?.and_then(|version| version.value);
    // With this hint, a client can give up before it takes any lock.
    if row.head.newest.as_ref().is_some_and(|newest| at < newest.commit) {
        return Ok(Response::Outdated(value));
    }
    Ok(value.map_or(Response::Nothing, Response::Value))
}

fn validate(
    row: &View<'_, impl Cells>,
    owner: Owner,
    commit: Timestamp,
) -> Result<Response, DecodeError> {
    if let Some(refusal) = row.too_old(owner.start) {
        return Ok(refusal);
    }

    // A version after `commit` is later in the serial order, and so no conflict.
    if row.first_after(owner.start)?.is_some_and(|version| version.commit <= commit) {
        return Ok(Response::Changed);
    }

    // A scanned range may contain keys that the transaction writes itself.
    if row.is_locked_by(owner) {
        return Ok(Response::Nothing);
    }
    Ok(lock_before(row, commit).unwrap_or(Response::Nothing))
}

/// Returns the lock of a transaction that may commit at or before `at`. A transaction commits after
/// its start, so one that began at `at` cannot.
fn lock_before(row: &View<'_, impl Cells>, at: Timestamp) -> Option<Response> {
    row.lock().filter(|lock| lock.owner.start < at).cloned().map(Response::Locked)
}

impl fmt::Display for Read {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Get { at } => write!(f, "get at {at}"),
            Self::Validate { owner, commit } => write!(f, "validate {owner} at {commit}"),
            Self::Status { owner } => write!(f, "status of {owner}"),
            Self::OldLock { horizon } => write!(f, "lock before {horizon}"),
            Self::Garbage { horizon } => write!(f, "garbage before {horizon}"),
        }
    }
}
