//! Decides which ranges should merge, and which replicas should move.

use std::collections::BTreeSet;

use super::Relay;
use super::health::Lags;
use crate::catalog::{Edit, Listing, Move};
use crate::merge::MergeTarget;
use crate::vitals::RangeUsage;

impl Relay {
    /// Returns whether this node knows of nothing that should change, and no running voter lags.
    pub(crate) fn is_settled(&self) -> bool {
        if self.catalog.ranges.is_empty()
            || !self.catalog.changing.is_empty()
            || !self.has_all_vitals()
        {
            return false;
        }
        let lags = self.lags();
        if self
            .catalog
            .replicas()
            .any(|replica| self.is_running(replica) && lags.contains_key(&replica))
        {
            return false;
        }

        // With a replica on every node, no size could cause a move.
        let usable = self.usable_nodes();
        let needs_sizes = usable.len() > self.setup.layout.replicas as usize;
        (!needs_sizes || self.knows_sizes())
            && self.wanted_moves(&usable).is_empty()
            && self.wanted_merges().is_empty()
    }

    /// Returns the repairs, and then the moves that even out the bytes.
    pub(super) fn wanted_moves(&self, usable: &BTreeSet<u32>) -> Vec<Move> {
        let mut moves = self.catalog.repairs(usable, self.setup.layout);
        // Repairs change the bytes of the nodes. Those without a quorum may never begin.
        let can_repair =
            moves.iter().any(|step| self.has_quorum(&self.catalog.ranges[&step.start]));
        if can_repair || !self.may_balance(usable) || !self.knows_sizes() {
            return moves;
        }

        let bytes_of = |listing: &Listing| {
            let usage = self.health.usage.get(&listing.descriptor.id);
            self.has_quorum(listing).then(|| usage.map_or(0, |usage| usage.report.bytes))
        };
        moves.extend(self.catalog.balancing_moves(usable, self.min_weight(), bytes_of));
        moves
    }

    /// A failed node may soon need its replicas replaced, which changes all shares. In an upgrade,
    /// a copy would bring the states of a new binary to an old one.
    pub(super) fn may_balance(&self, usable: &BTreeSet<u32>) -> bool {
        usable.iter().all(|node| self.is_fit(*node) && !self.has_other_program(*node))
    }

    /// Returns the merges of neighbors that together are far from a split.
    pub(super) fn wanted_merges(&self) -> Vec<Edit> {
        // In an upgrade, a merge would bring the states of a new binary to an old one.
        if !self.setup.layout.is_ordered() || self.is_upgrading() {
            return Vec::new();
        }
        let lags = self.lags();

        let mut merges = Vec::new();
        let mut ranges = self.catalog.ranges.values().peekable();
        while let Some(left) = ranges.next() {
            if let Some(right) = ranges.next_if(|right| self.should_merge(left, right, &lags)) {
                merges.push(merge_of(left, right));
            }
        }
        merges
    }

    /// Asks to merge the range of `key` with the next one, whatever their sizes. For simulations.
    pub(crate) fn force_merge(&mut self, key: &[u8]) {
        if let Some(left) = self.catalog.locate(key)
            && let Some(end) = &left.descriptor.keys.end
        {
            self.propose_edit(merge_of(left, &self.catalog.ranges[end]));
        }
    }

    /// Returns the size below which all ranges weigh the same.
    pub(super) fn min_weight(&self) -> u64 {
        self.setup.config.max_range_bytes as u64 / 256
    }

    fn should_merge(&self, target: &Listing, source: &Listing, lags: &Lags) -> bool {
        let Some(target) = self.usage_if_idle(target, lags) else { return false };
        let Some(source) = self.usage_if_idle(source, lags) else { return false };
        let max_bytes = self.setup.config.max_range_bytes as u64;
        let max_rate = self.setup.config.max_range_rate as u64;

        // The halves of a split must shrink a lot before they merge again.
        let is_small = target.bytes.saturating_add(source.bytes) <= max_bytes / 2;
        let is_cold = target.load.saturating_add(source.load) <= max_rate / 4;
        is_small && is_cold && source.bytes < self.setup.limits.merge_bytes
    }

    /// Returns the present usage of a range that has no operation, and only healthy replicas.
    fn usage_if_idle(&self, listing: &Listing, lags: &Lags) -> Option<RangeUsage> {
        let report = self.health.usage.get(&listing.descriptor.id)?.report;
        if listing.operation.is_some() || report.epoch != listing.descriptor.epoch {
            return None;
        }
        listing.replicas().all(|replica| self.is_healthy(replica, lags)).then_some(report)
    }

    /// Returns whether each range has reported its size, as far as it can.
    fn knows_sizes(&self) -> bool {
        self.catalog.ranges.values().all(|listing| {
            self.health.usage.contains_key(&listing.descriptor.id)
                || listing.operation.is_some()
                || !self.has_quorum(listing)
        })
    }
}

fn merge_of(left: &Listing, right: &Listing) -> Edit {
    let target =
        MergeTarget { start: left.descriptor.keys.start.clone(), epoch: left.descriptor.epoch };
    Edit::Merge { target, source_epoch: right.descriptor.epoch }
}
