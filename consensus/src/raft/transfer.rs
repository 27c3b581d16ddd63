//! Transfers of leadership.

use std::cmp::Reverse;
use std::fmt;

use quorate_core::{Certainty, Instant, NodeId};
use thiserror::Error;

use super::progress::Progress;
use super::{Body, Delivery, Raft, VoteKind, leader_hint};
use crate::Index;

/// Identifies a transfer by one node. Transfers are numbered from 1 in each run.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct TransferId(pub u64);

/// Why a transfer of leadership was rejected or failed. The cluster still has a leader, or will
/// elect one.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum TransferError {
    /// This node is not the leader.
    #[error("not the leader{}", leader_hint(*leader))]
    NotLeader {
        /// The leader, if this node knows it.
        leader: Option<NodeId>,
    },
    /// Another transfer is in progress.
    #[error("leadership is already being transferred to {to}")]
    Transferring {
        /// The target of that transfer.
        to: NodeId,
    },
    /// The node cannot become the leader: it is this node, a learner, a witness or not a member.
    #[error("{0} cannot lead")]
    NoCandidate(NodeId),
    /// No other node may lead.
    #[error("no other node can lead")]
    Alone,
    /// The target did not take over in time. This node is still the leader.
    #[error("{to} did not take over in time")]
    TimedOut {
        /// The target.
        to: NodeId,
    },
    /// The term has ended, and the target is not known to lead. Another node may be the leader.
    #[error("no longer the leader{}", leader_hint(*leader))]
    Superseded {
        /// The leader, if this node knows it.
        leader: Option<NodeId>,
    },
}

impl Certainty for TransferError {
    fn is_definite(&self) -> bool {
        !matches!(self, Self::TimedOut { .. } | Self::Superseded { .. })
    }

    fn is_permanent(&self) -> bool {
        matches!(self, Self::NoCandidate(_) | Self::Alone)
    }
}

/// A transfer in progress.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Transfer {
    /// `None` if the leader began the transfer by itself. No result is then delivered.
    id: Option<TransferId>,
    pub(super) to: NodeId,
    /// When the transfer times out.
    pub(super) ends_at: Instant,
}

impl Raft {
    /// Transfers leadership to `to`, or to the most suitable node if that is `None`.
    ///
    /// The result is one [`Delivery::Transferred`]. Until then, proposals are rejected with
    /// [`Transferring`](super::ProposeError::Transferring), for at most `election_timeout.start`.
    ///
    /// Source: Ongaro's thesis, section 3.10.
    ///
    /// ```text
    /// leader   rejects proposals, sends the rest of its log    TimeoutNow -->
    /// target                          has the whole log                  begins an election, leads
    /// ```
    ///
    /// A `TimeoutNow` may be delayed, and causes an election whenever it arrives. A leader that has
    /// sent one therefore has no lease for the rest of its term.
    ///
    /// # Errors
    ///
    /// [`TransferError`] if a transfer is not possible. Nothing is then changed.
    pub fn transfer_leadership(
        &mut self,
        now: Instant,
        to: Option<NodeId>,
    ) -> Result<TransferId, TransferError> {
        self.observe(now);
        let to = self.check_transfer(to)?;
        self.last_transfer.0 += 1;
        self.begin_transfer(to, Some(self.last_transfer));
        Ok(self.last_transfer)
    }

    /// Returns the target of a transfer: `to`, or the most suitable node.
    pub(super) fn check_transfer(&self, to: Option<NodeId>) -> Result<NodeId, TransferError> {
        if self.lead().is_none() {
            return Err(TransferError::NotLeader { leader: self.leader });
        }
        if let Some(Transfer { to, .. }) = self.transfer {
            return Err(TransferError::Transferring { to });
        }
        match to {
            Some(to) if to == self.config.id || !self.memberships.current().may_lead(to) => {
                Err(TransferError::NoCandidate(to))
            }
            Some(to) => Ok(to),
            None => self.best_successor(&|_| true).ok_or(TransferError::Alone),
        }
    }

    pub(super) fn begin_transfer(&mut self, to: NodeId, id: Option<TransferId>) {
        let ends_at = self.now + self.config.election_timeout.start;
        self.transfer = Some(Transfer { id, to, ends_at });
        self.continue_transfer();
    }

    /// Returns the most suitable next leader, among the nodes that may lead and for which `is_able`
    /// returns `true`. Nodes that answered lately are preferred, then those with the fewest failed
    /// transfers, then those with most of the log.
    pub(super) fn best_successor(&self, is_able: &dyn Fn(&Progress) -> bool) -> Option<NodeId> {
        let lead = self.lead()?;
        let current = self.memberships.current();
        let peers =
            lead.peers.iter().filter(|(node, peer)| current.may_lead(**node) && is_able(peer));
        let rank =
            |peer: &Progress| (!peer.is_lost, Reverse(peer.missed_transfers), peer.match_index);
        peers.max_by_key(|(_, peer)| rank(peer)).map(|(node, _)| *node)
    }

    /// Asks the target to take over, once it has the whole log.
    pub(super) fn continue_transfer(&mut self) {
        let (Some(Transfer { to, .. }), Some(lead)) = (self.transfer, self.lead()) else { return };
        let matched = lead.peers.get(&to).map_or(Index::ZERO, |peer| peer.match_index);
        if matched == self.log.last_index() {
            if let Some(lead) = self.lead_mut() {
                lead.is_lease_void = true;
            }
            self.send(to, Body::TimeoutNow);
        }
    }

    /// Handles the request of the leader `from` that this node takes over.
    pub(super) fn handle_timeout_now(&mut self, from: NodeId) {
        if self.leader == Some(from) && self.may_lead() && self.has_working_disk() {
            self.start_election(VoteKind::Forced);
        } else {
            self.stats.ignored_stale += 1;
        }
    }

    /// Ends the transfer in progress if it has timed out, if the target can no longer lead, or if
    /// another node leads.
    pub(super) fn settle_transfer(&mut self) {
        let Some(Transfer { id, to, ends_at }) = self.transfer else { return };
        let is_late = ends_at <= self.now;
        let outcome = if self.lead().is_some() {
            if !self.memberships.current().may_lead(to) {
                Err(TransferError::NoCandidate(to))
            } else if is_late {
                if let Some(peer) = self.lead_mut().and_then(|lead| lead.peers.get_mut(&to)) {
                    peer.missed_transfers += 1;
                }
                Err(TransferError::TimedOut { to })
            } else {
                return;
            }
        } else if self.leader == Some(to) {
            Ok(())
        } else if is_late || self.leader.is_some() {
            Err(TransferError::Superseded { leader: self.leader })
        } else {
            return;
        };
        self.transfer = None;
        if let Some(transfer) = id {
            self.outputs.deliver(Delivery::Transferred { transfer, outcome });
        }
    }
}

quorate_core::id_from_str!(TransferId, "t");

impl fmt::Display for TransferId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "t{}", self.0)
    }
}
