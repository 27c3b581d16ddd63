//! The state of a node, for its operator.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate::internal::{blank_status, peer_problem};
use quorate::{ClusterId, NodeId, Reason, ShardCounts, Status};
use quorate_consensus::groups::ReplicaId;

use super::health::Lags;
use super::{Relay, narrow};
use crate::catalog::{Listing, Stage};
use crate::halt::{Cause, Halt};
use crate::vitals::{Condition, RangeHalt};
use crate::{HaltedReplica, RangeStatus};

impl Relay {
    /// The group of the catalog stands for the cluster, with nodes in place of its replicas.
    pub(crate) fn status(&self) -> Status {
        let empty = self.setup.empty_raft(0, 0, self.now).expect("the start has made one");
        let raft = self.raft(self.catalog_number()).unwrap_or(&empty);
        let home = |member: NodeId| ReplicaId::of(member).home();

        let mut status = blank_status(raft.status());
        status.raft.id = self.setup.config.node;
        status.raft.leader = status.raft.leader.map(home);
        status.raft.vote = status.raft.vote.map(home);
        status.membership.voters = raft.membership().voters.iter().copied().map(home).collect();
        status.membership.learners = raft.membership().learners.iter().copied().map(home).collect();
        for mut follower in raft.peers() {
            follower.is_heard = self.is_running(ReplicaId::of(follower.node));
            follower.node = home(follower.node);
            status.followers.push(follower);
        }

        status.identity = self.identity.as_ref().map(|identity| ClusterId(identity.cluster));
        status.applied = self
            .replicas
            .get(&self.catalog_number())
            .map(|it| it.meta.applied.index)
            .unwrap_or_default();
        status.leader_changes = self.leader_changes;
        status.is_disk_full = self.is_disk_full;
        status.bad_frames = self.bad_frames;
        status.shards = Some(self.counts());

        self.describe_members(&mut status);
        self.warn_of_lost_quorums(&mut status);
        if self.recovery.is_frozen() {
            status.warnings.push(super::recovery::FROZEN.to_owned());
        }
        self.warn_of_halts(&mut status);
        self.warn_of_differences(&mut status);
        if self.identity.is_none() {
            self.explain_wait(&mut status);
        }
        status
    }

    /// Returns up to `count` ranges, beginning with that of `key`.
    pub(crate) fn range_statuses(&self, key: &Bytes, count: usize) -> Vec<RangeStatus> {
        let lags = self.lags();
        let listings = self.catalog.ranges_at(key).take(count);
        listings.map(|listing| self.range_status(listing, &lags)).collect()
    }

    /// A catalog without a quorum is no reason, because the ranges still serve. Nor is a halted
    /// replica, because one bad key must not take its nodes out of service.
    pub(crate) fn readiness(&self) -> Result<(), &'static str> {
        if self.catalog.ranges.is_empty() {
            return Err("the node has not joined a cluster");
        }
        if self.is_stopping() {
            return Err("the node is stopping");
        }
        if self.recovery.is_frozen() {
            return Err(super::recovery::FROZEN);
        }
        if let Some(stall) = self.stall() {
            return Err(stall);
        }
        if self.has_lost_replicas(self.setup.node) {
            return Err("the replicas of a former directory are not replaced yet");
        }

