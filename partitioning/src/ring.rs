//! Consistent hashing with virtual nodes.

// This file has the ring and its lookups. `build` creates and changes rings, `allocated` chooses
// points that balance the load, `walk` selects replicas, `diff` compares two rings, and `wire` has
// the binary format.

mod allocated;
mod build;
mod diff;
mod walk;
mod wire;

use quorate_core::NodeId;

pub use self::build::RingBuilder;
pub use self::diff::{RangeMove, TokenRange};
use crate::hash::KeyHash;
use crate::placement::{PreferenceList, Weight, find, index, sorted};
use crate::{BuildError, ChangeError, Node, Placement, Xxh3};

/// A placement by consistent hashing with virtual nodes.
///
/// A key hashes to a *token*, one of 2^64 positions on a ring. Each node has several *points*
/// (virtual nodes) on that ring, and a token belongs to the node of the next point.
///
/// ```text
/// point    0 ----- 17:n2 ------ 40:n1 --- 52:n2 ---------- 90:n3 ----> 2^64, which is 0 again
/// owner       n2          n1         n2            n3             n2
/// ```
///
/// A point also owns the token at its own position. If two nodes have a point at the same token,
/// the node with the lower id owns it until that node is removed.
///
/// The three kinds of rings choose their points differently, which determines what the processes of
/// a cluster must share to agree:
///
/// - [`hashed`](Ring::hashed): the list of nodes.
/// - [`allocated`](Ring::allocated): the ring itself.
/// - [`with_tokens`](Ring::with_tokens): the list of nodes and their tokens.
///
/// For nodes that have names, use [`HashRing`](crate::HashRing) or [`NodeId::from_name`]. Never
/// number them by their position in a list: removing one would then move almost all keys.
///
/// Sources: Karger et al., "Consistent Hashing and Random Trees" (1997); `DeCandia` et al.,
/// "Dynamo: Amazon's Highly Available Key-value Store" (2007), 4.2 and 6.2.
///
/// A ring is immutable. Methods such as [`Ring::with_node`] return a new one.
///
/// # Invariants
///
/// - Points are sorted by their tokens, and then by the ids of their nodes.
/// - Nodes are sorted by their ids, and at least one has a point.
///
/// # Binary format
///
/// Nodes use this format to share a ring, and to check that they have the same one.
///
/// ```text
/// version u8 = 1 | length of the name u8 | name of the hash | check u64
/// source u8: 1 hashed, 2 allocated, 3 given | per_node u32 | weight_unit u32 | replicas u8
/// number of nodes u32 | for each: id u64 | weight u32 | has a zone u8: 0 or 1 | zone u32, if 1
/// number of points u32 | for each: token u64 | node u32, as an index of the nodes
/// checksum u64: XXH64 with the seed 0, of all bytes before it
/// ```
///
/// Numbers are big-endian. `check` is the result of applying the ring's hash function to its own
/// name. It reveals a reader that uses another seed or another version of that function.
///
/// # Examples
///
/// ```
/// use quorate_partitioning::{Node, Placement as _, Ring};
///
/// let ring = Ring::hashed(160).nodes((1..=4).map(Node::new)).build()?;
/// let replicas = ring.preference_list(b"user:17", 3);
/// assert_eq!((replicas.len(), replicas[0]), (3, ring.owner(b"user:17")));
///
/// // Keys move only to the new node.
/// let larger = ring.with_node(Node::new(5))?;
/// assert!(ring.diff(&larger, 1).all(|moved| moved.to.0 == 5));
/// # Ok::<(), quorate_partitioning::ChangeError>(())
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Ring<H = Xxh3> {
    /// The tokens of all points.
    tokens: Box<[u64]>,
    /// The node of each point, as an index of `nodes`.
    owners: Box<[u32]>,
    /// An index that narrows the search for a token.
    ///
    /// The token space is divided into equal buckets, as many as there are points, rounded down to
    /// a power of two. The points in bucket `b` are `tokens[starts[b]..starts[b + 1]]`.
    starts: Box<[u32]>,
    /// The bucket of a token is `token >> 1 >> shift`. A ring with one bucket needs a shift by 64
    /// bits, which would overflow in a single step.
    shift: u32,
    nodes: Box<[Node]>,
    /// The numbers of nodes and zones that have points, so a search for replicas knows when to
    /// stop.
    extent: walk::Extent,
    source: Source,
    pub(crate) hash: H,
}

/// How the ring chooses its points. A node gets `per_node` points for each `weight_unit` of weight.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Source {
    /// Points are hashes of the id of their node.
    Hashed { per_node: u32, weight_unit: u32 },
    /// Points are chosen to even out the load of all nodes.
    Allocated { per_node: u32, weight_unit: u32, replicas: u8 },
    /// Points are given by the caller.
    Given,
}

