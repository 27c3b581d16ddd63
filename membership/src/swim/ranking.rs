//! A priority queue of nodes whose priorities can change.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::NodeId;

/// Nodes with one rank each, such as a count. Unlike `Deadlines`, it can be read from either end.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Ranking<R> {
    ranks: BTreeMap<NodeId, R>,
    order: BTreeSet<(R, NodeId)>,
}

impl<R: Copy + Ord> Ranking<R> {
    pub(super) fn set(&mut self, node: NodeId, rank: R) {
        if let Some(old) = self.ranks.insert(node, rank) {
            self.order.remove(&(old, node));
        }
        self.order.insert((rank, node));
    }

    pub(super) fn remove(&mut self, node: NodeId) {
        if let Some(rank) = self.ranks.remove(&node) {
            self.order.remove(&(rank, node));
        }
    }

    pub(super) fn rank(&self, node: NodeId) -> Option<R> {
        self.ranks.get(&node).copied()
    }

    /// Returns the nodes from the least rank to the greatest.
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = (R, NodeId)> {
        self.order.iter().copied()
    }

    pub(super) fn len(&self) -> usize {
        self.ranks.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ranks.is_empty()
    }

    pub(super) fn first(&self) -> Option<(R, NodeId)> {
        self.order.first().copied()
    }
}
