//! Plans the moves from the present placement of partitions to a balanced one, with as little
//! copying as possible.

mod balance;
mod batches;
mod leaders;
mod targets;

use std::fmt;

use quorate_core::NodeId;
use smallvec::SmallVec;
use thiserror::Error;

use self::balance::Board;
pub use self::batches::MoveLimit;
use crate::placement::{PreferenceList, index, number, sorted};
use crate::shares::Zones;
use crate::{Assignment, BuildError, Node, PartitionId};

/// The conditions that a plan must meet.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Goal {
    /// The number of nodes that hold each partition, at least 1.
    pub replicas: u8,
    /// Whether replicas are spread over zones.
    pub zones: ZoneRule,
    /// The number of partitions above its share that a node may keep if that saves moves. Usually
    /// 0, which gives the most even result.
    pub slack: u32,
}

/// The role of zones in a plan.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
#[non_exhaustive]
pub enum ZoneRule {
    /// The replicas of a partition are in as many zones as possible, even if the nodes are less
    /// even then.
    #[default]
    Spread,
    /// Zones have no effect.
    Ignore,
}

/// The changes that lead from one assignment to another.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Plan {
    target: Assignment,
    moves: Vec<Move>,
    drops: Vec<(PartitionId, NodeId)>,
    leader_changes: Vec<(PartitionId, NodeId)>,
    lower_bound: usize,
    zone_shortfall: u32,
}

/// The copy of one replica to a new node.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Move {
    /// The partition.
    pub partition: PartitionId,
    /// The node that can delete its replica once the copy is complete.
    ///
    /// `None` if no node gives up a replica, because one was lost with its node, or because the
    /// number of replicas grows. Copy the partition from any of its nodes.
    pub from: Option<NodeId>,
    /// The node that gets a replica.
    pub to: NodeId,
}

/// Why a plan cannot be made.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum PlanError {
    /// [`Goal::replicas`] is 0, which would delete all partitions.
    #[error("a partition needs at least one replica")]
    NoReplicas,
    /// There are fewer nodes than replicas of a partition. Add nodes, or reduce
    /// [`Goal::replicas`].
    #[error("{replicas} replicas need as many nodes, but only {nodes} have a weight above 0")]
    TooFewNodes {
        /// The requested number of replicas.
        replicas: u8,
        /// The number of nodes with a weight above 0.
        nodes: usize,
    },
    /// The list of nodes is invalid.
    #[error(transparent)]
    Nodes(#[from] BuildError),
}

/// Plans the changes from `current` to an assignment that meets `goal` on `nodes`.
///
/// Use it for the first placement, after nodes were added, removed or changed, and to change the
/// number of replicas. To drain a node, give it the weight 0.
///
/// Each node gets its share by weight, to within one partition, unless zones or the number of
/// replicas prevent it. Planning again from the result moves nothing. Takes about
/// O(partitions x nodes) time.
///
/// ```text
/// keep      replicas stay where they are, if their node and zone allow it
/// fill      missing replicas go to the nodes that are furthest below their target
/// balance   replicas move from nodes above their target to nodes below it, if necessary through
///           a chain of other nodes
/// lead      leaders are balanced among the replicas, which copies nothing
/// ```
///
/// Left out: plans that consider the size or the load of partitions. With many small partitions,
/// both even out.
///
/// # Errors
///
/// [`PlanError`], if `nodes` or `goal` are invalid.
///
/// # Examples
///
/// ```
/// use quorate_partitioning::{Assignment, Goal, Node, ZoneRule, plan};
///
/// let goal = Goal { replicas: 3, zones: ZoneRule::Spread, slack: 0 };
/// let four: Vec<Node> = (1..=4).map(Node::new).collect();
/// let first = plan(&Assignment::empty(32), &four, &goal)?;
///
/// // A fifth node gets its share of the 3 x 32 replicas, and no other replica moves.
/// let five: Vec<Node> = (1..=5).map(Node::new).collect();
/// let next = plan(first.target(), &five, &goal)?;
/// assert_eq!((next.moves().len(), next.lower_bound()), (19, 19));
/// # Ok::<(), quorate_partitioning::PlanError>(())
/// ```
#[doc(alias = "rebalance")]
pub fn plan(current: &Assignment, nodes: &[Node], goal: &Goal) -> Result<Plan, PlanError> {
    if goal.replicas == 0 {
        return Err(PlanError::NoReplicas);
    }
    let nodes = sorted(nodes.iter().copied())?;
    let holders = nodes.iter().filter(|node| !node.is_draining()).count();
    if holders < usize::from(goal.replicas) {
        return Err(PlanError::TooFewNodes { replicas: goal.replicas, nodes: holders });
    }
    let zones = Zones::new(&nodes, goal.replicas.into(), goal.zones == ZoneRule::Spread);
    let old: Vec<List> = current.iter().map(|(_, list)| places(list, &nodes)).collect();
    let mut board = Board::new(&nodes, &zones, goal, old);
    let lower_bound = board.keep();
    board.fill();
    board.balance();
    let lists = leaders::balanced(board.lists(), board.old(), nodes.len());
    let zone_shortfall = lists.iter().filter(|list| zones.has_pair(list)).count();
    let ids = |list: &List| list.iter().map(|node| nodes[index(*node)].id).collect();
    let target = Assignment::new(current.epoch + 1, lists.iter().map(ids));
    Ok(Plan::new(current, target, &nodes, lower_bound, number(zone_shortfall)))
}