        let voters = self.own_voters();
        if 2 * self.leaderless(&voters) > voters.len() {
            return Err("most replicas know no leader");
        }
        if !self.knows_leader() {
            return Err("there is no leader");
        }
        if self.is_catching_up(&voters) {
            return Err("some replicas are catching up");
        }
        Ok(())
    }

    pub(crate) fn knows_leader(&self) -> bool {
        let mut leaders = self.groups.iter().filter_map(|(_, raft)| raft.status().leader);
        leaders.any(|leader| self.is_running(ReplicaId::of(leader))) || self.knows_remote_leader()
    }

    /// Behind a cut link, no replica of this node may have a leader, while requests reach them all.
    fn knows_remote_leader(&self) -> bool {
        self.health.usage.values().any(|usage| self.is_behind_cut(usage.leader))
    }

    fn is_behind_cut(&self, node: u32) -> bool {
        !self.is_heard(node) && self.is_reachable(node)
    }

    fn describe_members(&self, status: &mut Status) {
        for (&id, member) in
            self.catalog.members.iter().filter(|(_, it)| it.stage != Stage::Removed)
        {
            let node = NodeId(id.into());
            status.addresses.insert(node, member.address.clone());
            if !self.is_working(id) {
                status.peer_problems.push(peer_problem(node, Reason::Silent));
            }
            if id != self.setup.node && self.condition_of(id) == Condition::Stalled {
                status.warnings.push(format!("the state of {node} hangs: see its own status"));
            }
            if self.has_other_program(id) {
                status.other_programs.push(node);
            }
        }
        if let Some(stall) = self.stall() {
            status.warnings.push(format!("{stall}, so this node gives up its leaderships"));
        }

        for (&node, layout) in &self.joining.other_layouts {
            // A node that is no member does not concern a cluster.
            if self.identity.is_none() || status.addresses.contains_key(&NodeId(node.into())) {
                status
                    .warnings
                    .push(format!("n{node} has {layout}: give all nodes the same layout"));
            }
        }
    }

    fn warn_of_lost_quorums(&self, status: &mut Status) {
        if self.awaits_members() {
            return;
        }
        let mut stuck = self.catalog.ranges.values().filter(|range| !self.has_quorum(range));
        if let Some(first) = stuck.next() {
            status.warnings.push(format!(
                "this node cannot reach a majority of range {} and {} others: check the network, \
                 or start their nodes; if their disks are lost, run `quorate recover --online`",
                first.descriptor.id,
                stuck.count()
            ));
        }
    }

    /// Warnings reach the log, so they have neither the key nor the message.
    fn warn_of_halts(&self, status: &mut Status) {
        for (node, RangeHalt { range, halt }) in self.reported_halts().take(WARNINGS_MAX) {
            let Halt { at, cause, .. } = halt;
            let index = at.index;
            let remedy = match cause {
                Cause::Diverged => "it is rebuilt from another replica".to_owned(),
                _ => format!(
                    "`quorate ranges` shows the key; correct the program, or run \
                     `quorate skip {index} --range {range}`"
                ),
            };
            status.warnings.push(format!(
                "range {range} has halted on n{node} at entry {index}, because {cause}: {remedy}"
            ));
        }
    }

    fn warn_of_differences(&self, status: &mut Status) {
        let differing =
            self.replicas.values().filter(|replica| !replica.check.different.is_empty());
        for replica in differing.take(WARNINGS_MAX) {
            let range = replica.meta.descriptor.id;
            let index = replica.check.index;
            status.warnings.push(format!(
                "the replicas of range {range} differed at entry {index}; a minority is rebuilt"
            ));
            for node in &replica.check.different {
                status
                    .peer_problems
                    .push(peer_problem(NodeId((*node).into()), Reason::OtherState { index }));
            }
        }
    }

    fn counts(&self) -> ShardCounts {
        let lags = self.lags();
        let ranges = || self.catalog.ranges.values().map(|listing| &listing.descriptor.voters);
        let is_degraded =
            |voters: &&Vec<ReplicaId>| voters.iter().any(|it| !self.is_healthy(*it, &lags));
        let of_catalog =
            self.replicas.get(&self.catalog_number()).map(|it| &it.meta.descriptor.voters);
        let critical = ranges().chain(of_catalog).filter(|voters| self.is_needed_by(voters, &lags));

        let mut counts = ShardCounts::default();
        counts.ranges = self.catalog.ranges.len() as u64;
        counts.changing = self.catalog.changing.len() as u64;
        counts.degraded = ranges().filter(is_degraded).count() as u64;
        counts.halted =
            BTreeSet::from_iter(self.reported_halts().map(|(_, it)| it.range)).len() as u64;
        counts.critical = Some(critical.count() as u64);

        let stats = self.groups.stats();
        let voters = self.own_voters();
        counts.replicas = self.starts.len() as u64;
        counts.leaders = self.leading.len() as u64;
        counts.leaderless = self.leaderless(&voters) as u64;
        counts.sleeping = counts.replicas.saturating_sub((stats.replicas - stats.sleeping) as u64);
        counts.lag =
            voters.iter().filter_map(|voter| lags.get(voter).copied()).fold(0, u64::saturating_add);
        counts
    }

    /// Returns whether `voters` lack a healthy majority without this node.
    fn is_needed_by(&self, voters: &[ReplicaId], lags: &Lags) -> bool {
        let Some(own) = voters.iter().find(|voter| voter.node == self.setup.node) else {
            return false;
        };
        if self.halt_of(own.number).is_some() {
            // The replica serves nothing, and a restart with another binary is its remedy.
            return false;
        }
        // Without its vitals, a node may seem healthier than it is.
        let others = voters
            .iter()
            .filter(|voter| voter.node != self.setup.node && self.has_current_vitals(voter.node));
        2 * others.filter(|voter| self.is_healthy(**voter, lags)).count() <= voters.len()
    }

    fn range_status(&self, listing: &Listing, lags: &Lags) -> RangeStatus {
        let range = &listing.descriptor;
        let usage = self.health.usage.get(&range.id);
        let own = listing.replicas().find_map(|replica| self.groups.get(replica));
        let leader = match own.and_then(|raft| raft.status().leader) {
            Some(leader) => Some(ReplicaId::of(leader).node),
            None => usage
                .map(|usage| usage.leader)
                .filter(|node| self.has_quorum(listing) && *node != self.setup.node),
        };

        let degraded = range.voters.iter().filter(|voter| !self.is_healthy(**voter, lags));
        let halts = self.reported_halts().filter(|(_, it)| it.range == range.id);
        RangeStatus {
            range: listing.info(),
            leader: leader.filter(|node| self.is_reachable(*node)).map(|node| NodeId(node.into())),
            bytes: usage.map(|usage| usage.report.bytes),
            load: usage.map_or(0, |usage| usage.report.load),
            lag: range
                .voters
                .iter()
                .filter_map(|voter| lags.get(voter).copied())
                .max()
                .unwrap_or(0),
            degraded: Vec::from_iter(BTreeSet::from_iter(degraded.map(|voter| voter.home()))),
            halted: halts.map(|(node, it)| self.halted_replica(node, &it.halt)).collect(),
        }
    }

    fn halted_replica(&self, node: u32, halt: &Halt) -> HaltedReplica {
        let Halt { at, key, cause, message, .. } = halt;
        HaltedReplica {
            node: NodeId(node.into()),
            index: at.index,
            key: (*cause != Cause::Diverged).then(|| self.setup.layout.user_key(key)),
            reason: if message.is_empty() {
                cause.to_string()
            } else {
                format!("{cause}: {message}")
            },
        }
    }

    /// Returns the listed voters that run on this node. The learner of a move is none of them.
    fn own_voters(&self) -> Vec<ReplicaId> {
        let voters = self.catalog.ranges.values().flat_map(|listing| &listing.descriptor.voters);
        voters.copied().filter(|voter| self.groups.get(*voter).is_some()).collect()
    }

    fn leaderless(&self, voters: &[ReplicaId]) -> usize {
        let cores = voters
            .iter()
            .filter(|voter| !self.is_led_behind_cut(**voter))
            .filter_map(|voter| self.groups.get(*voter));
        cores.filter(|raft| raft.status().leader.is_none()).count()
    }

    fn is_led_behind_cut(&self, replica: ReplicaId) -> bool {
        let range = self.replicas[&replica.number].meta.descriptor.id;
        self.health.usage.get(&range).is_some_and(|usage| self.is_behind_cut(usage.leader))
    }

    /// After a start, any lag counts, so that a rolling restart waits for this node. Later, only a
    /// copy counts: under overload, all nodes may lag for a moment.
    fn is_catching_up(&self, voters: &[ReplicaId]) -> bool {
        if voters.iter().all(|voter| self.leading.contains(&voter.number)) {
            // A leader has all entries, so no report of a peer is needed.
            return false;
        }

        let mut working = voters.iter().filter(|voter| {
            self.halt_of(voter.number).is_none() && !self.is_led_behind_cut(**voter)
        });
        if self.health.has_caught_up {
            return working.any(|voter| self.copies.is_fetching(voter.number));
        }

        let lags = self.lags();
        !self.has_all_vitals()
            || self.awaits_members()
            || working
                .any(|voter| lags.contains_key(voter) || self.copies.is_fetching(voter.number))
    }

    fn explain_wait(&self, status: &mut Status) {
        for &node in self.setup.config.peers.keys().filter(|node| **node != self.setup.config.node)
        {
            let Some(id) = narrow(node).ok().filter(|id| !self.joining.callers.contains(id)) else {
                continue;
            };
            let reason = match self.joining.hellos.get(&id) {
                Some(hello) if hello.founders == self.setup.founders => continue,
                Some(hello) => Reason::OtherFounders {
                    founders: hello.founders.iter().map(|id| NodeId((*id).into())).collect(),
                },
                None => Reason::Silent,
            };
            status.waits_for.push(node);
            status.peer_problems.push(peer_problem(node, reason));
        }
    }
}

/// One mistake in a program may affect thousands of ranges.
const WARNINGS_MAX: usize = 16;