impl Ring {
    /// Returns a builder of a ring whose points are hashes of node ids. Processes with the same
    /// nodes build the same ring.
    ///
    /// More points make the ring more even. With 160 points for each node, the fullest of 100 nodes
    /// holds 1.2 times its share. With 1,000 points, it holds 1.08 times its share.
    pub const fn hashed(points_per_node: u32) -> RingBuilder {
        RingBuilder::new(Source::Hashed { per_node: points_per_node, weight_unit: 1 })
    }

    /// Returns a builder of a ring whose points are chosen to even out the load of all nodes, if
    /// each key has `replicas` replicas. 16 points for each node are as even as 1,000 hashed ones,
    /// counting all replicas. The loads of owners alone are less even.
    ///
    /// The points depend on the order in which nodes were added and removed. Build the ring once,
    /// and share it in its binary format, by [`Wire`](quorate_core::Wire). Adding a node takes
    /// about 100 us for each token, and more if the fullest nodes have many points.
    ///
    /// The points of a node are added one by one. Each one divides a range of a node that holds
    /// much more than its share, at the token that brings both nodes closest to their shares:
    ///
    /// ```text
    ///   .. --- a ------------- b --- ..      b holds too much, as the first or as a later replica
    ///   .. --- a --- new ----- b --- ..      new gets the tokens between a and new, and replaces b
    ///                                        in the preference lists of some ranges before them
    /// ```
    ///
    /// Source: Apache Cassandra, CASSANDRA-7032 (2015), for the measure of evenness. Cassandra
    /// divides a range in the middle, while this method computes the best token.
    pub const fn allocated(tokens_per_node: u32, replicas: u8) -> RingBuilder {
        let per_node = tokens_per_node;
        RingBuilder::new(Source::Allocated { per_node, weight_unit: 1, replicas })
    }

    /// Returns a builder of a ring with given tokens, such as those of Cassandra or of `Ketama`.
    pub const fn with_tokens() -> RingBuilder {
        RingBuilder::new(Source::Given)
    }
}

impl<H: KeyHash> Ring<H> {
    /// Returns the node that owns `token`.
    #[must_use]
    pub fn owner_at(&self, token: u64) -> NodeId {
        self.nodes[index(self.owners[self.position(token)])].id
    }

    /// Returns `count` different nodes for the replicas of `token`, the owner first. The others
    /// follow in the order of their points. If fewer nodes have points, the list has all of them.
    ///
    /// If nodes have zones, each node of the list is in a different zone. If there are fewer zones
    /// than `count`, the nodes that were skipped follow at the end. The time grows with `count` and
    /// with the number of points that are visited.
    #[must_use]
    pub fn preference_list_at(&self, token: u64, count: usize) -> PreferenceList {
        let clockwise = self.clockwise(self.position(token));
        let replicas = walk::replicas(clockwise, &self.nodes, self.extent, count);
        replicas.into_iter().map(|replica| self.nodes[replica].id).collect()
    }

    /// Returns the number of tokens that each node owns, without replicas. The sum is 2^64. Takes
    /// O(points) time.
    pub fn ownership(&self) -> impl Iterator<Item = (NodeId, u128)> {
        let mut owned = vec![0; self.nodes.len()];

        // The range of the first point wraps around, and starts at the last point.
        let mut previous = self.tokens[self.tokens.len() - 1];
        for (at, (end, owner)) in self.tokens.iter().zip(&self.owners).enumerate() {
            // A range with equal ends means the whole ring. That is right for the first point if
            // all points coincide, but any later duplicate owns nothing.
            if at == 0 || previous != *end {
                owned[index(*owner)] += TokenRange { start: previous, end: *end }.len();
            }
            previous = *end;
        }
        self.nodes.iter().map(|node| node.id).zip(owned)
    }

    /// Returns all points in order, each as its token and its node.
    pub fn tokens(&self) -> impl Iterator<Item = (u64, NodeId)> {
        let ids = self.owners.iter().map(|owner| self.nodes[index(*owner)].id);
        self.tokens.iter().copied().zip(ids)
    }

    /// Returns a ring with an additional node. Takes O(points) time for a hashed ring, and longer
    /// for an [`allocated`](Ring::allocated) one.
    ///
    /// # Errors
    ///
    /// [`ChangeError::Build`], for the reasons of [`RingBuilder::build`]. For a ring of given
    /// tokens, use [`with_node_tokens`](Self::with_node_tokens).
    pub fn with_node(&self, node: Node) -> Result<Self, ChangeError> {
        self.with_added(node, None)
    }

    /// Returns a ring with an additional node, whose points are `tokens`.
    ///
    /// # Errors
    ///
    /// [`ChangeError::Build`], for the reasons of [`RingBuilder::build`].
    pub fn with_node_tokens(
        &self,
        node: Node,
        tokens: impl IntoIterator<Item = u64>,
    ) -> Result<Self, ChangeError> {
        self.with_added(node, Some(tokens.into_iter().collect()))
    }

