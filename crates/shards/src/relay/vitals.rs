//! Measures the progress of this node and of its followers, and tells all other nodes.

use quorate_consensus::groups::ReplicaId;
use quorate_consensus::raft::PeerState;

use super::Relay;
use super::health::{Received, Usage};
use crate::form::ITEMS_MAX;
use crate::message::Note;
use crate::vitals::{Condition, Lag, RangeUsage, Vitals};

impl Relay {
    /// Renews the parts of the vitals that cost a pass over all replicas. Runs once in a round.
    pub(super) fn sample_health(&mut self) {
        self.health.own.lags = self.sample_lags();
        self.health.own.load = self.sample_load();
        self.health.own.ranges = self.next_usages();
        self.health.is_news = true;

        // Merged ranges report no more.
        if self.health.usage.len() > 2 * self.catalog.ranges.len() {
            let mut former = std::mem::take(&mut self.health.usage);
            let listed = self.catalog.ranges.values().map(|listing| listing.descriptor.id);
            self.health.usage = listed.filter_map(|range| former.remove_entry(&range)).collect();
        }
        if !self.health.has_caught_up {
            self.health.has_caught_up = self.readiness().is_ok();
        }
    }

    /// Sends the vitals if they have changed.
    pub(super) fn publish_vitals(&mut self) {
        let others = self.catalog.joined().filter(|node| *node != self.setup.node);
        let hears = Vec::from_iter(others.filter(|node| self.is_heard(*node)));
        let condition = self.own_condition();
        let halts = self.own_halts();

        let own = &mut self.health.own;
        if !self.health.is_news
            && own.hears == hears
            && own.condition == condition
            && own.halts == halts
        {
            return;
        }
        self.health.is_news = false;
        own.hears = hears;
        own.condition = condition;
        own.halts = halts;

        let mut vitals = Box::new(own.clone());
        // By the next time, these ranges may have other leaders.
        own.ranges.clear();
        for node in Vec::from_iter(self.catalog.joined()) {
            vitals.receiver_start = self.health.received.get(&node).map_or(0, |it| it.vitals.start);
            self.send(node, Note::Vitals { vitals: vitals.clone() });
        }
    }

    pub(super) fn handle_vitals(&mut self, node: u32, mut vitals: Vitals) {
        if !self.catalog.members.contains_key(&node) {
            return;
        }
        for report in std::mem::take(&mut vitals.ranges) {
            self.note_usage(node, report);
        }

        // A node that has stopped cannot correct an old route.
        if vitals.condition == Condition::Stopping {
            self.routes.forget_node(node);
        }

        let former = self.health.received.get(&node);
        let has_restarted = former.is_some_and(|former| former.vitals.start != vitals.start);
        let is_new_process = has_restarted || former.is_none();
        self.health.received.insert(node, Received { at: self.now, vitals });

        if has_restarted {
            self.schedule_checks_with(node);
        }
        if is_new_process {
            // The node waits for these vitals before it is ready.
            self.health.is_news = true;
            self.review_programs();
        }
    }

    pub(super) fn handle_size(&mut self, number: u32, bytes: u64) {
        if let Some(replica) = self.replicas.get_mut(&number) {
            replica.bytes = Some(bytes);
        }
    }

    fn note_usage(&mut self, leader: u32, report: RangeUsage) {
        let former = self.health.usage.get(&report.range).map(|usage| usage.report);
        if former.is_some_and(|former| former.epoch > report.epoch) {
            return;
        }

        let weight = |report: RangeUsage| report.bytes.max(self.min_weight());
        if former.map(weight) != Some(weight(report)) {
            self.steering.is_plan_old = true;
        }
        self.health.usage.insert(report.range, Usage { leader, report });
    }

    /// A follower lags if it lacks an entry that was committed a round ago. The number of missing
    /// entries alone would not do: it grows with the throughput.
    fn sample_lags(&mut self) -> Vec<Lag> {
        let mut lags = Vec::new();
        for (id, raft) in self.groups.iter() {
            let Some(replica) = self.replicas.get_mut(&id.number) else { continue };
            let committed = raft.status().commit_index;
            let due = std::mem::replace(&mut replica.sampled_commit, committed);

            for follower in raft.peers() {
                // A new leader knows nothing about a follower until its first reply.
                let is_unknown = replica.rounds_led == 0 && follower.match_index.0 == 0;
                let needs_snapshot = matches!(follower.state, PeerState::Snapshot(_));
                if needs_snapshot || (follower.match_index < due && !is_unknown) {
                    let entries = committed.0.saturating_sub(follower.match_index.0);
                    lags.push(Lag { replica: ReplicaId::of(follower.node), entries });
                }
            }
            if raft.status().leader == Some(id.member()) {
                replica.rounds_led = replica.rounds_led.saturating_add(1);
            }

            // The leader sees only the log of a follower, and not its state.
            if replica.meta.halt.is_some() || replica.delivered < due || raft.status().is_in_doubt {
                lags.push(Lag {
                    replica: id,
                    entries: committed.0.saturating_sub(replica.stored.0),
                });
            } else if replica.meta.descriptor.is_empty() || self.copies.is_fetching(id.number) {
                lags.push(Lag { replica: id, entries: 0 });
            }
        }

        lags.sort_by_key(|lag| lag.replica);
        lags.truncate(ITEMS_MAX);
        lags
    }

    /// Updates the load of each range that this node leads, and returns their sum.
    fn sample_load(&mut self) -> u64 {
        let millis = u64::try_from(self.round().as_millis()).unwrap_or(u64::MAX).max(1);
        let mut total: u64 = 0;
        for number in &self.leading {
            let Some(replica) = self.replicas.get_mut(number) else { continue };
            let rate = std::mem::take(&mut replica.requests) * 1000 / millis;
            // A pause of some seconds must not undo a split by load.
            replica.load = rate.max(replica.load - replica.load.div_ceil(8));
            total = total.saturating_add(replica.load);
        }
        total
    }

    /// Returns the reports of the next ranges. All nodes together send about the same number in a
    /// round, whatever the size of the cluster.
    fn next_usages(&mut self) -> Vec<RangeUsage> {
        let count = (USAGES_IN_ROUND / self.catalog.members.len().max(1)).max(16);
        let first = self.health.last_reported.saturating_add(1);

        let mut reports = Vec::new();
        for number in self.leading.range(first..).chain(self.leading.range(..first)).take(count) {
            self.health.last_reported = *number;
            let replica = &self.replicas[number];
            // The load of a new range is known only after a whole round.
            if let Some(bytes) = replica.bytes
                && replica.rounds_led > 1
            {
                let range = &replica.meta.descriptor;
                reports.push(RangeUsage {
                    range: range.id,
                    epoch: range.epoch,
                    bytes,
                    load: replica.load,
                });
            }
        }
        reports
    }
}

/// About 40 KB for each receiver.
const USAGES_IN_ROUND: usize = 4096;
