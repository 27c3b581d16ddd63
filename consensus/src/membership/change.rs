//! Changes of members, and the membership that results from each.

use std::collections::BTreeSet;
use std::fmt;

use quorate_core::{Certainty, NodeId};
use thiserror::Error;

use super::{Membership, Rule};
use crate::{Index, QuorumError};

/// A change of members. It is made completely, or not at all.
///
/// ```text
/// voters 1 2 3   Add(4)           voters 1 2 3, learner 4, to be promoted     no joint state:
///   4 caught up                   voters 1 2 3 4                              majorities overlap
/// voters 1 2 3   Replace 3 by 4   voters 1 2 4, outgoing 1 2 3                joint state
///   committed                     voters 1 2 4
/// ```
///
/// Source: Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm" (2014),
/// section 6. Changes of one server at a time and learners: Ongaro, "Consensus: Bridging Theory and
/// Practice" (2014), sections 4.1 and 4.2.1.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Change {
    /// Adds a node as a learner. It becomes a voter as soon as it has caught up, even under another
    /// leader.
    Add(NodeId),
    /// Adds a node as a learner that is not promoted. For a voter, use [`Demote`](Self::Demote).
    AddLearner(NodeId),
    /// Like [`Add`](Self::Add), but the node stores no payload and never leads. It must have a new
    /// id: a node that was ever to become a witness, even by a change that was not committed, can
    /// have no other role.
    AddWitness(NodeId),
    /// Makes a learner a voter. It must have caught up.
    Promote(NodeId),
    /// Makes a voter a learner.
    Demote(NodeId),
    /// Removes a member.
    Remove(NodeId),
    /// Removes the voter `old`, and makes `new` a voter. `new` must be a learner that has caught
    /// up.
    Replace {
        /// The voter to remove.
        old: NodeId,
        /// The learner that becomes a voter.
        new: NodeId,
    },
    /// Replaces all members. New voters must have caught up.
    Set(Members),
    /// Makes a change whose joint state lasts until [`leave_joint`](crate::raft::Raft::leave_joint)
    /// is called. Made by [`explicit`](Self::explicit).
    Explicit(Box<Self>),
}

/// The members that a cluster is to have.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[expect(clippy::exhaustive_structs, reason = "made by callers")]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Members {
    /// The voters, including witnesses.
    pub voters: BTreeSet<NodeId>,
    /// The members that do not vote.
    pub learners: BTreeSet<NodeId>,
    /// The voters and learners that store no payload.
    pub witnesses: BTreeSet<NodeId>,
}

/// Why a change of members was rejected. Nothing was changed.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum ChangeError {
    /// This node is not the leader. Use `leader`, or try again later.
    #[error("not the leader{}", crate::raft::leader_hint(*leader))]
    NotLeader {
        /// The leader, if this node knows it.
        leader: Option<NodeId>,
    },
    /// Another change is in progress. Try again after it is committed.
    #[error("the change at {since} is not complete")]
    InFlight {
        /// The index of that change in the log.
        since: Index,
    },
    /// The leader has not committed an entry of its own term yet. Try again after a round trip.
    #[error("the leader has not committed an entry of its term yet")]
    NotReady,
    /// No member that may lead would be left.
    #[error("the change would leave no member that can lead")]
    LastVoter,
    /// A new voter lacks too many entries. As a voter, it would reduce the number of failures that
    /// the cluster tolerates. Add the node as a learner first, or wait. A node from `Raft::open`
    /// also refuses a change after which every quorum needs a voter that it has not heard.
    #[error("the node {}", lacks(*lag))]
    NotCaughtUp {
        /// The number of missing entries, or [`u64::MAX`] if the node has not answered within an
        /// election timeout.
        lag: u64,
    },
    /// The node is not a member, or does not have the role that the change requires.
    #[error("{0} does not have the role that the change requires: add a new node as a learner")]
    Unknown(NodeId),
    /// The change would make a witness a full member, or a full member a witness. The log of a
    /// witness lacks the payloads. Remove the node, and add one with a new id.
    #[error("{0} cannot become a witness, or stop being one: add a node with a new id")]
    Witness(NodeId),
    /// The cluster has these members already.
    #[error("the cluster has these members already")]
    Unchanged,
    /// The cluster would have too many members.
    #[error("a cluster has at most {max} members")]
    TooMany {
        /// The greatest number of members.
        max: usize,
    },
    /// The [`Rule`] of the cluster does not fit its new voters, or they are in fewer than
    /// [`min_zones`](crate::raft::Config::min_zones) zones.
    #[error(transparent)]
    Quorum(#[from] QuorumError),
}

fn lacks(lag: u64) -> String {
    if lag == u64::MAX { "has not answered lately".into() } else { format!("lacks {lag} entries") }
}

impl Certainty for ChangeError {
    fn is_definite(&self) -> bool {
        true
    }

    fn is_permanent(&self) -> bool {
        matches!(
            self,
            Self::LastVoter
                | Self::Unknown(_)
                | Self::Witness(_)
                | Self::Unchanged
                | Self::TooMany { .. }
                | Self::Quorum(_)
        )
    }
}

impl Change {
    /// Returns this change with a joint state that lasts until
    /// [`leave_joint`](crate::raft::Raft::leave_joint) is called. It has a joint state even if it
    /// would need none.
    #[must_use]
    pub fn explicit(self) -> Self {
        Self::Explicit(Box::new(self))
    }

