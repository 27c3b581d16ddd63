//! Builds rings: finds the points of nodes, and sorts them.

use std::num::NonZeroU32;

use super::walk::Extent;
use super::{Ring, Source, allocated, check_points};
use crate::hash::KeyHash;
use crate::placement::{index, number, sorted};
use crate::{BuildError, Node, NodeId, Xxh3};

/// Builds a [`Ring`]. Nodes may be given in any order.
#[derive(Clone, Debug)]
#[must_use = "call `build`"]
pub struct RingBuilder<H = Xxh3> {
    source: Source,
    nodes: Vec<(Node, Vec<u64>)>,
    hash: H,
}

impl RingBuilder {
    pub(super) const fn new(source: Source) -> Self {
        Self { source, nodes: Vec::new(), hash: Xxh3 }
    }
}

impl<H: KeyHash> RingBuilder<H> {
    /// Sets the hash of keys. In a [`hashed`](Ring::hashed) ring, it also determines the points.
    /// Default: [`Xxh3`].
    pub fn hash<G: KeyHash>(self, hash: G) -> RingBuilder<G> {
        RingBuilder { source: self.source, nodes: self.nodes, hash }
    }

    /// Adds a node.
    pub fn node(self, node: Node) -> Self {
        self.tokens(node, [])
    }

    /// Adds nodes.
    pub fn nodes(mut self, nodes: impl IntoIterator<Item = Node>) -> Self {
        self.nodes.extend(nodes.into_iter().map(|node| (node, Vec::new())));
        self
    }

    /// Adds a node whose points are `tokens`, for a ring of given tokens.
    pub fn tokens(mut self, node: Node, tokens: impl IntoIterator<Item = u64>) -> Self {
        self.nodes.push((node, tokens.into_iter().collect()));
        self
    }

    /// Sets the weight for which a node gets the configured number of points. Default: 1.
    ///
    /// If weights are in the hundreds, use 100. The unit must not depend on the present nodes,
    /// because another unit changes the points of all nodes. It has no effect on a ring of given
    /// tokens.
    pub fn weight_unit(mut self, unit: NonZeroU32) -> Self {
        match &mut self.source {
            Source::Hashed { weight_unit, .. } | Source::Allocated { weight_unit, .. } => {
                *weight_unit = unit.get();
            }
            Source::Given => {}
        }
        self
    }

    /// Builds the ring. Takes O(n log n) time for n points, and longer for an
    /// [`allocated`](Ring::allocated) ring.
    ///
    /// # Errors
    ///
    /// [`BuildError`], if two nodes have the same id, if a weight or a setting is out of range, or
    /// if there are no points or more than 16,777,216.
    pub fn build(mut self) -> Result<Ring<H>, BuildError> {
        self.source.check()?;
        let nodes = sorted(self.nodes.iter().map(|(node, _)| *node))?;
        self.nodes.sort_by_key(|(node, _)| node.id);
        let mut points = Vec::new();
        for (at, (node, given)) in self.nodes.iter().enumerate() {
            let count = self.source.count(*node, given.len())?;
            check_points(u64::from(count) + number_of(&points))?;
            match self.source {
                Source::Allocated { replicas, .. } => {
                    allocated::resize(&mut points, &nodes[..=at], at, count, replicas);
                }
                Source::Hashed { .. } => {
                    points.extend(hashed(&self.hash, node.id, count).map(|it| (it, number(at))));
                }
                Source::Given if node.is_draining() => {}
                Source::Given => points.extend(given.iter().map(|token| (*token, number(at)))),
            }
        }
        points.sort_unstable();
        let (tokens, owners) = points.into_iter().unzip();
        Ring::of(nodes, tokens, owners, self.source, self.hash)
    }
}

impl Source {
    fn check(self) -> Result<(), BuildError> {
        match self {
            Self::Hashed { per_node: 0, .. } | Self::Allocated { per_node: 0, .. } => {
                let setting = "points for each node";
                let max = super::POINTS_MAX;
                Err(BuildError::OutOfRange { setting, found: 0, min: 1, max })
            }
            Self::Allocated { replicas: 0, .. } => {
                Err(BuildError::OutOfRange { setting: "replicas", found: 0, min: 1, max: 255 })
            }
            _ => Ok(()),
        }
    }

    /// Returns the number of points of `node`: at least one, if its weight is above 0.
    fn count(self, node: Node, given: usize) -> Result<u32, BuildError> {
        let (per_node, unit) = match self {
            Self::Hashed { per_node, weight_unit } => (per_node, weight_unit),
            Self::Allocated { per_node, weight_unit, .. } => (per_node, weight_unit),
            Self::Given if given > 0 || node.is_draining() => (0, 1),
            Self::Given => return Err(BuildError::Tokens { id: node.id, found: 0 }),
        };
        if self != Self::Given && given != 0 {
            return Err(BuildError::Tokens { id: node.id, found: given });
        }
        let count = if node.is_draining() || self == Self::Given {
            given as u64
        } else {
            (u64::from(per_node) * u64::from(node.weight.0) / u64::from(unit)).max(1)
        };
        check_points(count)?;
        Ok(u32::try_from(count).expect("it was checked"))
    }
}

