//! Decides which side of a network partition continues, and which side stops.
//!
//! Source: the strategies of the Split Brain Resolver in the documentation of Apache Pekko (2023).
//!
//! ```text
//!     n1  n2  n3      |      n4  n5          each side decides alone, by KeepMajority
//!   DownUnreachable   |   DownReachable      both name n4 and n5
//! ```
//!
//! [`decide`] compares the sides in one view of the cluster. [`Resolver`] builds that view from
//! [`Change`](crate::Change)s, and waits until it is stable.
//!
//! At most one side continues if all nodes use the same strategy, and count the same members.
//! All sides may stop. Sides decide at different times, so a decision is no lock.
//! Stopping a node, and the lease of [`Strategy::LeaseMajority`], are left to the caller.
//!
//! # Examples
//!
//! ```
//! use quorate_membership::NodeId;
//! use quorate_membership::split_brain::{Decision, Observed, Standing, Strategy, decide};
//!
//! let cluster = [1, 2, 3].map(|id| Observed {
//!     node: NodeId(id),
//!     joined: id,
//!     standing: Standing::Up,
//!     is_reachable: id != 3,
//!     is_indirect: false,
//!     is_counted: true,
//! });
//! let decision = decide(Strategy::KeepMajority, &cluster);
//! assert_eq!(decision, Decision::DownUnreachable);
//! assert_eq!(decision.nodes_to_down(&cluster), [NodeId(3)]);
//! ```

mod resolver;

use quorate_core::NodeId;

pub use resolver::Resolver;

/// The rule that chooses the side that continues. All members need the same one.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(deny_unknown_fields, rename_all = "snake_case"))]
pub enum Strategy {
    /// The side with more than half of the counted members continues. Of two halves, the one with
    /// the lowest id continues.
    KeepMajority,
    /// The side with the oldest counted member continues, for example because it runs a singleton.
    KeepOldest {
        /// Whether the oldest member loses if it is alone against two or more. Without this
        /// setting, its crash stops the whole cluster.
        down_if_alone: bool,
    },
    /// A side with enough counted members continues. Suits clusters of a fixed size.
    StaticQuorum {
        /// The number of members that a side needs. With `2 * size` or more counted members, two
        /// sides could continue, so all stop.
        size: usize,
    },
    /// The side that gets a lease from an outside service continues. The majority asks first.
    LeaseMajority,
    /// No side continues.
    DownAll,
}

/// A member, as the deciding node sees it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Observed {
    /// The id.
    pub node: NodeId,
    /// The order of joining. The member with the least `(joined, node)` is the oldest.
    pub joined: u64,
    /// How far the member has joined or left.
    pub standing: Standing,
    /// Whether the member is on the side of the deciding node.
    pub is_reachable: bool,
    /// Whether the member is unreachable for some nodes, but heard by others. It is always downed.
    pub is_indirect: bool,
    /// Whether the member counts when sides are compared, for example because of its role.
    pub is_counted: bool,
}

/// How far a member has joined or left. Only members that are `Up` or `Leaving` are counted.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum Standing {
    /// The member is new. The other side may already see it as `Up`.
    Joining,
    /// The member is a full member.
    Up,
    /// The member hands its work over. The other side may already see it as `Exiting`.
    Leaving,
    /// The member stops by itself.
    Exiting,
    /// The member was downed earlier.
    Down,
}

/// The action of the side that decides.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a caller must carry out every decision")]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum Decision {
    /// There is no partition.
    Stay,
    /// This side continues, except for its indirect members.
    DownUnreachable,
    /// This side stops.
    DownReachable,
    /// All members stop, because no side can continue safely.
    DownAll,
    /// This side asks for the lease at once. It continues if it gets the lease, and stops if not.
    AcquireNow,
    /// As `AcquireNow`, but after a delay that lets the majority ask first.
    AcquireLate,
}