    /// Returns the membership after this change. `before` must not be joint. The caller checks
    /// whether new voters have caught up.
    pub(crate) fn apply(&self, before: &Membership) -> Result<Membership, ChangeError> {
        let (change, is_explicit) = match self {
            Self::Explicit(change) => (&**change, true),
            change => (change, false),
        };
        let (members, promote) = change.members(before)?;
        check(&members, before)?;
        let after = before.towards(members, promote, is_explicit);
        if after == *before {
            return Err(ChangeError::Unchanged);
        }
        after.electorate()?;
        Ok(after)
    }

    /// Returns the members after this change, and the learners to be promoted.
    fn members(&self, before: &Membership) -> Result<(Members, BTreeSet<NodeId>), ChangeError> {
        let Membership { voters, learners, witnesses, promote, .. } = before.clone();
        let mut members = Members { voters, learners, witnesses };
        let mut promote = promote;
        match self {
            Self::Add(node) | Self::AddWitness(node) => {
                if !members.voters.contains(node) {
                    members.learners.insert(*node);
                    promote.insert(*node);
                }
                if matches!(self, Self::AddWitness(_)) {
                    members.witnesses.insert(*node);
                }
            }
            Self::AddLearner(node) if members.voters.contains(node) => {
                return Err(ChangeError::Unknown(*node));
            }
            Self::AddLearner(node) => {
                members.learners.insert(*node);
                promote.remove(node);
            }
            Self::Promote(node) => members.promote(*node)?,
            Self::Demote(node) => {
                take(&mut members.voters, *node)?;
                members.learners.insert(*node);
            }
            Self::Remove(node) => members.remove(*node)?,
            Self::Replace { old, new } => {
                take(&mut members.voters, *old)?;
                members.witnesses.remove(old);
                members.promote(*new)?;
            }
            Self::Set(set) => members = set.clone(),
            Self::Explicit(change) => return change.members(before),
        }
        promote.retain(|node| members.learners.contains(node));
        Ok((members, promote))
    }
}

impl Members {
    fn promote(&mut self, node: NodeId) -> Result<(), ChangeError> {
        take(&mut self.learners, node)?;
        self.voters.insert(node);
        Ok(())
    }

    fn remove(&mut self, node: NodeId) -> Result<(), ChangeError> {
        self.witnesses.remove(&node);
        if self.voters.remove(&node) { Ok(()) } else { take(&mut self.learners, node) }
    }
}

impl Membership {
    /// Returns the next membership on the way to `members`. It has no joint state if every old
    /// majority overlaps every new one.
    fn towards(&self, members: Members, promote: BTreeSet<NodeId>, is_explicit: bool) -> Self {
        let Members { voters, learners, witnesses } = members;
        let changes = self.voters.symmetric_difference(&voters).count();
        let is_direct = changes == 0 || (changes == 1 && self.rule == Rule::Majority);
        let settled = Self { voters, learners, witnesses, promote, ..self.clone() };
        if is_direct && !is_explicit {
            return settled;
        }
        let (learners_next, learners) =
            settled.learners.iter().partition(|node| self.voters.contains(node));
        Self {
            outgoing: self.voters.clone(),
            learners,
            learners_next,
            witnesses: settled.witnesses.union(&self.witnesses).copied().collect(),
            is_explicit,
            ..settled
        }
    }

    /// Returns the membership that follows this joint one.
    pub(crate) fn settled(&self) -> Self {
        let learners: BTreeSet<NodeId> =
            self.learners.union(&self.learners_next).copied().collect();
        let is_member = |node: &&NodeId| self.voters.contains(node) || learners.contains(node);
        Self {
            witnesses: self.witnesses.iter().filter(is_member).copied().collect(),
            outgoing: BTreeSet::new(),
            learners_next: BTreeSet::new(),
            is_explicit: false,
            learners,
            ..self.clone()
        }
    }
}

/// Rejects members that no cluster can have, and changes that this cluster cannot make.
fn check(members: &Members, before: &Membership) -> Result<(), ChangeError> {
    let Members { voters, learners, witnesses } = members;
    if voters.len() + learners.len() > MEMBERS_MAX {
        return Err(ChangeError::TooMany { max: MEMBERS_MAX });
    }
    if voters.is_subset(witnesses) {
        return Err(ChangeError::LastVoter);
    }
    let is_member = |node: &NodeId| voters.contains(node) || learners.contains(node);
    let stranger = witnesses.iter().find(|node| !is_member(node));
    if let Some(node) = stranger.or_else(|| voters.intersection(learners).next()) {
        return Err(ChangeError::Unknown(*node));
    }
    let is_turned = |node: &&NodeId| witnesses.contains(node) != before.witnesses.contains(node);
    let mut stay = before.nodes().filter(is_member);
    stay.find(|node| is_turned(&node)).map_or(Ok(()), |node| Err(ChangeError::Witness(node)))
}

fn take(nodes: &mut BTreeSet<NodeId>, node: NodeId) -> Result<(), ChangeError> {
    if nodes.remove(&node) { Ok(()) } else { Err(ChangeError::Unknown(node)) }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Add(node) => write!(f, "add {node}"),
            Self::AddLearner(node) => write!(f, "add learner {node}"),
            Self::AddWitness(node) => write!(f, "add witness {node}"),
            Self::Promote(node) => write!(f, "promote {node}"),
            Self::Demote(node) => write!(f, "demote {node}"),
            Self::Remove(node) => write!(f, "remove {node}"),
            Self::Replace { old, new } => write!(f, "replace {old} by {new}"),
            Self::Set(members) => {
                let count = members.voters.len();
                write!(f, "set {count} voters, {} learners", members.learners.len())
            }
            Self::Explicit(change) => write!(f, "{change}, explicitly"),
        }
    }
}

/// Far more than clusters have, and few enough for one message.
const MEMBERS_MAX: usize = 255;
