//! Finds the leader for a key. Routes are hints from the catalog, the replicas of this node, and
//! other nodes. They never expire, because the catalog may have no quorum.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::Bytes;

use super::{HEARTBEAT_TICKS, ROUND_TICKS, Relay};
use crate::catalog::Operation;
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
    pub(super) fn forget_leader(&mut self, key: &[u8], node: u32) {
        if let Some(route) = self.nearest_mut(key)
            && route.descriptor.contains(key)
        {
            route.leader.take_if(|leader| *leader == node);
        }
    }

    /// Forgets `node` as the leader of any range.
    pub(super) fn forget_node(&mut self, node: u32) {
        for route in self.0.values_mut() {
            route.leader.take_if(|leader| *leader == node);
        }
    }

    pub(super) fn leader(&self, key: &[u8]) -> Option<u32> {
        self.nearest(key).filter(|route| route.descriptor.contains(key))?.leader
    }

    /// Returns the route of the range, or `None` if a later range has absorbed it.
    fn insert(&mut self, descriptor: &Descriptor) -> Option<&mut Route> {
        let start = &descriptor.keys.start;
        if let Some(Route { descriptor: known, .. }) = self.nearest(start)
            && known.keys.start != start
            && known.contains(start)
            && known.epoch > descriptor.epoch
        {
            return None;
        }

        // The routes of absorbed ranges would hide this one.
        let later = self.0.range::<Bytes, _>((Bound::Excluded(start), Bound::Unbounded));
        let inside = later.take_while(|(start, _)| descriptor.contains(start));
        let absorbed = inside.filter(|(_, route)| route.descriptor.epoch <= descriptor.epoch);
        for start in Vec::from_iter(absorbed.map(|(start, _)| start.clone())) {
            self.0.remove(&start);
        }

        let route = self.0.entry(start.clone()).or_default();
        if route.descriptor.epoch < descriptor.epoch {
            route.descriptor = descriptor.clone();
        }
        Some(route)
    }

    /// Returns the range of `key`, or one from which it was split.
    fn nearest(&self, key: &[u8]) -> Option<&Route> {
        Some(self.0.range::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back()?.1)
    }

    fn nearest_mut(&mut self, key: &[u8]) -> Option<&mut Route> {
        Some(self.0.range_mut::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back()?.1)
    }
}

impl Relay {
    pub(super) fn learn_route(&mut self, descriptor: &Descriptor, leader: Option<u32>) {
        if descriptor.is_empty() {
            return;
        }
        let Some(route) = self.routes.insert(descriptor) else { return };
        if leader.is_some() && route.leader != leader {
            route.leader = leader;
            route.first_search = self.ticks;
            route.next_search = route.next_search.min(self.ticks + 1);
            self.asking.is_review_due = true;
        }
    }

    /// Asks the nodes that may have `key` for their routes, at most once in a heartbeat.
    pub(super) fn search(&mut self, key: &Bytes) {
        let Some(listing) = self.catalog.locate(key) else { return };
        self.routes.insert(&listing.descriptor);
        let Some(route) = self.routes.nearest_mut(key) else { return };
        if self.ticks < route.next_search {
            return;
        }

        // A long pause has ended the last series.
        if self.ticks > route.next_search + ROUND_TICKS {
            route.first_search = self.ticks;
        }
        route.next_search = self.ticks + u64::from(HEARTBEAT_TICKS);

        let members = route.descriptor.voters.iter().chain(&route.descriptor.others).copied();
        let mut nodes = BTreeSet::from_iter(members.chain(listing.replicas()).map(|it| it.node));
        // The target of a merge has the key before the catalog says so.
        if let Some(Operation::Freeze { target }) = &listing.operation
            && let Some(target) = self.catalog.ranges.get(&target.start)
        {
            nodes.extend(target.replicas().map(|replica| replica.node));
        }
        for node in nodes {
            if self.is_reachable(node) {
                self.send(node, Note::FindRoute { key: key.clone() });
            }
        }
    }

    pub(super) fn handle_route_query(&mut self, from: u32, key: &[u8]) {
        if let Some(number) = self.replica_for(key)
            && self.leading.contains(&number)
            && !self.is_stopping()
        {
            let descriptor = self.replicas[&number].meta.descriptor.clone();
            return self.send(from, Note::Route { descriptor, is_leader: true });
        }

        if let Some(listing) = self.catalog.locate(key) {
            self.routes.insert(&listing.descriptor);
        }
        if let Some(route) = self.routes.nearest(key) {
            self.send(from, Note::Route { descriptor: route.descriptor.clone(), is_leader: false });
        }
    }

    /// Tells all nodes that the replica leads, so that their requests need no search.
    pub(super) fn announce_route(&mut self, number: u32) {
        let descriptor = self.replicas[&number].meta.descriptor.clone();
        for node in Vec::from_iter(self.catalog.joined()) {
            if self.is_reachable(node) {
                self.send(node, Note::Route { descriptor: descriptor.clone(), is_leader: true });
            }
        }
    }

    /// Returns whether the searches for `key` have failed for longer than an election takes.
    pub(super) fn is_range_down(&self, key: &[u8]) -> bool {
        let Some(route) = self.routes.nearest(key) else { return false };
        let is_searching = self.ticks < route.next_search;
        is_searching && self.ticks > route.first_search + 3 * ROUND_TICKS
    }

    /// Returns the replica of this node that seems to serve `key`.
    pub(super) fn replica_for(&self, key: &[u8]) -> Option<u32> {
        // The nearest start in `starts` may be that of an absorbed range, which the routes lack.
        let start = &self.routes.nearest(key)?.descriptor.keys.start;
        let number = *self.starts.get(start)?;
        let meta = &self.replicas.get(&number)?.meta;
        (meta.serves(key) && meta.halt.is_none()).then_some(number)
    }
}
