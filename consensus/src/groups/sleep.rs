//! Puts idle groups to sleep, and wakes them.

use quorate_core::{NodeId, Protocol as _};

use super::message::Body;
use super::{Groups, ReplicaId};
use crate::LogId;

impl Groups {
    /// Handles a beat of the start `start` of `node`.
    pub(super) fn handle_heartbeat(&mut self, node: u32, start: u64) {
        if self.links.nodes.entry(node).or_default().start != Some(start) {
            // Followers must see the last beat of the former start, so they wake first.
            self.wake_for(node);
        }
        let link = self.links.nodes.entry(node).or_default();
        link.start = Some(start);
        link.beat_at = self.now;
    }

    pub(super) fn notice_silence(&mut self) {
        let mut silent = Vec::new();
        for (node, link) in &mut self.links.nodes {
            if link.start.is_some() && link.beat_at + self.config.silent_after <= self.now {
                link.start = None;
                silent.push(*node);
            }
        }
        for node in silent {
            self.wake_for(node);
        }
    }

    /// Wakes the followers of leaders on `node`, and the leaders of members on it.
    pub(super) fn wake_for(&mut self, node: u32) {
        let is_there = |member: NodeId| ReplicaId::of(member).node == node;
        let mut affected = Vec::new();
        for (number, replica) in &self.replicas {
            let Some(leader) = replica.sleeps_under else { continue };
            if is_there(leader) || replica.raft.peers().any(|peer| is_there(peer.node)) {
                affected.push(*number);
            }
        }
        for number in affected {
            self.wake(number);
        }
    }

    /// Wakes a replica for a message or a request of the member `cause`.
    pub(super) fn wake_by(&mut self, cause: NodeId, number: u32) {
        let leader = self.replicas.get(&number).and_then(|replica| replica.sleeps_under);
        if let Some(leader) = leader.filter(|leader| *leader != cause) {
            // `cause` may not reach the leader. Without heartbeats, this replica would depose it.
            self.links.send(self.id_of(number), ReplicaId::of(leader), Body::Wake);
        }
        self.wake(number);
    }

    fn wake(&mut self, number: u32) {
        let Some(replica) = self.replicas.get_mut(&number) else { return };
        let Some(leader) = replica.sleeps_under.take() else { return };
        let beat_at = self.links.of(leader).map(|link| link.beat_at).unwrap_or_default();
        replica.raft.wake(self.now, beat_at);
        replica.active_at = self.now;
        replica.queue(number, &mut self.turns);
        self.sleeping -= 1;
    }

    /// Handles the order of `leader`, which its node has sent in its start `start`.
    pub(super) fn handle_sleep(&mut self, leader: ReplicaId, start: u64, number: u32, last: LogId) {
        let Some(replica) = self.replicas.get_mut(&number) else { return };
        let is_heard = self.links.of(leader.member()).is_some_and(|it| it.start == Some(start));
        if is_heard && replica.raft.accept_sleep(leader.member(), last) {
            self.sleep(number, leader.member());
        } else {
            // Otherwise this replica would hear no leader, and campaign.
            self.links.send(self.id_of(number), leader, Body::Wake);
        }
    }

    pub(super) fn handle_replica_timeout(&mut self, number: u32) {
        let id = self.id_of(number);
        let is_disk_working = self.is_disk_working();
        let Some(replica) = self.replicas.get_mut(&number) else { return };
        replica.timeout_at = None;
        if is_disk_working
            && replica.active_at + self.config.sleep_after <= self.now
            && let Some(last) = replica.raft.may_order_sleep(|member| self.links.is_silent(member))
        {
            for peer in replica.raft.peers() {
                self.links.send(id, ReplicaId::of(peer.node), Body::Sleep { last });
            }
            self.sleep(number, id.member());
            return;
        }
        replica.raft.handle_timeout(self.now);
        replica.queue(number, &mut self.turns);
        if replica.raft.is_orphaned(self.now, self.config.silent_after) {
            for voter in replica.raft.other_voters() {
                self.links.send(id, ReplicaId::of(voter), Body::Wake);
            }
        }
    }

    fn sleep(&mut self, number: u32, leader: NodeId) {
        let Some(replica) = self.replicas.get_mut(&number) else { return };
        self.sleeping += usize::from(replica.sleeps_under.is_none());
        replica.sleeps_under = Some(leader);
        replica.timeout_at = None;
        replica.queue(number, &mut self.turns);
        self.timeouts.remove(&number);
    }
}
