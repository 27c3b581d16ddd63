//! The state of a node, for its operator.

use quorate::internal::{blank_status, peer_problem};
use quorate::{ClusterId, NodeId, Reason, ShardCounts, Status};
use quorate_consensus::groups::ReplicaId;

use super::{Relay, narrow};
use crate::catalog::{Listing, Stage};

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
        for (&id, member) in
            self.catalog.members.iter().filter(|(_, it)| it.stage != Stage::Removed)
        {
            let node = NodeId(id.into());
            status.addresses.insert(node, member.address.clone());
            if !self.is_working(id) {
                status.peer_problems.push(peer_problem(node, Reason::Silent));
            }
            if self.has_other_program(id) {
                status.other_programs.push(node);
            }
        }
        for (&node, layout) in &self.joining.other_layouts {
            // A node that is no member does not concern a cluster.
            if self.identity.is_none() || status.addresses.contains_key(&NodeId(node.into())) {
                status
                    .warnings
                    .push(format!("n{node} has {layout}: give all nodes the same layout"));
            }
        }
        let mut stuck = self.catalog.ranges.values().filter(|range| !self.has_quorum(range));
        if let Some(first) = stuck.next() {
            status.warnings.push(format!(
                "this node hears no majority of range {} and {} others: check the network, or \
                 start their nodes; a range that has lost most of its disks cannot be recovered",
                first.descriptor.id,
                stuck.count()
            ));
        }
        if self.identity.is_none() {
            self.explain_wait(&mut status);
        }
        status
    }

    /// A catalog without a quorum is no reason, because the ranges still serve.
    pub(crate) fn readiness(&self) -> Result<(), &'static str> {
        if self.catalog.ranges.is_empty() {
            Err("the node has not joined a cluster")
        } else if self.has_lost_replicas(self.setup.node) {
            Err("the replicas of a former directory are not replaced yet")
        } else if 2 * self.leaderless() > self.starts.len() {
            Err("most replicas know no leader")
        } else if self.knows_leader() {
            Ok(())
        } else {
            Err("there is no leader")
        }
    }

    pub(crate) fn knows_leader(&self) -> bool {
        let mut leaders = self.groups.iter().filter_map(|(_, raft)| raft.status().leader);
        leaders.any(|leader| self.is_running(ReplicaId::of(leader)))
    }

    fn counts(&self) -> ShardCounts {
        let is_degraded =
            |it: &&Listing| it.descriptor.voters.iter().any(|id| !self.is_running(*id));

        let stats = self.groups.stats();
        let mut counts = ShardCounts::default();
        counts.ranges = self.catalog.ranges.len() as u64;
        counts.changing = self.catalog.changing.len() as u64;
        counts.degraded = self.catalog.ranges.values().filter(is_degraded).count() as u64;
        counts.replicas = self.starts.len() as u64;
        counts.leaders = self.leading.len() as u64;
        counts.leaderless = self.leaderless() as u64;
        counts.sleeping = counts.replicas.saturating_sub((stats.replicas - stats.sleeping) as u64);
        counts
    }

    fn leaderless(&self) -> usize {
        let cores = self.starts.values().filter_map(|number| self.raft(*number));
        cores.filter(|raft| raft.status().leader.is_none()).count()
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
