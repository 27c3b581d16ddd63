//! Matches committed entries with the callers that proposed them.

use std::collections::BTreeMap;

use thiserror::Error;

use crate::{Entry, LogId};

/// The callers `T` that wait for the entries that they proposed. Each one gets exactly one
/// [`Outcome`].
///
/// The table is lost if the node crashes. The outcome of its proposals is then unknown.
///
/// ```text
/// proposed: 7@2        delivered                 outcome for the caller
///                      7@2                       Committed
///                      7@3                       Superseded: another entry is at this index
///                      6@3                       Superseded: no entry of term 2 can follow
///                      a snapshot up to 8@2      Unknown: a snapshot has no entries
/// ```
///
/// A truncation decides no outcome: the entry of a deposed leader can still be committed.
///
/// # Examples
///
/// ```
/// use quorate_consensus::{Entry, Index, LogId, Outcome, Payload, Proposals, Term};
///
/// let mut proposals = Proposals::new(100);
/// proposals.insert(LogId { term: Term(2), index: Index(7) }, "alice")?;
/// proposals.insert(LogId { term: Term(2), index: Index(8) }, "bob")?;
///
/// // Another leader appended a blank entry at index 8, which was committed.
/// let settle = |proposals: &mut Proposals<_>, index, term| {
///     let entry = Entry { index: Index(index), term: Term(term), payload: Payload::Blank };
///     proposals.settle(&entry)
/// };
/// assert_eq!(settle(&mut proposals, 7, 2), [("alice", Outcome::Committed)]);
/// assert_eq!(settle(&mut proposals, 8, 3), [("bob", Outcome::Superseded)]);
/// # Ok::<(), quorate_consensus::TooMany>(())
/// ```
#[derive(Clone, Debug, PartialEq)]
pub struct Proposals<T> {
    max_waiting: usize,
    /// Sorted by term, then by index. Proposals that are superseded by a later term therefore come
    /// first.
    waiting: BTreeMap<LogId, T>,
}

/// The outcome of a proposal.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a proposal has no other ends")]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum Outcome {
    /// The entry is committed and delivered.
    Committed,
    /// The entry is not committed, and never will be. It is safe to propose the data again.
    Superseded,
    /// The entry may or may not be committed: a snapshot replaced the entries, or the node stopped.
    Unknown,
}

/// The error for a caller above the limit of a [`Proposals`] table.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[error("{max_waiting} proposals are already waiting")]
pub struct TooMany {
    /// The limit of the table.
    pub max_waiting: usize,
}

impl<T> Proposals<T> {
    /// Makes an empty table, for at most `max_waiting` callers.
    #[must_use]
    pub const fn new(max_waiting: usize) -> Self {
        Self { max_waiting, waiting: BTreeMap::new() }
    }

    /// Adds `caller`, which waits for the entry `id`. Takes O(log n) time.
    ///
    /// Check [`is_full`](Self::is_full) before you propose: once the entry is in the log, it is too
    /// late to reject the caller.
    ///
    /// # Errors
    ///
    /// [`TooMany`] if the table is full. The caller is then dropped.
    pub fn insert(&mut self, id: LogId, caller: T) -> Result<(), TooMany> {
        if self.is_full() {
            return Err(TooMany { max_waiting: self.max_waiting });
        }
        self.waiting.insert(id, caller);
        Ok(())
    }

    /// Handles the delivery of `entry`, and returns the callers whose proposals it decides. Entries
    /// must be passed in order. Takes O(s log n) time for s returned callers.
    pub fn settle(&mut self, entry: &Entry) -> Vec<(T, Outcome)> {
        let mut settled = Vec::new();
        while let Some(first) = self.waiting.first_entry() {
            let outcome = if first.key().term < entry.term {
                // The proposal is at or after `entry`, because earlier entries were already
                // delivered. Terms never decrease in the log, so no later entry has the term of the
                // proposal.
                Outcome::Superseded
            } else if *first.key() == entry.id() {
                Outcome::Committed
            } else {
                break;
            };
            settled.push((first.remove(), outcome));
        }
        settled
    }

    /// Handles the delivery of a snapshot whose last entry is `last`, and returns the callers whose
    /// proposals it decides. Takes O(n log n) time.
    pub fn settle_snapshot(&mut self, last: LogId) -> Vec<(T, Outcome)> {
        let mut settled = Vec::new();
        for (id, caller) in std::mem::take(&mut self.waiting) {
            // Terms never decrease in the log.
            let is_covered = id.index <= last.index;
            if (is_covered && last.term < id.term) || (!is_covered && id.term < last.term) {
                settled.push((caller, Outcome::Superseded));
            } else if is_covered {
                settled.push((caller, Outcome::Unknown));
            } else {
                self.waiting.insert(id, caller);
            }
        }
        settled
    }

    /// Removes and returns all callers, with [`Outcome::Unknown`]. Call it when the node stops.
    pub fn abandon(&mut self) -> Vec<(T, Outcome)> {
        let waiting = std::mem::take(&mut self.waiting);
        waiting.into_values().map(|caller| (caller, Outcome::Unknown)).collect()
    }

    /// Returns whether the limit of waiting callers is reached.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.max_waiting <= self.waiting.len()
    }

    /// Returns the number of waiting callers.
    #[must_use]
    pub fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Returns whether no caller is waiting.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }
}