impl<H: KeyHash> Ring<H> {
    /// Returns the new points of `node`, which is one of `nodes`. It may have other points in this
    /// ring.
    pub(super) fn tokens_of(
        &self,
        nodes: &[Node],
        node: Node,
        given: Option<Vec<u64>>,
    ) -> Result<Vec<u64>, BuildError> {
        let given = given.unwrap_or_default();
        let count = self.source.count(node, given.len())?;
        match self.source {
            Source::Hashed { .. } => Ok(hashed(&self.hash, node.id, count).collect()),
            Source::Given if node.is_draining() => Ok(Vec::new()),
            Source::Given => Ok(given),
            Source::Allocated { replicas, .. } => {
                let at = nodes.partition_point(|other| other.id < node.id);
                let places = moved(&self.nodes, nodes);
                let owners = self.owners.iter().map(|owner| places[index(*owner)]);
                let mut points: Vec<_> = self.tokens.iter().copied().zip(owners).collect();
                allocated::resize(&mut points, nodes, at, count, replicas);
                let own = points.into_iter().filter(|(_, owner)| index(*owner) == at);
                Ok(own.map(|(token, _)| token).collect())
            }
        }
    }

    /// Returns a ring of `nodes`, in which `id` has the points `tokens` and the points of all
    /// others are those of this ring.
    pub(super) fn rebuilt(
        &self,
        nodes: Vec<Node>,
        id: NodeId,
        mut tokens: Vec<u64>,
    ) -> Result<Self, BuildError> {
        check_points(number_of(&self.tokens) + number_of(&tokens))?;
        tokens.sort_unstable();
        let places = moved(&self.nodes, &nodes);
        let new = number(nodes.partition_point(|node| node.id < id));
        let former = self.nodes.iter().position(|node| node.id == id).map(number);
        let old = self.tokens.iter().copied().zip(self.owners.iter().copied());
        let mut merged = (Vec::new(), Vec::new());
        merged.0.reserve_exact(self.tokens.len() + tokens.len());
        merged.1.reserve_exact(self.tokens.len() + tokens.len());
        let mut push = |token, owner| {
            merged.0.push(token);
            merged.1.push(owner);
        };
        let mut added = tokens.into_iter().peekable();
        for (token, owner) in old {
            if Some(owner) == former {
                continue;
            }
            let owner = places[index(owner)];
            while let Some(first) = added.next_if(|it| (*it, new) < (token, owner)) {
                push(first, new);
            }
            push(token, owner);
        }
        added.for_each(|token| push(token, new));
        Self::of(nodes, merged.0, merged.1, self.source, self.hash)
    }

    /// Makes a ring of points that are sorted.
    pub(super) fn of(
        nodes: Vec<Node>,
        tokens: Vec<u64>,
        owners: Vec<u32>,
        source: Source,
        hash: H,
    ) -> Result<Self, BuildError> {
        let Some(bits) = tokens.len().checked_ilog2() else { return Err(BuildError::NoCapacity) };
        let mut starts = Vec::with_capacity((1 << bits) + 1);
        let shift = u64::BITS - 1 - bits;
        for (at, token) in tokens.iter().enumerate() {
            let part = usize::try_from(token >> 1 >> shift).expect("there are few parts");
            starts.resize(starts.len().max(part + 1), number(at));
        }
        starts.resize((1 << bits) + 1, number(tokens.len()));
        let mut has_points = vec![false; nodes.len()];
        owners.iter().for_each(|owner| has_points[index(*owner)] = true);
        let extent = Extent::new(&nodes, |place| has_points[place]);
        let tokens = tokens.into_boxed_slice();
        let owners = owners.into_boxed_slice();
        let nodes = nodes.into_boxed_slice();
        let starts = starts.into_boxed_slice();
        Ok(Self { tokens, owners, starts, shift, nodes, extent, source, hash })
    }
}

/// Returns the first `count` points of a node. They do not depend on `count`, so that a change of
/// weight moves none of them.
fn hashed<H: KeyHash>(hash: &H, id: NodeId, count: u32) -> impl Iterator<Item = u64> {
    (0..count).map(move |number| {
        let mut bytes = [0; 12];
        bytes[..8].copy_from_slice(&id.0.to_le_bytes());
        bytes[8..].copy_from_slice(&number.to_le_bytes());
        hash.hash(&bytes)
    })
}

/// Returns the index that each of the `old` nodes has in `new`. For removed nodes, the result is
/// unspecified.
fn moved(old: &[Node], new: &[Node]) -> Vec<u32> {
    old.iter().map(|node| number(new.partition_point(|other| other.id < node.id))).collect()
}

fn number_of<T>(items: &[T]) -> u64 {
    u64::try_from(items.len()).expect("a length fits 64 bits")
}
