//! The requests that may change a row.

use std::fmt;

use bytes::Bytes;
use quorate_clocks::Timestamp;
use quorate_core::DecodeError;

use super::cells::{Intent, Version, View};
use super::{Cells, Change, Lock, Owner, Response};
use crate::wire::Quoted;

/// A command to one row. A late or repeated one changes no committed data.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Write {
    /// Locks the row, and stores the value that a commit makes visible.
    Prewrite {
        /// The new lock.
        lock: Lock,
        /// The value, or `None` for a deletion.
        value: Option<Bytes>,
    },
    /// Prolongs the life of a primary lock.
    Extend {
        /// The transaction.
        owner: Owner,
        /// The new end of the life.
        expires: Timestamp,
    },
    /// Turns the lock into a version. At the primary, this write decides the transaction.
    Commit {
        /// The transaction.
        owner: Owner,
        /// Its commit timestamp, which is above its start.
        at: Timestamp,
    },
    /// Rolls a transaction back at its primary, unless it has committed or its lock is alive. The
    /// rollback leaves a mark, which refuses a late prewrite.
    Abort {
        /// The transaction.
        owner: Owner,
        /// The present time. [`Timestamp::MAX`] ends any lock.
        now: Timestamp,
    },
    /// Removes a lock of a transaction that will never commit.
    Unlock {
        /// The transaction.
        owner: Owner,
    },
    /// Drops some of the versions and marks that no snapshot from `horizon` on needs.
    Collect {
        /// All locks from before it must be resolved, in all rows.
        horizon: Timestamp,
    },
}

/// The result of a [`Write`].
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Effect {
    /// The answer. Send it only after the changes are durable.
    pub response: Response,
    /// The cells to store, all or none.
    pub changes: Vec<Change>,
}

impl Write {
    /// Returns what the command does to the row in `cells`. The caller stores the changes before it
    /// runs the next request for that row.
    ///
    /// # Errors
    ///
    /// If a cell is corrupt, or was written by a newer version.
    pub fn run(self, cells: &impl Cells) -> Result<Effect, DecodeError> {
        let row = View::open(cells)?;
        match self {
            Self::Prewrite { lock, value } => prewrite(row, Intent { lock, value }),
            Self::Extend { owner, expires } => extend(row, owner, expires),
            Self::Commit { owner, at } => commit(row, owner, at),
            Self::Abort { owner, now } => abort(row, owner, now),
            Self::Unlock { owner } => Ok(unlock(row, owner)),
            Self::Collect { horizon } => collect(row, horizon.min(cells.horizon())),
        }
    }
}

fn prewrite(mut row: View<'_, impl Cells>, intent: Intent) -> Result<Effect, DecodeError> {
    let owner = intent.lock.owner;
    // A repeated request.
    if row.is_locked_by(owner) {
        return Ok(unchanged(Response::Held));
    }

    // The first committer wins. Otherwise its update would be lost.
    if let Some(version) = row.first_after(owner.start)? {
        let is_repeat = version.owner == owner;
        let response =
            if is_repeat { Response::Committed(version.commit) } else { Response::Changed };
        return Ok(unchanged(response));
    }

    // Readers rely on the rollback, so a late prewrite must not revive the transaction.
    if intent.lock.primary.is_none() && row.has_mark(owner) {
        return Ok(unchanged(Response::RolledBack));
    }
    // The row may have dropped a conflicting deletion, or the mark.
    if let Some(refusal) = row.too_old(owner.start) {
        return Ok(unchanged(refusal));
    }

    if let Some(other) = row.lock() {
        return Ok(unchanged(Response::Locked(other.clone())));
    }

    row.head.intent = Some(intent);
    Ok(Effect { response: Response::Held, changes: vec![Change::head(&row.head)] })
}

fn extend(
    mut row: View<'_, impl Cells>,
    owner: Owner,
    expires: Timestamp,
) -> Result<Effect, DecodeError> {
    match &mut row.head.intent {
        Some(Intent { lock, .. }) if lock.owner == owner && lock.expires < expires => {
            lock.expires = expires;
            Ok(Effect { response: Response::Held, changes: vec![Change::head(&row.head)] })
        }
        // The request is late, or the transaction has lost its lock.
        _ => row.status(owner).map(unchanged),
    }
}

fn commit(
    mut row: View<'_, impl Cells>,
    owner: Owner,
    at: Timestamp,
) -> Result<Effect, DecodeError> {
    // A commit at or before the start would break the order of the versions.
    if at <= owner.start {
        return row.status(owner).map(unchanged);
    }
    // Without the lock, the request is a repeat, or the transaction was rolled back.
    let Some(intent) = row.head.intent.take_if(|intent| intent.lock.owner == owner) else {
        return row.status(owner).map(unchanged);
    };

    let replaced = row.head.newest.replace(Version { commit: at, owner, value: intent.value });
    let mut changes = vec![Change::head(&row.head)];
    changes.extend(replaced.as_ref().map(Change::older_version));
    Ok(Effect { response: Response::Committed(at), changes })
}

fn abort(row: View<'_, impl Cells>, owner: Owner, now: Timestamp) -> Result<Effect, DecodeError> {
    let is_alive = row.lock().is_some_and(|lock| now < lock.expires);
    match row.status(owner)? {
        // The owner has extended the primary, which the lock of a secondary does not show.
        Response::Held if is_alive => Ok(unchanged(Response::Held)),
        // A missing prewrite may still arrive, so it needs the mark too.
        Response::Held | Response::Missing => {
            let mut effect = unlock(row, owner);
            effect.changes.push(Change::mark(owner));
            Ok(effect)
        }
        // An outcome never changes.
        decided => Ok(unchanged(decided)),
    }
}

fn unlock(mut row: View<'_, impl Cells>, owner: Owner) -> Effect {
    let mut effect = unchanged(Response::RolledBack);
    if row.is_locked_by(owner) {
        row.head.intent = None;
        effect.changes.push(Change::head(&row.head));
    }
    effect
}

fn collect(mut row: View<'_, impl Cells>, horizon: Timestamp) -> Result<Effect, DecodeError> {
    let names = row.garbage(horizon, COLLECTED_CELLS_MAX)?;
    let mut changes = Vec::from_iter(names.into_iter().map(|name| Change { name, value: None }));
    if changes.len() == COLLECTED_CELLS_MAX {
        return Ok(Effect { response: Response::Garbage, changes });
    }

    // The deletion goes last, when no older value is left for it to hide.
    if row.is_deleted_at(horizon) {
        row.head.newest = None;
        changes.push(Change::head(&row.head));
    }
    Ok(Effect { response: Response::Nothing, changes })
}

const fn unchanged(response: Response) -> Effect {
    Effect { response, changes: Vec::new() }
}

impl fmt::Display for Write {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Prewrite { lock, value: Some(value) } => {
                write!(f, "prewrite {} for {lock}", Quoted(value))
            }
            Self::Prewrite { lock, value: None } => write!(f, "prewrite a deletion for {lock}"),
            Self::Extend { owner, expires } => write!(f, "extend {owner} until {expires}"),
            Self::Commit { owner, at } => write!(f, "commit {owner} at {at}"),
            Self::Abort { owner, now: Timestamp::MAX } => write!(f, "abort {owner}"),
            Self::Abort { owner, now } => write!(f, "abort {owner} if expired at {now}"),
            Self::Unlock { owner } => write!(f, "unlock {owner}"),
            Self::Collect { horizon } => write!(f, "collect before {horizon}"),
        }
    }
}

/// One write delays the other requests of its shard for about a millisecond.
const COLLECTED_CELLS_MAX: usize = 256;
