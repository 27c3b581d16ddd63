//! The other nodes: whether they work, whether they still belong, and how many ranges they lead.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate::{NodeId, StopError};
use quorate_consensus::groups::ReplicaId;
use quorate_core::Instant;

use super::{Action, Relay};
use crate::catalog::{Catalog, Edit, Stage};
use crate::message::{Message, Note};

/// The last frame of a node.
#[derive(Debug)]
pub(super) struct Peer {
    heard_at: Instant,
    /// The last frame from the directory that the catalog lists, or from a later one.
    current_at: Instant,
    number: u32,
    leads: u64,
    program: u64,
}

impl Relay {
    /// Returns the nodes that may get replicas.
    pub(crate) fn usable_nodes(&self) -> BTreeSet<u32> {
        self.catalog
            .staying()
            .filter(|node| self.silence(*node) < self.setup.config.replace_after)
            .collect()
    }

    /// Returns whether enough working nodes remain for all replicas if `node` leaves.
    pub(crate) fn can_spare(&self, node: u32) -> bool {
        let others =
            self.catalog.staying().filter(|other| *other != node && self.is_working(*other));
        self.catalog.staying().all(|other| other != node)
            || others.count() >= self.setup.layout.replicas as usize
    }

    pub(super) fn note_peer(&mut self, node: u32, message: &Message) {
        self.raise_time(message.time);
        let Message { number, leads, program, .. } = *message;
        let is_former = self.catalog.members.get(&node).is_some_and(|it| number < it.number);
        let known = self.peers.get(&node).map(|peer| peer.current_at);
        let current_at = if is_former { known.unwrap_or(self.started_at) } else { self.now };
        if known.is_some() || self.peers.len() < PEERS_MAX {
            self.peers
                .insert(node, Peer { heard_at: self.now, current_at, number, leads, program });
        }
    }

    pub(super) fn set_catalog(&mut self, catalog: Catalog) {
        for (&node, member) in &catalog.members {
            if self.catalog.members.get(&node) == Some(member) {
                continue;
            }
            let address =
                if member.stage == Stage::Removed { String::new() } else { member.address.clone() };
            self.actions.push_back(Action::Dial { node: NodeId(node.into()), address });
            self.groups.watch(node);
        }
        self.catalog = catalog;
        self.steering.is_plan_old = true;
    }

    pub(super) fn review_peers(&mut self) {
        for (node, member) in self.catalog.members.clone() {
            let is_removed = member.stage == Stage::Removed;
            let number = if node == self.setup.node {
                Some(self.catalog_number())
            } else {
                self.peers.get(&node).map(|peer| peer.number)
            };
            match number.filter(|_| self.is_heard(node)) {
                // A former directory may have the missing vote of a range, so it runs while listed.
                Some(number)
                    if is_removed || (number < member.number && !self.has_lost_replicas(node)) =>
                {
                    self.send(node, Note::Dismiss { number, is_removed });
                }
                Some(number)
                    if node == self.setup.node && member.zone != self.setup.config.zone =>
                {
                    self.propose_edit(Edit::Join {
                        node,
                        number,
                        directory_id: self.directory_id,
                        zone: self.setup.config.zone.clone(),
                    });
                }
                None if is_removed => self.groups.forget(node),
                _ => {}
            }
        }
        self.share_leadership();
    }

    pub(super) fn handle_dismissal(&mut self, number: u32, is_removed: bool) {
        if number == self.catalog_number() {
            self.actions.push_back(Action::Stop(if is_removed {
                StopError::Removed
            } else {
                StopError::Superseded
            }));
        }
    }

    pub(super) fn has_lost_replicas(&self, node: u32) -> bool {
        let catalog = self.raft(self.catalog_number()).map(|raft| raft.membership());
        let voters = catalog
            .into_iter()
            .flat_map(|it| it.voters.union(&it.outgoing))
            .map(|it| ReplicaId::of(*it));
        self.catalog.replicas().chain(voters).any(|id| id.node == node && self.catalog.is_lost(id))
    }

    /// Returns whether the last frame of `node` came from another program than this one.
    pub(super) fn has_other_program(&self, node: u32) -> bool {
        self.peers.get(&node).is_some_and(|peer| peer.program != self.setup.program())
    }

    /// Returns whether frames of `node` arrive, even if its disk fails.
    pub(super) fn is_heard(&self, node: u32) -> bool {
        node == self.setup.node
            || self
                .peers
                .get(&node)
                .is_some_and(|it| self.now < it.heard_at + self.election_timeout())
    }

    pub(crate) fn is_working(&self, node: u32) -> bool {
        self.is_heard(node) && self.silence(node) < self.election_timeout()
    }

    /// Returns whether the directory that has `replica` runs.
    pub(super) fn is_running(&self, replica: ReplicaId) -> bool {
        let number =
            self.peers.get(&replica.node).map_or_else(|| self.catalog_number(), |peer| peer.number);
        let is_former = self.catalog.is_lost(ReplicaId { number, ..replica });
        self.is_heard(replica.node)
            && number <= replica.number
            && (!is_former || self.catalog.is_lost(replica))
    }

    /// Returns the time since the last beat of the present directory of `node`.
    fn silence(&self, node: u32) -> Duration {
        if node == self.setup.node {
            return Duration::ZERO;
        }
        let current_at = self.peers.get(&node).map_or(self.started_at, |peer| peer.current_at);
        self.now.saturating_duration_since(current_at.min(self.groups.heard_at(node)))
    }

    /// Hands some ranges to nodes that lead clearly fewer.
    fn share_leadership(&mut self) {
        let now = self.now;
        let leads = self.leading.len() as u64;
        let mut takers = self.usable_nodes();
        takers.retain(|node| {
            self.is_working(*node)
                && self.peers.get(node).is_some_and(|it| it.leads + 2 + leads / 4 < leads)
        });
        if takers.is_empty() {
            return;
        }
        let transfers = self.leading.iter().filter_map(|&number| {
            let raft = self.raft(number)?;
            let mut current = raft
                .peers()
                .filter(|it| it.is_heard && it.match_index >= raft.status().commit_index);
            Some((number, current.find(|it| takers.contains(&ReplicaId::of(it.node).node))?.node))
        });
        for (number, to) in Vec::from_iter(transfers.take(1 + self.leading.len() / 16)) {
            if let Some(raft) = self.raft_mut(number) {
                // After a refusal, the next review tries again.
                _ = raft.transfer_leadership(now, Some(to));
            }
        }
    }
}

const PEERS_MAX: usize = 4096;
