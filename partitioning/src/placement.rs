//! The [`Placement`] trait, which maps keys to nodes, and the types that its implementations share.
//! A *token* is the 64-bit hash of a key.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Deref;

use quorate_core::NodeId;
use smallvec::SmallVec;
use thiserror::Error;

use crate::hash::rehash;

/// A mapping from keys to nodes.
///
/// # Choosing a placement
///
/// - For a data store, use a [`Ring`](crate::Ring). Nodes that know the same members compute the
///   same `hashed` ring. An `allocated` ring is more even, but depends on the order of changes, so
///   you must distribute the ring itself.
/// - For proxies and caches, use [`Maglev`](crate::Maglev). When a node leaves, its keys do not go
///   to the second node of their preference lists. If that node should hold a warm copy, use `Ring`
///   or `Rendezvous`.
/// - For shards of equal weight, use [`JumpNodes`](crate::JumpNodes).
/// - For a few nodes, or for exact weights, use [`Rendezvous`](crate::Rendezvous).
///
/// | placement | peak load | memory | lookup, after hashing |
/// |---|---|---|---|
/// | `Ring::hashed(160)` | 1.2 | up to 16 bytes per point | one or two cache lines |
/// | `Ring::allocated(16, 3)` | below 1.13 | a tenth of that | one or two cache lines |
/// | `Maglev` | 1.001 | 2 bytes for each of 65,537 entries | one cache line |
/// | `JumpNodes` | 1.03 | the list of nodes | O(log nodes) |
/// | `Rendezvous` | 1.03 | the list of nodes | O(nodes) |
///
/// The peak load is the expected load of the fullest of 100 nodes, relative to its share. The last
/// two rows assume a million keys. The allocated ring was measured with 25 nodes, counting all
/// three replicas. `cargo test -p quorate-partitioning quality` checks bounds on these loads.
///
/// # Invariants
///
/// - At least one node has a weight above 0.
/// - The same nodes, settings and keys give the same answers on every platform, in whatever order
///   the nodes were passed to the constructor.
/// - A preference list never contains a node twice.
///
/// # Examples
///
/// ```
/// use quorate_partitioning::{Node, Placement as _, Ring};
///
/// let ring = Ring::hashed(160).nodes((1..=5).map(Node::new)).build()?;
/// let replicas = ring.preference_list(b"user:17", 3);
/// assert_eq!(replicas.len(), 3);
/// assert_eq!(replicas[0], ring.owner(b"user:17"));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub trait Placement {
    /// Returns the node that owns `key`.
    fn owner(&self, key: &[u8]) -> NodeId;

    /// Returns `count` different nodes for the replicas of `key`, the owner first.
    ///
    /// If fewer nodes have a weight above 0, the list has all of these. It is empty if `count` is
    /// 0.
    fn preference_list(&self, key: &[u8], count: usize) -> PreferenceList;

    /// Returns a node to try for `key`, for callers that move on when a node is full or down.
    /// Attempt 0 returns the owner. Later attempts may return the same node more than once.
    fn candidate(&self, key: &[u8], attempt: u32) -> NodeId;

    /// Returns all nodes in the order of their ids, including those with a weight of 0.
    fn nodes(&self) -> &[Node];
}

/// A node of a placement.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Node {
    /// The id.
    pub id: NodeId,
    /// The share of the node, relative to others.
    #[cfg_attr(feature = "serde", serde(default))]
    pub weight: Weight,
    /// The failure domain of the node. With `None`, the node counts as a zone of its own.
    pub zone: Option<ZoneId>,
}

/// The share of a node, relative to others.
///
/// A node of weight 2 gets twice as many keys as a node of weight 1. A node of weight 0 gets none.
/// Set the weight to 0 to drain a node.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Weight(pub u32);

/// Identifies a zone: nodes that fail together, such as those of a rack, a building or a region.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct ZoneId(pub u32);