/// Returns the action of the reachable side. `cluster` has each member once, including the deciding
/// node, in any order. Takes O(members) time.
#[must_use]
pub fn decide(strategy: Strategy, cluster: &[Observed]) -> Decision {
    // Without a partition, only indirect members must stop.
    if cluster.iter().all(|member| member.is_reachable) {
        let has_indirect = cluster.iter().any(|member| member.is_indirect);
        return if has_indirect { Decision::DownUnreachable } else { Decision::Stay };
    }
    let Some(sides) = Sides::new(cluster, &[Standing::Up, Standing::Leaving]) else {
        return Decision::DownAll;
    };
    let wins = |sides: Sides| match strategy {
        Strategy::KeepOldest { down_if_alone } => sides.wins_by_age(down_if_alone),
        _ => sides.wins_by_number(),
    };
    let total = sides.reachable + sides.unreachable;
    match strategy {
        Strategy::DownAll => Decision::DownAll,
        // The cluster is so large that both sides could have a quorum.
        Strategy::StaticQuorum { size } if total / 2 >= size => Decision::DownAll,
        Strategy::StaticQuorum { size } if sides.reachable >= size => Decision::DownUnreachable,
        Strategy::StaticQuorum { .. } => Decision::DownReachable,
        Strategy::LeaseMajority if wins(sides) => Decision::AcquireNow,
        Strategy::LeaseMajority => Decision::AcquireLate,
        // `KeepMajority` and `KeepOldest` remain. This side has lost.
        _ if !wins(sides) => Decision::DownReachable,
        // This side wins, however the other side counts the members that join or leave.
        _ if Sides::worst_case(cluster).is_some_and(wins) => Decision::DownUnreachable,
        // Both sides might count themselves as the winner.
        Strategy::KeepMajority | Strategy::KeepOldest { .. } => Decision::DownAll,
    }
}

impl Decision {
    /// Returns the members that must stop, by id. Members that are `Exiting` or `Down` are left
    /// out.
    ///
    /// For `AcquireNow` and `AcquireLate`, the result applies if this side gets the lease.
    /// Otherwise, that of `DownReachable` applies.
    #[must_use]
    pub fn nodes_to_down(self, cluster: &[Observed]) -> Vec<NodeId> {
        let must_stop = |member: &&Observed| match self {
            _ if matches!(member.standing, Standing::Exiting | Standing::Down) => false,
            Self::Stay => false,
            Self::DownAll => true,
            Self::DownReachable => member.is_reachable || member.is_indirect,
            Self::DownUnreachable | Self::AcquireNow | Self::AcquireLate => {
                !member.is_reachable || member.is_indirect
            }
        };
        let mut nodes: Vec<_> = cluster.iter().filter(must_stop).map(|it| it.node).collect();
        nodes.sort_unstable();
        nodes
    }
}

/// The counted members of both sides.
#[derive(Clone, Copy)]
struct Sides {
    reachable: usize,
    unreachable: usize,
    is_lowest_reachable: bool,
    is_oldest_reachable: bool,
}

impl Sides {
    /// Counts the members with one of `standings`. Returns `None` if there are none.
    fn new(cluster: &[Observed], standings: &[Standing]) -> Option<Self> {
        let counted =
            || cluster.iter().filter(|it| it.is_counted && standings.contains(&it.standing));
        Some(Self {
            reachable: counted().filter(|it| it.is_reachable).count(),
            unreachable: counted().filter(|it| !it.is_reachable).count(),
            is_lowest_reachable: counted().min_by_key(|it| it.node)?.is_reachable,
            is_oldest_reachable: counted().min_by_key(|it| (it.joined, it.node))?.is_reachable,
        })
    }

    /// Counts as the other side may do, if it has seen joins and departures that this side missed.
    fn worst_case(cluster: &[Observed]) -> Option<Self> {
        let most = Self::new(cluster, &[Standing::Joining, Standing::Up, Standing::Leaving])?;
        Some(Self { unreachable: most.unreachable, ..Self::new(cluster, &[Standing::Up])? })
    }

    const fn wins_by_number(self) -> bool {
        let is_tie = self.unreachable == self.reachable;
        if is_tie { self.is_lowest_reachable } else { self.reachable > self.unreachable }
    }

    const fn wins_by_age(self, down_if_alone: bool) -> bool {
        if self.is_oldest_reachable {
            !(down_if_alone && self.reachable == 1 && self.unreachable >= 2)
        } else {
            down_if_alone && self.unreachable == 1 && self.reachable >= 2
        }
    }
}