/// The nodes that hold a partition, as indices of the list of nodes.
type List = SmallVec<[u32; 4]>;

/// Returns the indices of the nodes in `list`, without those that were removed or are draining.
fn places(list: &PreferenceList, nodes: &[Node]) -> List {
    let place = |id: &NodeId| nodes.binary_search_by_key(id, |node| node.id).ok();
    list.iter().filter_map(place).filter(|at| !nodes[*at].is_draining()).map(number).collect()
}

impl Plan {
    fn new(
        old: &Assignment,
        mut target: Assignment,
        nodes: &[Node],
        lower_bound: usize,
        zone_shortfall: u32,
    ) -> Self {
        let mut moves = Vec::new();
        let mut drops = Vec::new();
        let mut leader_changes = Vec::new();
        for ((partition, before), (_, after)) in old.iter().zip(target.iter()) {
            let is_there = |id: &&NodeId| nodes.binary_search_by_key(*id, |node| node.id).is_ok();
            let mut leaving =
                before.iter().filter(is_there).filter(|id| !after.contains(id)).copied();
            for to in after.iter().filter(|id| !before.contains(id)).copied() {
                moves.push(Move { partition, from: leaving.next(), to });
            }
            drops.extend(leaving.map(|id| (partition, id)));
            if !before.is_empty() && before.first() != after.first() {
                leader_changes.extend(after.first().map(|id| (partition, *id)));
            }
        }
        let moves = batches::spread(moves);
        if target.iter().eq(old.iter()) {
            target.epoch = old.epoch;
        }
        Self { target, moves, drops, leader_changes, lower_bound, zone_shortfall }
    }

    /// Returns the new assignment. If it differs from the old one, its epoch is greater by one.
    #[must_use]
    pub const fn target(&self) -> &Assignment {
        &self.target
    }

    /// Returns the replicas to copy. Moves that follow each other have different nodes where
    /// possible, so that many nodes can copy at the same time.
    #[must_use]
    pub fn moves(&self) -> &[Move] {
        &self.moves
    }

    /// Returns the replicas to delete after all moves, in addition to those that [`Move::from`]
    /// gives up.
    #[must_use]
    pub fn drops(&self) -> &[(PartitionId, NodeId)] {
        &self.drops
    }

    /// Returns the partitions whose leader changes, each with its new leader. Partitions that had
    /// no node before are not included.
    #[must_use]
    pub fn leader_changes(&self) -> &[(PartitionId, NodeId)] {
        &self.leader_changes
    }

    /// Returns the minimum number of moves of any plan for the same goal.
    ///
    /// It counts missing replicas, and replicas that nodes hold beyond their target. A plan may
    /// need more moves, because of zones or because a node cannot hold two replicas of a partition.
    ///
    /// The bound is loose when many replicas are lost at once, so a longer plan may still be
    /// optimal.
    #[must_use]
    pub const fn lower_bound(&self) -> usize {
        self.lower_bound
    }

    /// Returns the number of partitions that have two replicas in one zone, because there are too
    /// few zones. It is 0 if zones are ignored.
    #[must_use]
    pub const fn zone_shortfall(&self) -> u32 {
        self.zone_shortfall
    }

    /// Returns the moves in batches, to be carried out one after another.
    ///
    /// Within a batch, no node takes part in more moves than `limit` allows. A batch has at least
    /// one move, even if a limit is 0. No partition loses a replica on the way, if each move
    /// deletes the old replica only after the copy is complete.
    pub fn batches(&self, limit: &MoveLimit) -> impl Iterator<Item = &[Move]> {
        batches::cut(&self.moves, *limit)
    }
}

/// Prints the move as `p7: n1 -> n4`, or as `p7: -> n4` if no node gives up a replica.
impl fmt::Display for Move {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: ", self.partition)?;
        match self.from {
            Some(from) => write!(f, "{from} -> {}", self.to),
            None => write!(f, "-> {}", self.to),
        }
    }
}