/// A list of different nodes, the preferred one first. Lists of up to eight nodes need no
/// allocation.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(from = "Vec<NodeId>"))]
pub struct PreferenceList(SmallVec<[NodeId; 8]>);

/// Why a placement cannot be built from the given nodes and settings.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum BuildError {
    /// No node has a weight above 0, or no node of a ring has a point. Add a node, or give it a
    /// weight.
    #[error("no node has capacity")]
    NoCapacity,
    /// Two nodes have the same id.
    #[error("{id} was given twice")]
    DuplicateNode {
        /// The id.
        id: NodeId,
    },
    /// A weight is greater than [`Weight::MAX`]. Divide all weights by the same number.
    #[error("{id} has the weight {weight}, but the maximum is {max}", weight = weight.0)]
    WeightTooLarge {
        /// The node.
        id: NodeId,
        /// Its weight.
        weight: Weight,
        /// The maximum.
        max: u32,
    },
    /// The nodes have different weights, which [`JumpNodes`](crate::JumpNodes) does not support.
    #[error("{id} has the weight {weight}, but all weights must be equal", weight = weight.0)]
    WeightsDiffer {
        /// A node whose weight differs from that of the first one.
        id: NodeId,
        /// Its weight.
        weight: Weight,
    },
    /// A setting is too small or too large.
    #[error("{setting}: {found} is not between {min} and {max}")]
    OutOfRange {
        /// The name of the setting.
        setting: &'static str,
        /// Its value.
        found: u64,
        /// The minimum.
        min: u64,
        /// The maximum.
        max: u64,
    },
    /// Explicit tokens were passed to a ring that computes its own, or a node of a
    /// [`Ring::with_tokens`](crate::Ring::with_tokens) has none.
    #[error("{id} was given {found} tokens, which does not fit this kind of ring")]
    Tokens {
        /// The node.
        id: NodeId,
        /// The number of tokens that were given.
        found: usize,
    },
    /// The size of a table must be a prime number, such as 65,537 or 655,373.
    #[error("{size} is not a prime number")]
    NotPrime {
        /// The size.
        size: u32,
    },
}

/// Why a placement cannot be changed. Nothing has changed.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum ChangeError {
    /// There is no such node.
    #[error("{id} is not in the placement")]
    UnknownNode {
        /// The id that was given.
        id: NodeId,
    },
    /// The changed placement cannot be built.
    #[error(transparent)]
    Build(#[from] BuildError),
}

impl Node {
    /// Makes a node of weight 1 without a zone.
    #[must_use]
    pub fn new(id: impl Into<NodeId>) -> Self {
        Self { id: id.into(), weight: Weight::ONE, zone: None }
    }

    /// Sets the weight.
    #[must_use]
    pub const fn with_weight(mut self, weight: u32) -> Self {
        self.weight = Weight(weight);
        self
    }

    /// Sets the zone.
    #[must_use]
    pub const fn in_zone(mut self, zone: u32) -> Self {
        self.zone = Some(ZoneId(zone));
        self
    }

    /// Returns whether the weight is 0, so that the node holds nothing.
    #[must_use]
    pub const fn is_draining(&self) -> bool {
        self.weight.0 == 0
    }
}

impl Weight {
    /// The default weight.
    pub const ONE: Self = Self(1);
    /// The maximum weight.
    pub const MAX: Self = Self(1_000_000);
}

impl Default for Weight {
    fn default() -> Self {
        Self::ONE
    }
}

/// Sorts the nodes by id, and checks that they can form a placement.
pub(crate) fn sorted(nodes: impl IntoIterator<Item = Node>) -> Result<Vec<Node>, BuildError> {
    let mut nodes: Vec<Node> = nodes.into_iter().collect();
    nodes.sort_by_key(|node| node.id);

    if let Some(pair) = nodes.windows(2).find(|pair| pair[0].id == pair[1].id) {
        return Err(BuildError::DuplicateNode { id: pair[0].id });
    }
    if let Some(Node { id, weight, .. }) = nodes.iter().find(|node| node.weight > Weight::MAX) {
        return Err(BuildError::WeightTooLarge { id: *id, weight: *weight, max: Weight::MAX.0 });
    }
    if nodes.iter().all(Node::is_draining) {
        return Err(BuildError::NoCapacity);
    }
    Ok(nodes)
}