    /// Returns a ring without the node `id`. Takes O(points) time.
    ///
    /// # Errors
    ///
    /// [`ChangeError::UnknownNode`], or [`BuildError::NoCapacity`] if no other node has a weight
    /// above 0.
    pub fn without_node(&self, id: NodeId) -> Result<Self, ChangeError> {
        find(&self.nodes, id)?;
        let nodes = sorted(self.nodes.iter().copied().filter(|node| node.id != id))?;
        Ok(self.rebuilt(nodes, id, Vec::new())?)
    }

    /// Returns a ring in which the node `id` has another weight. Takes as long as
    /// [`with_node`](Self::with_node).
    ///
    /// Points are added to the node or removed from it, and the others do not move. In a ring of
    /// given tokens, the weight has no effect, except that 0 removes all points of the node.
    ///
    /// # Errors
    ///
    /// [`ChangeError::UnknownNode`], or [`ChangeError::Build`] for the reasons of
    /// [`RingBuilder::build`].
    pub fn with_weight(&self, id: NodeId, weight: Weight) -> Result<Self, ChangeError> {
        let mut node = self.nodes[find(&self.nodes, id)?];
        node.weight = weight;

        // Explicit tokens cannot be recomputed, so the node keeps those that it has.
        let given = if self.source == Source::Given {
            let points = self.tokens().filter(|(_, owner)| *owner == id);
            Some(points.map(|(token, _)| token).collect())
        } else {
            None
        };

        let others = self.nodes.iter().copied().filter(|node| node.id != id);
        let nodes = sorted(others.chain([node]))?;
        let tokens = self.tokens_of(&nodes, node, given)?;
        Ok(self.rebuilt(nodes, id, tokens)?)
    }

    /// Changes the ids of the nodes without moving their points. `new_id` must preserve their
    /// order.
    pub(crate) fn renumber(&mut self, new_id: impl Fn(u64) -> u64) {
        for node in &mut self.nodes {
            node.id = NodeId(new_id(node.id.0));
        }
    }

    /// Returns a ring that also has `node`. `given` has its tokens, if the caller chooses them.
    fn with_added(&self, node: Node, given: Option<Vec<u64>>) -> Result<Self, ChangeError> {
        let nodes = sorted(self.nodes.iter().copied().chain([node]))?;
        let tokens = self.tokens_of(&nodes, node, given)?;
        Ok(self.rebuilt(nodes, node.id, tokens)?)
    }

    /// Returns the index of the first point at or after `token`.
    fn position(&self, token: u64) -> usize {
        let bucket =
            usize::try_from(token >> 1 >> self.shift).expect("there are at most 2^24 buckets");
        let start = index(self.starts[bucket]);
        let end = index(self.starts[bucket + 1]);
        let points = &self.tokens[start..end];

        let before = if points.len() <= SCANNED_MAX {
            points.iter().filter(|point| **point < token).count()
        } else {
            points.partition_point(|point| *point < token)
        };

        // After the last point, wrap around to the first.
        let at = start + before;
        if at == self.tokens.len() { 0 } else { at }
    }

    /// Returns the nodes of all points, as indices of `nodes`, beginning with the point at `start`.
    fn clockwise(&self, start: usize) -> impl Iterator<Item = usize> {
        let (before, after) = self.owners.split_at(start);
        after.iter().chain(before).map(|owner| index(*owner))
    }
}

impl<H: KeyHash> Placement for Ring<H> {
    fn owner(&self, key: &[u8]) -> NodeId {
        self.owner_at(self.hash.hash(key))
    }

    fn preference_list(&self, key: &[u8], count: usize) -> PreferenceList {
        self.preference_list_at(self.hash.hash(key), count)
    }

    /// Returns the nodes in the order of their points, and ignores zones. Once all nodes were
    /// returned, the last one is repeated. The time grows with the square of `attempt`.
    fn candidate(&self, key: &[u8], attempt: u32) -> NodeId {
        let clockwise = self.clockwise(self.position(self.hash.hash(key)));
        self.nodes[walk::distinct(clockwise, attempt)].id
    }

    fn nodes(&self) -> &[Node] {
        &self.nodes
    }
}

/// Checks that a ring can have `found` points.
pub(crate) fn check_points(found: u64) -> Result<(), BuildError> {
    if found <= POINTS_MAX {
        return Ok(());
    }
    Err(BuildError::OutOfRange { setting: "points", found, min: 1, max: POINTS_MAX })
}

/// Up to this number of points, which fit a cache line, a scan is faster than a binary search.
const SCANNED_MAX: usize = 8;

/// Limits the points of a ring to 256 MiB.
const POINTS_MAX: u64 = 1 << 24;
