//! The ranges of tokens that move between two rings, found by merging the points of both.

use std::fmt;

use quorate_core::NodeId;

use super::Ring;
use crate::hash::KeyHash;
use crate::placement::PreferenceList;
use crate::shares::ONE;

/// The tokens after `start`, up to and including `end`.
///
/// If `end` is less than `start`, the range continues from the greatest token to 0. If both are
/// equal, the range has all tokens.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct TokenRange {
    /// The token before the first one of the range.
    pub start: u64,
    /// The last token of the range.
    pub end: u64,
}

/// A range of tokens whose keys a node must fetch.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct RangeMove {
    /// The tokens of the keys.
    pub range: TokenRange,
    /// A node that holds the range in the old ring. If a node gives up the range, it is that one.
    pub from: NodeId,
    /// The node that holds the range only in the new ring.
    pub to: NodeId,
}

impl TokenRange {
    /// Returns whether the range contains `token`.
    #[must_use]
    pub const fn contains(&self, token: u64) -> bool {
        token.wrapping_sub(self.start).wrapping_sub(1) <= self.last_step()
    }

    /// Returns the number of tokens in the range, from 1 to 2^64.
    #[must_use]
    #[expect(clippy::len_without_is_empty, reason = "a range is never empty")]
    pub fn len(&self) -> u128 {
        u128::from(self.last_step()) + 1
    }

    /// Returns the distance from the first token to the last.
    const fn last_step(&self) -> u64 {
        self.end.wrapping_sub(self.start).wrapping_sub(1)
    }
}

impl<H: KeyHash> Ring<H> {
    /// Returns the ranges that nodes must fetch when this ring is replaced by `to`, if each key has
    /// `replicas` replicas. Neighboring ranges with the same source and target are joined.
    ///
    /// Computes two preference lists for each point of both rings, and collects the result before
    /// it returns.
    pub fn diff(&self, to: &Self, replicas: usize) -> impl Iterator<Item = RangeMove> + use<H> {
        let mut found: Vec<RangeMove> = Vec::new();
        // The indices of the moves in `found` that end at `start`. They may continue.
        let mut open: Vec<usize> = Vec::new();
        let mut start = self.last().max(to.last());
        let first = start;
        for end in merged(&self.tokens, &to.tokens) {
            let range = TokenRange { start, end };
            let (old, new) =
                (self.preference_list_at(end, replicas), to.preference_list_at(end, replicas));
            let mut still_open = Vec::new();
            for (from, to) in pairs(&old, &new) {
                let before =
                    open.iter().find(|at| (found[**at].from, found[**at].to) == (from, to));
                still_open.push(before.copied().unwrap_or(found.len()));
                match before {
                    Some(at) => found[*at].range.end = end,
                    None => found.push(RangeMove { range, from, to }),
                }
            }
            open = still_open;
            start = end;
        }
        join_ends(&mut found, first);
        found.into_iter()
    }

    fn last(&self) -> u64 {
        self.tokens[self.tokens.len() - 1]
    }
}

/// Joins moves that end at the greatest point, `end`, with those that begin there.
fn join_ends(found: &mut Vec<RangeMove>, end: u64) {
    for at in (0..found.len()).rev() {
        let RangeMove { range, from, to } = found[at];
        let next =
            |other: &RangeMove| other.range.start == end && (other.from, other.to) == (from, to);
        let joins = range.end == end && range.len() != ONE;
        if let Some(after) = found.iter().position(next).filter(|_| joins) {
            found[after].range.start = range.start;
            found.remove(at);
        }
    }
}

/// Returns a source and a target for each node that is only in `new`. Nodes that are only in `old`
/// are used as sources first, and then the old owner.
fn pairs(old: &PreferenceList, new: &PreferenceList) -> Vec<(NodeId, NodeId)> {
    let mut leaving = old.iter().filter(|id| !new.contains(id));
    let coming = new.iter().filter(|id| !old.contains(id));
    coming.map(|to| (*leaving.next().unwrap_or(&old[0]), *to)).collect()
}

/// Returns the tokens of both lists, sorted and without duplicates.
fn merged<'a>(one: &'a [u64], other: &'a [u64]) -> impl Iterator<Item = u64> + 'a {
    let mut one = one.iter().copied().peekable();
    let mut other = other.iter().copied().peekable();
    std::iter::from_fn(move || {
        let next = match (one.peek(), other.peek()) {
            (Some(one), Some(other)) => *one.min(other),
            (left, right) => *left.or(right)?,
        };
        while one.next_if_eq(&next).is_some() {}
        while other.next_if_eq(&next).is_some() {}
        Some(next)
    })
}

/// Prints the range as `(17, 40]`.
impl fmt::Display for TokenRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({}, {}]", self.start, self.end)
    }
}

/// Prints the move as `n1 -> n5 (17, 40]`.
impl fmt::Display for RangeMove {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} -> {} {}", self.from, self.to, self.range)
    }
}