/// Returns the index of `id` in `nodes`, which must be sorted by id.
pub(crate) fn find(nodes: &[Node], id: NodeId) -> Result<usize, ChangeError> {
    nodes.binary_search_by_key(&id, |node| node.id).map_err(|_| ChangeError::UnknownNode { id })
}

/// Widens a stored `u32` count or position for use as an index.
#[inline]
pub(crate) fn index(number: u32) -> usize {
    usize::try_from(number).expect("the items that it counts are in memory")
}

/// Narrows an index to the `u32` in which it is stored. Constructors reject more than 2^32 items.
#[inline]
pub(crate) fn number(index: usize) -> u32 {
    u32::try_from(index).expect("there are no more than 2^32")
}

/// Returns the token to look up for `attempt`: the original at first, and a rehashed one for
/// retries.
#[inline]
pub(crate) fn candidate_token(token: u64, attempt: u32) -> u64 {
    if attempt == 0 { token } else { rehash(token, attempt.into()) }
}

/// Returns the first `count` distinct nodes of `candidates`. Only a bounded number of candidates is
/// examined. If these are not enough, the list is completed from `nodes`, in order.
pub(crate) fn first_distinct(
    candidates: impl Iterator<Item = NodeId>,
    nodes: &[Node],
    count: usize,
) -> PreferenceList {
    let count = count.min(nodes.len());
    let fallback = nodes.iter().filter(|node| !node.is_draining()).map(|node| node.id);
    let mut list = PreferenceList::default();
    for id in candidates.take(CANDIDATES_MAX * count).chain(fallback) {
        if !list.contains(&id) {
            list.push(id);
            if list.len() == count {
                break;
            }
        }
    }
    list
}

impl PreferenceList {
    pub(crate) fn push(&mut self, id: NodeId) {
        self.0.push(id);
    }
}

impl Deref for PreferenceList {
    type Target = [NodeId];

    fn deref(&self) -> &[NodeId] {
        &self.0
    }
}

/// Removes duplicates, keeping the first occurrence of each id.
impl FromIterator<NodeId> for PreferenceList {
    fn from_iter<I: IntoIterator<Item = NodeId>>(ids: I) -> Self {
        let mut list = Self::default();
        for id in ids {
            if !list.contains(&id) {
                list.push(id);
            }
        }
        list
    }
}

/// Removes duplicates, keeping the first occurrence of each id.
impl From<Vec<NodeId>> for PreferenceList {
    fn from(mut ids: Vec<NodeId>) -> Self {
        // Lists from serde may be long, and `collect` takes quadratic time.
        let mut seen = BTreeSet::new();
        ids.retain(|id| seen.insert(*id));
        Self(ids.into())
    }
}

impl<'a> IntoIterator for &'a PreferenceList {
    type Item = &'a NodeId;
    type IntoIter = std::slice::Iter<'a, NodeId>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

quorate_core::id_from_str!(ZoneId, "z");

impl fmt::Display for ZoneId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "z{}", self.0)
    }
}

/// Prints the list as `n3,n1,n2`.
impl fmt::Display for PreferenceList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, id) in self.iter().enumerate() {
            let comma = if at == 0 { "" } else { "," };
            write!(f, "{comma}{id}")?;
        }
        Ok(())
    }
}

/// The number of candidates to try for each requested node. Even if all of 10,000 nodes of equal
/// weight are requested, one of them is missed only about once in a thousand lists.
const CANDIDATES_MAX: usize = 16;
