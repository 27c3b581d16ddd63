//! The promises that old copies of disks leave intact.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::NodeId;

#[derive(Clone, Default)]
pub(super) struct Restores {
    pub(super) victims: BTreeSet<NodeId>,
    /// The nodes that run on an old copy, and do not know it.
    pub(super) unaware: BTreeSet<NodeId>,
    /// Whether quorums may miss writes: an old copy has taken part, or several disks went back.
    pub(super) has_broken_quorums: bool,
    /// The values of runs that have written before they had met all peers, with their nodes. An old
    /// copy cannot tell them from writes since its restore, so it keeps them.
    pub(super) early: BTreeMap<u64, NodeId>,
    /// The values that an old copy has taken under a layout from before a finished move, with their
    /// nodes. Such a value survives if it is served, or set aside at that node.
    pub(super) stranded: BTreeMap<u64, NodeId>,
    acknowledged: BTreeMap<u64, Acknowledged>,
    /// The last request that had begun at each restore.
    steps: Vec<u64>,
}

#[derive(Clone, Copy)]
struct Acknowledged {
    step: u64,
    copies: usize,
}

impl Restores {
    pub(super) fn note_restore(&mut self, node: NodeId, step: u64) {
        self.victims.insert(node);
        self.unaware.insert(node);
        self.steps.push(step);
        self.has_broken_quorums |= self.victims.len() > 1;
    }

    pub(super) fn note_acknowledged(&mut self, tag: u64, step: u64, copies: usize) {
        self.acknowledged.insert(tag, Acknowledged { step, copies });
    }

    pub(super) fn may_return(&self, tag: u64) -> bool {
        let is_early = self.early.get(&tag).is_some_and(|node| self.victims.contains(node));
        self.has_broken_quorums || is_early
    }

    /// Returns whether `tag` was acknowledged with more copies than restores have taken since.
    pub(super) fn must_survive(&self, tag: u64) -> bool {
        let Some(Acknowledged { step, copies }) = self.acknowledged.get(&tag) else { return false };
        let restores = self.steps.iter().filter(|restored| *restored >= step).count();
        !self.steps.is_empty() && *copies > restores
    }
}
