//! A placement of nodes in the buckets of a [`Memento`].

use std::num::NonZeroU32;

use quorate_core::NodeId;

use crate::hash::KeyHash;
use crate::placement::{PreferenceList, candidate_token, first_distinct, index, number, sorted};
use crate::{BuildError, ChangeError, Memento, Node, Placement, Xxh3};

/// A placement for nodes of equal weight. Each node has one bucket of a [`Memento`].
///
/// The placement is as even as hashing can be, and stores little more than the list of nodes. A
/// lookup takes O(log nodes) time, and more if many nodes were removed. Zones are ignored.
///
/// The bucket of a node depends on all earlier changes and on their order. Processes agree only if
/// they make the same changes in the same order, or use a copy.
///
/// Each step of a lookup needs a division. Tables would avoid it, but would fix the maximum number
/// of nodes.
///
/// # Examples
///
/// ```
/// use quorate_partitioning::{JumpNodes, Node, Placement as _, Xxh3};
///
/// let mut shards = JumpNodes::new(Xxh3, (1..=4).map(Node::new))?;
/// let owner = shards.owner(b"user:17");
/// shards.remove(owner)?;
/// assert_ne!(shards.owner(b"user:17"), owner);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct JumpNodes<H = Xxh3> {
    pub(crate) buckets: Memento,
    /// The node of each bucket. For a removed bucket, it is the last node that had it.
    pub(crate) owners: Vec<NodeId>,
    pub(crate) nodes: Vec<Node>,
    pub(crate) hash: H,
}

impl<H: KeyHash> JumpNodes<H> {
    /// Makes a placement of `nodes`, which get their buckets in the order of their ids.
    ///
    /// # Errors
    ///
    /// [`BuildError`], if there is no node, if two have the same id, or if their weights differ.
    pub fn new(hash: H, nodes: impl IntoIterator<Item = Node>) -> Result<Self, BuildError> {
        let nodes = sorted(nodes)?;
        check_weights(&nodes)?;
        let owners: Vec<NodeId> = nodes.iter().map(|node| node.id).collect();
        let size = u32::try_from(nodes.len()).ok().and_then(NonZeroU32::new);
        Ok(Self { buckets: Memento::new(size.ok_or(TOO_MANY)?), owners, nodes, hash })
    }

    /// Adds a node. It gets the bucket that was removed last, or a new one. Takes O(nodes log
    /// nodes) time.
    ///
    /// # Errors
    ///
    /// [`BuildError`], if the id is in use or the weight differs from that of the others.
    pub fn add(&mut self, node: Node) -> Result<(), BuildError> {
        let nodes = sorted(self.nodes.iter().copied().chain([node]))?;
        check_weights(&nodes)?;
        let bucket = self.buckets.restore().ok_or(TOO_MANY)?;
        let bucket = index(bucket);
        self.owners.resize(self.owners.len().max(bucket + 1), node.id);
        self.owners[bucket] = node.id;
        self.nodes = nodes;
        Ok(())
    }

    /// Removes the node `id`. Its keys are distributed evenly among all others. Takes O(nodes)
    /// time.
    ///
    /// # Errors
    ///
    /// [`ChangeError`], if there is no such node, or if it is the last one.
    pub fn remove(&mut self, id: NodeId) -> Result<(), ChangeError> {
        let is_its = |bucket: &u32| self.owner_of(*bucket) == id && self.buckets.contains(*bucket);
        let mut buckets = 0..number(self.owners.len());
        let bucket = buckets.find(is_its).ok_or(ChangeError::UnknownNode { id })?;
        self.buckets.remove(bucket).map_err(|_| BuildError::NoCapacity)?;
        self.nodes.retain(|node| node.id != id);
        Ok(())
    }

    fn owner_of(&self, bucket: u32) -> NodeId {
        self.owners[index(bucket)]
    }
}

impl<H: KeyHash> Placement for JumpNodes<H> {
    fn owner(&self, key: &[u8]) -> NodeId {
        self.candidate(key, 0)
    }

    fn preference_list(&self, key: &[u8], count: usize) -> PreferenceList {
        let token = self.hash.hash(key);
        let bucket = |attempt| self.buckets.bucket(candidate_token(token, attempt));
        let candidates = (0..).map(|attempt| self.owner_of(bucket(attempt)));
        first_distinct(candidates, &self.nodes, count)
    }

    fn candidate(&self, key: &[u8], attempt: u32) -> NodeId {
        self.owner_of(self.buckets.bucket(candidate_token(self.hash.hash(key), attempt)))
    }

    fn nodes(&self) -> &[Node] {
        &self.nodes
    }
}

fn check_weights(nodes: &[Node]) -> Result<(), BuildError> {
    let other = nodes.iter().find(|node| node.weight != nodes[0].weight);
    other.map_or(Ok(()), |node| Err(BuildError::WeightsDiffer { id: node.id, weight: node.weight }))
}

const TOO_MANY: BuildError =
    BuildError::OutOfRange { setting: "nodes", found: 1 << 32, min: 1, max: (1 << 32) - 1 };
