//! Recovers the ranges and the catalog after they have lost the disks of a majority.
//!
//! A recovery repairs no group. It stops all groups, and bootstraps a new *generation* of them on
//! the data in place. So it needs no catalog, and unfinished splits, moves and merges just end.
//!
//! ```text
//! survey    each running node lists its replicas; the operator confirms the plan
//! freeze    each survivor stores the new generation, and takes no part in Raft any more
//! replay    the most advanced replicas of each range apply their whole logs
//! install   each survivor replaces its catalog and its replicas, in one commit
//! ```
//!
//! A generation is the number of the first replicas of its catalog. It exceeds all earlier numbers,
//! and frames from directories with lower ones are dropped, which fences the lost nodes. It is also
//! the ballot: a node installs only the generation that it has stored last.
//!
//! | module | task |
//! |---|---|
//! | `plan`, `choice` | the view of the operator, and the source of each key |
//! | `relay/recovery`, `relay/coordinator` | the work of each survivor, and of the one that leads |
//! | `state/recovery`, `node/recovery` | the commits, and the requests of the operator |
//!
//! Source: the loss-of-quorum recovery of `CockroachDB` chooses its replicas in a similar way.

mod choice;
mod plan;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use quorate_consensus::LogId;
use quorate_consensus::groups::ReplicaId;
use quorate_partitioning::range_map::KeyRange;

use crate::catalog::Member;
use crate::descriptor::Descriptor;

pub(crate) use choice::Choice;
pub use plan::RecoveryPlan;
pub(crate) use plan::{Condition, wait_for_end};

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum RecoveryMessage {
    /// Asks for an inventory, and changes nothing.
    Survey {
        round: u64,
    },
    /// Freezes the receiver. Once it is frozen, the replicas `replay` apply their logs, and the
    /// halted replicas `skip` leave out one command.
    Freeze {
        generation: u32,
        replay: Vec<u32>,
        skip: Vec<u32>,
    },
    Inventory {
        round: u64,
        inventory: Box<Inventory>,
    },
    /// Asks a node of the new generation for the assignment.
    Fetch,
    Install {
        assignment: Arc<Assignment>,
    },
    /// Answers the frames of an earlier generation.
    Fenced {
        generation: u32,
    },
}

/// The inventories, by their nodes.
pub(crate) type Survey = BTreeMap<u32, Inventory>;

/// All that a recovery needs to know about one node.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Inventory {
    /// The node, as it describes itself.
    pub(crate) own: Member,
    /// The generation for which it is durably frozen.
    pub(crate) frozen_for: Option<u32>,
    /// Whether it coordinates a recovery, or is between two steps of one.
    pub(crate) is_active: bool,
    /// The highest number of a replica or a generation that it knows.
    pub(crate) last_number: u32,
    pub(crate) members: Vec<(u32, Member)>,
    pub(crate) catalog: Survivor,
    pub(crate) replicas: Vec<Survivor>,
}

/// A replica on a running node.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Survivor {
    pub(crate) number: u32,
    /// As far as the log is applied.
    pub(crate) descriptor: Descriptor,
    /// The end of its log.
    pub(crate) last: LogId,
    /// The voters at that end: one set, or two in joint consensus.
    pub(crate) voter_sets: Vec<Vec<ReplicaId>>,
    /// Whether the store has committed the whole log.
    pub(crate) is_replayed: bool,
    /// Whether a crash may have cut acknowledged entries from the log, or the data have diverged.
    pub(crate) is_in_doubt: bool,
    /// Whether a command has failed, so that the replay must skip it.
    pub(crate) is_halted: bool,
    /// Replicas with the same log differ if one has applied a command that the other has skipped.
    pub(crate) skip_count: u64,
    /// If it has stopped serving for a merge: the epoch at which its left neighbor takes its keys.
    pub(crate) merge_epoch: Option<u64>,
}

/// The first state of a new generation.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Assignment {
    pub(crate) generation: u32,
    /// The epoch of all ranges, which exceeds all earlier ones.
    pub(crate) epoch: u64,
    /// The time for `after_restore`, since 1970.
    pub(crate) millis: u64,
    /// The survivors have the generation as their number. The lost nodes have 0, and join anew.
    pub(crate) members: Vec<(u32, Member)>,
    /// They cover all keys in order. Their ids follow the generation.
    pub(crate) ranges: Vec<NewRange>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct NewRange {
    pub(crate) keys: KeyRange,
    /// The equal replicas whose data continue.
    pub(crate) sources: Vec<ReplicaId>,
    pub(crate) may_lose_writes: bool,
}

/// The step of a recovery that a store has reached.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Progress {
    Frozen {
        generation: u32,
    },
    /// `after_restore` runs, which may take many commits. A start continues with this step.
    Installing {
        assignment: Arc<Assignment>,
    },
    /// The assignment stays, for a survivor that has missed it.
    Installed {
        assignment: Arc<Assignment>,
    },
}

impl Assignment {
    /// Returns whether the ranges cover all keys in order, and have valid ids and voters.
    pub(crate) fn is_valid(&self) -> bool {
        let mut next = Some(&[][..]);
        for NewRange { keys, sources, .. } in &self.ranges {
            if next != Some(&keys.start) || !keys.contains(&keys.start) || sources.is_empty() {
                return false;
            }
            next = keys.end.as_deref();
        }
        next.is_none() && self.epoch > 0 && self.generation < u32::MAX - NUMBER_GAP
    }
}

impl fmt::Display for RecoveryMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Survey { round } => write!(f, "Survey round={round}"),
            Self::Freeze { generation, replay, .. } => {
                write!(f, "Freeze generation={generation} replay={}", replay.len())
            }
            Self::Inventory { round, .. } => write!(f, "Inventory round={round}"),
            Self::Fetch => f.write_str("Fetch"),
            Self::Install { assignment } => {
                write!(f, "Install generation={}", assignment.generation)
            }
            Self::Fenced { generation } => write!(f, "Fenced generation={generation}"),
        }
    }
}

/// The lost nodes may have issued numbers and epochs that no survivor knows, but not so many.
pub(crate) const NUMBER_GAP: u32 = 1 << 20;
/// The number of the source of keys that have no replica left.
pub(crate) const NO_DATA: u32 = 0;
