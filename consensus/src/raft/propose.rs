//! Proposals to a leader.

use std::ops::Range;

use bytes::Bytes;
use quorate_core::{Certainty, Instant, NodeId};
use thiserror::Error;

use super::transfer::Transfer;
use super::{Raft, State, leader_hint};
use crate::entry::ENTRY_COST_BYTES;
use crate::{Entry, Index, LogId, Payload};

/// Why a proposal was rejected. It is not in the log, so it is safe to propose it again.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum ProposeError {
    /// This node is not the leader. Use `leader`, or try again later.
    #[error("not the leader{}", leader_hint(*leader))]
    NotLeader {
        /// The leader, if this node knows it.
        leader: Option<NodeId>,
    },
    /// Leadership is being transferred to another node. Use that node, or try again after an
    /// election timeout.
    #[error("leadership is being transferred to {to}")]
    Transferring {
        /// The next leader.
        to: NodeId,
    },
    /// The disk of the leader is full. It hands over if the other nodes can write.
    #[error("the disk of the leader is full")]
    Stopped,
    /// Too many bytes wait for a quorum or for the disk of the leader. Try again later.
    #[error("the limit of {limit} bytes of waiting proposals is reached")]
    Full {
        /// The limit.
        limit: usize,
    },
    /// The proposal is larger than [`max_proposal_bytes`](super::Config::max_proposal_bytes).
    #[error("proposal has {bytes} bytes, {max} are allowed")]
    TooLarge {
        /// The size of the proposal.
        bytes: usize,
        /// The limit.
        max: usize,
    },
}

impl Certainty for ProposeError {
    fn is_definite(&self) -> bool {
        true
    }

    fn is_permanent(&self) -> bool {
        matches!(self, Self::TooLarge { .. })
    }
}

impl Raft {
    /// Appends `data` to the log, and returns the id of its entry.
    ///
    /// The entry that is [delivered](super::Delivery::Committed) at this index decides the outcome.
    /// If it has the same id, the proposal is committed; otherwise, it never will be.
    /// [`Proposals`](crate::Proposals) keeps track of this. Proposals that are made before the
    /// driver takes the next output share one write, and one append for each follower.
    ///
    /// # Errors
    ///
    /// [`ProposeError`] if the proposal is not possible. Nothing is then changed.
    pub fn propose(&mut self, now: Instant, data: Bytes) -> Result<LogId, ProposeError> {
        self.observe(now);
        self.check_proposal(data.len(), ENTRY_COST_BYTES + data.len())?;
        self.append(Payload::Data(data));
        Ok(self.log.last())
    }

    /// Appends all of `data` to the log, or nothing, and returns the indexes. See
    /// [`propose`](Self::propose). Without data, the range is empty.
    ///
    /// # Errors
    ///
    /// [`ProposeError`] if the proposal is not possible. Nothing is then changed.
    pub fn propose_batch(
        &mut self,
        now: Instant,
        data: impl IntoIterator<Item = Bytes>,
    ) -> Result<Range<Index>, ProposeError> {
        self.observe(now);
        let data: Vec<Bytes> = data.into_iter().collect();
        let longest = data.iter().map(Bytes::len).max().unwrap_or(0);
        let bytes = data.iter().map(|data| ENTRY_COST_BYTES + data.len()).sum();
        self.check_proposal(longest, bytes)?;
        let start = self.log.last_index().next();
        data.into_iter().for_each(|data| self.append(Payload::Data(data)));
        Ok(start..self.log.last_index().next())
    }

    /// Checks whether this node accepts proposals of `bytes` bytes in total, of which the longest
    /// has `longest` bytes.
    fn check_proposal(&self, longest: usize, bytes: usize) -> Result<(), ProposeError> {
        let State::Lead(lead) = &self.state else {
            return Err(ProposeError::NotLeader { leader: self.leader });
        };
        if let Some(Transfer { to, .. }) = self.transfer {
            return Err(ProposeError::Transferring { to });
        }
        if self.disk.is_full {
            return Err(ProposeError::Stopped);
        }
        let max = self.config.max_proposal_bytes;
        if max < longest {
            return Err(ProposeError::TooLarge { bytes: longest, max });
        }
        let limits = [
            (lead.uncommitted_bytes, self.config.max_uncommitted_bytes),
            (self.unpersisted_bytes, self.config.max_unpersisted_bytes),
        ];
        for (used, limit) in limits {
            // One proposal may exceed the limit. Otherwise a small limit would reject every large
            // proposal.
            let is_full = limit <= used || (0 < used && limit < used.saturating_add(bytes));
            if is_full {
                return Err(ProposeError::Full { limit });
            }
        }
        Ok(())
    }

    /// Appends an entry to the log of this leader.
    pub(super) fn append(&mut self, payload: Payload) {
        let entry =
            Entry { index: self.log.last_index().next(), term: self.hard_state.term, payload };
        if self.unsaved_from == Index::ZERO {
            self.unsaved_from = entry.index;
        }
        self.is_flush_due = true;
        if let State::Lead(lead) = &mut self.state {
            lead.uncommitted_bytes += entry.cost_bytes();
        }
        self.log.push(entry);
    }
}
