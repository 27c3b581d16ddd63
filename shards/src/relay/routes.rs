//! Finds the leader for a key. Routes are hints from the catalog, the replicas of this node, and
//! other nodes. They never expire, because the catalog may have no quorum.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::Bytes;

use super::{HEARTBEAT_TICKS, ROUND_TICKS, Relay};
use crate::descriptor::Descriptor;
use crate::message::Note;

/// By the first key of the range.
#[derive(Debug, Default)]
pub(super) struct Routes(BTreeMap<Bytes, Route>);

#[derive(Debug, Default)]
struct Route {
    descriptor: Descriptor,
    leader: Option<u32>,
    /// The first tick at which its nodes may be asked again.
    next_search: u64,
    /// The first tick of the present series of searches.
    first_search: u64,
}

impl Routes {
    pub(super) fn leader(&mut self, key: &[u8]) -> Option<u32> {
        self.nearest(key).filter(|route| route.descriptor.contains(key))?.leader
    }

    pub(super) fn forget_leader(&mut self, key: &[u8], node: u32) {
        if let Some(route) = self.nearest(key).filter(|route| route.descriptor.contains(key)) {
            route.leader.take_if(|leader| *leader == node);
        }
    }

    /// Returns the range of `key`, or one from which it was split.
    fn nearest(&mut self, key: &[u8]) -> Option<&mut Route> {
        Some(self.0.range_mut::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back()?.1)
    }

    fn insert(&mut self, descriptor: &Descriptor) -> &mut Route {
        let route = self.0.entry(descriptor.keys.start.clone()).or_default();
        if route.descriptor.epoch < descriptor.epoch {
            route.descriptor = descriptor.clone();
        }
        route
    }
}

impl Relay {
    pub(super) fn learn_route(&mut self, descriptor: &Descriptor, leader: Option<u32>) {
        if descriptor.is_empty() {
            return;
        }
        let route = self.routes.insert(descriptor);
        if leader.is_some() && route.leader != leader {
            route.leader = leader;
            route.first_search = self.ticks;
            route.next_search = route.next_search.min(self.ticks + 1);
            self.asking.is_review_due = true;
        }
    }

    /// Asks the nodes that may have `key` for their routes.
    pub(super) fn search(&mut self, key: &Bytes) {
        let Some(listing) = self.catalog.locate(key) else { return };
        self.routes.insert(&listing.descriptor);
        let Some(route) = self.routes.nearest(key).filter(|it| it.next_search <= self.ticks) else {
            return;
        };
        if route.next_search + ROUND_TICKS < self.ticks {
            route.first_search = self.ticks;
        }
        route.next_search = self.ticks + u64::from(HEARTBEAT_TICKS);
        let members = route.descriptor.voters.iter().chain(&route.descriptor.others).copied();
        for node in BTreeSet::from_iter(members.chain(listing.replicas()).map(|it| it.node)) {
            if self.is_heard(node) {
                self.send(node, Note::FindRoute { key: key.clone() });
            }
        }
    }

    /// Returns whether the searches for `key` have failed for longer than an election takes.
    pub(super) fn is_range_down(&mut self, key: &[u8]) -> bool {
        self.routes.nearest(key).is_some_and(|it| {
            self.ticks < it.next_search && it.first_search + 3 * ROUND_TICKS < self.ticks
        })
    }

    pub(super) fn handle_route_query(&mut self, from: u32, key: &[u8]) {
        if let Some(number) = self.replica_for(key).filter(|it| self.leading.contains(it)) {
            let descriptor = self.replicas[&number].meta.descriptor.clone();
            return self.send(from, Note::Route { descriptor, is_leader: true });
        }
        if let Some(listing) = self.catalog.locate(key) {
            self.routes.insert(&listing.descriptor);
        }
        if let Some(descriptor) = self.routes.nearest(key).map(|route| route.descriptor.clone()) {
            self.send(from, Note::Route { descriptor, is_leader: false });
        }
    }

    /// Returns the replica of this node that seems to have `key`.
    pub(super) fn replica_for(&self, key: &[u8]) -> Option<u32> {
        let (_, number) =
            self.starts.range::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back()?;
        self.replicas.get(number)?.meta.descriptor.contains(key).then_some(*number)
    }
}
