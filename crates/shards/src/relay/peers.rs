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
    pub(super) leads: u32,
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
        if !self.catalog.staying().any(|other| other == node) {
            return true;
        }
        let others =
            self.catalog.staying().filter(|other| *other != node && self.is_working(*other));
        others.count() >= self.setup.layout.replicas as usize
    }

    pub(super) fn note_peer(&mut self, node: u32, message: &Message) {
        self.raise_time(message.time);
        let Message { number, leads, program, .. } = *message;
        let known = self.peers.get(&node);
        if known.is_none() && self.peers.len() >= PEERS_MAX {
            return;
        }

        // The frames of a former directory must not keep the replicas of the present one in place.
        let is_former = self.catalog.members.get(&node).is_some_and(|it| number < it.number);
        let current_at = if is_former {
            known.map_or(self.started_at, |peer| peer.current_at)
        } else {
            self.now
        };
        let is_unchanged = self.is_heard(node) && known.is_some_and(|peer| peer.program == program);

        self.peers.insert(node, Peer { heard_at: self.now, current_at, number, leads, program });
        if !is_unchanged {
            self.review_programs();
        }
    }

    pub(super) fn set_catalog(&mut self, catalog: Catalog) {
        let former = std::mem::replace(&mut self.catalog, catalog);
        for (&node, member) in &self.catalog.members {
            if former.members.get(&node) == Some(member) {
                continue;
            }
            let address =
                if member.stage == Stage::Removed { String::new() } else { member.address.clone() };
            self.actions.push_back(Action::Dial { node: NodeId(node.into()), address });
            self.groups.watch(node);
        }

        // Drops the routes of absorbed ranges, which no request may ever meet.
        for start in &former.changing {
            if let Some(listing) = self.catalog.ranges.get(start).cloned() {
                self.learn_route(&listing.descriptor, None);
            }
        }
        self.log_changes_since(&former);
        self.review_programs();
        self.steering.is_plan_old = true;
    }

    /// Stops the nodes that no longer belong to the cluster, and reports a new zone of this one.
    pub(super) fn review_peers(&mut self) {
        for (node, member) in self.catalog.members.clone() {
            let is_removed = member.stage == Stage::Removed;
            let Some(number) = self.running_directory(node) else {
                if is_removed {
                    self.groups.forget(node);
                }
                continue;
            };

            // A former directory may have the missing vote of a range, so it runs while listed.
            let is_superseded = number < member.number && !self.has_lost_replicas(node);
            if is_removed || is_superseded {
                self.send(node, Note::Dismiss { number, is_removed });
            } else if node == self.setup.node && member.zone != self.setup.config.zone {
                let zone = self.setup.config.zone.clone();
                self.propose_edit(Edit::Join {
                    node,
                    number,
                    directory_id: self.directory_id,
                    zone,
                });
            }
        }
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

    /// Returns whether the last frame of `node` came from another binary than this one.
    pub(super) fn has_other_program(&self, node: u32) -> bool {
        self.program_of(node).is_some_and(|program| program != self.setup.program())
    }

    /// Returns the last known binary of `node`.
    pub(super) fn program_of(&self, node: u32) -> Option<u64> {
        if node == self.setup.node {
            return Some(self.setup.program());
        }
        match self.vitals_of(node) {
            // These vitals may have come around a cut link.
            Some(vitals) if !self.is_heard(node) => Some(vitals.program),
            _ => Some(self.peers.get(&node)?.program),
        }
    }

    /// Returns whether frames of `node` arrive, even if its disk fails.
    pub(super) fn is_heard(&self, node: u32) -> bool {
        node == self.setup.node
            || self
                .peers
                .get(&node)
                .is_some_and(|it| self.now < it.heard_at + self.election_timeout())
    }

    /// Returns whether the present directory of `node` runs, and can write its log.
    pub(crate) fn is_working(&self, node: u32) -> bool {
        self.is_heard(node) && self.silence(node) < self.election_timeout()
    }

    /// Returns whether the directory that has `replica` runs.
    pub(super) fn is_running(&self, replica: ReplicaId) -> bool {
        let Some(number) = self.running_directory(replica.node) else { return false };
        if replica.number < number {
            // The replica is older than the running directory.
            return false;
        }
        let is_former = self.catalog.is_lost(ReplicaId { number, ..replica });
        !is_former || self.catalog.is_lost(replica)
    }

    /// Returns the number of the directory with which `node` runs, if it is heard.
    fn running_directory(&self, node: u32) -> Option<u32> {
        if node == self.setup.node {
            return Some(self.catalog_number());
        }
        if self.is_heard(node) { Some(self.peers.get(&node)?.number) } else { None }
    }

    /// Returns the time since the last beat of the present directory of `node`.
    fn silence(&self, node: u32) -> Duration {
        if node == self.setup.node {
            return Duration::ZERO;
        }
        let current_at = self.peers.get(&node).map_or(self.started_at, |peer| peer.current_at);
        self.now.saturating_duration_since(current_at.min(self.groups.heard_at(node)))
    }
}

/// Frames may come from nodes that the catalog of this node does not list yet.
const PEERS_MAX: usize = 4096;
