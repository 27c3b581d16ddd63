//! Restores old copies of disks, and knows which peers have evidence of that.
//!
//! The world keeps this knowledge apart from the nodes, so that it can judge their findings.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::witness::Claim;

use super::{Kind, World};
use crate::disk::Snapshot;
use crate::records::Log;
use crate::system::{RecordOf, System};
use crate::trace::TraceEvent;

/// The copies of all disks, whose records have the type `R`.
pub(super) struct Restores<R> {
    /// The copies that wait for their restore, by the index of their fault.
    waiting: BTreeMap<usize, DiskCopy<R>>,
    /// The nodes that run on an old copy, with the evidence against each.
    pub(super) old_copies: BTreeMap<usize, Evidence>,
    /// The nodes whose disks were ever restored, or whose logs were deleted.
    pub(super) victims: BTreeSet<usize>,
    /// Whether an old copy has taken part, because it met a peer that had not seen more.
    pub(super) may_have_forked: bool,
}

struct DiskCopy<R> {
    node: usize,
    files: Snapshot,
    records: Log<R>,
    /// `None` if the node makes no claims.
    evidence: Option<Evidence>,
}

/// The peers that know a later state of a node than one copy has.
pub(super) struct Evidence {
    /// The claim of the node at the moment of the copy.
    pub(super) copied: Claim,
    pub(super) witnesses: BTreeSet<usize>,
    /// The witnesses that have saved their memory, so that it survives a crash.
    durable: BTreeSet<usize>,
}

impl<S: System> World<S> {
    /// Returns whether an old copy of a disk has taken part without a witness. Acknowledged writes
    /// may then be lost, and only the laws that [survive](crate::Law::survives_forks) that hold.
    #[doc(hidden)]
    #[must_use]
    pub const fn may_have_forked(&self) -> bool {
        self.restores.may_have_forked
    }

    pub(crate) fn has_restores(&self) -> bool {
        !self.restores.victims.is_empty()
    }

    /// Returns whether the nodes may rightly wait until an operator chooses a history.
    pub(crate) fn may_need_operator(&self) -> bool {
        let has_intact_majority = 2 * self.restores.victims.len() < self.sites.len();
        self.may_have_forked() || (self.sessions.is_on && !has_intact_majority)
    }

    pub(super) fn copy_disk(&mut self, fault: usize, node: usize) {
        let claim = self.witness(node).and_then(|witness| witness.claim());
        if claim.is_none() && self.sessions.is_on {
            // Without the claim, the world could not tell later states from the copied one.
            return;
        }

        let site = &self.sites[node];
        let copy = DiskCopy::<RecordOf<S::Core>> {
            node,
            files: site.disk.snapshot(),
            records: site.log.lock().snapshot(),
            evidence: claim.map(Evidence::new),
        };
        self.restores.waiting.insert(fault, copy);
    }

    pub(super) fn restore_disk(&mut self, fault: usize) {
        let Some(copy) = self.restores.waiting.remove(&fault) else { return };
        if !self.chaos.is_on {
            return;
        }
        let DiskCopy { node, files, records, evidence } = copy;

        self.crash_for(node, RESTORE_NANOS);
        self.wipe_node(node);
        self.sites[node].disk.restore(&files);
        *self.sites[node].log.lock() = records;

        self.restores.old_copies.extend(evidence.map(|evidence| (node, evidence)));
        self.note(Kind::Fault, node, || TraceEvent::StaticNote("gets an old copy of its disk"));
        self.note_victim(node);
    }

    /// Tells the laws that the disk of `node` has lost records by an accident.
    pub(super) fn note_victim(&mut self, node: usize) {
        self.restores.victims.insert(node);
        for law in &mut self.laws {
            law.restored(self.nodes.ids[node]);
        }
    }

    /// Deletes everything on the disk of `node`, which is down.
    pub(super) fn wipe_node(&mut self, node: usize) {
        self.sites[node].wipe();
        self.restores.old_copies.remove(&node);
        // The return of a replaced disk is another accident, with rules of each protocol.
        self.restores.waiting.retain(|_, copy| copy.node != node);
        for evidence in self.restores.all_evidence() {
            evidence.witnesses.remove(&node);
            evidence.durable.remove(&node);
        }
    }

    /// Drops the laws that need one history.
    pub(super) fn excuse_fork(&mut self, node: usize) {
        if !self.restores.may_have_forked {
            self.restores.may_have_forked = true;
            self.laws.retain(|law| law.survives_forks());
            self.note(Kind::Fault, node, || TraceEvent::StaticNote("takes part with an old copy"));
        }
    }
}

impl<R> Restores<R> {
    pub(super) const fn new() -> Self {
        Self {
            waiting: BTreeMap::new(),
            old_copies: BTreeMap::new(),
            victims: BTreeSet::new(),
            may_have_forked: false,
        }
    }

    /// Notes that `peer` has received a claim of `node`.
    pub(super) fn note_claim(&mut self, node: usize, peer: usize, claim: Claim) {
        let copies = self.waiting.values_mut().filter(|copy| copy.node == node);
        for evidence in copies.filter_map(|copy| copy.evidence.as_mut()) {
            // The claims of one disk rise in the order of their fields.
            if claim.directory == evidence.copied.directory && claim > evidence.copied {
                evidence.witnesses.insert(peer);
            }
        }
    }

    pub(super) fn note_save(&mut self, peer: usize) {
        for evidence in self.all_evidence().filter(|it| it.witnesses.contains(&peer)) {
            evidence.durable.insert(peer);
        }
    }

    pub(super) fn note_crash(&mut self, peer: usize) {
        for evidence in self.all_evidence().filter(|it| !it.durable.contains(&peer)) {
            evidence.witnesses.remove(&peer);
        }
    }

    fn all_evidence(&mut self) -> impl Iterator<Item = &mut Evidence> {
        let waiting = self.waiting.values_mut().filter_map(|copy| copy.evidence.as_mut());
        waiting.chain(self.old_copies.values_mut())
    }
}

impl Evidence {
    const fn new(copied: Claim) -> Self {
        Self { copied, witnesses: BTreeSet::new(), durable: BTreeSet::new() }
    }
}

/// The time for which a node is down while its disk is replaced.
pub(super) const RESTORE_NANOS: u64 = 100_000_000;
