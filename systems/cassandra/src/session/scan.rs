//! Finds the partitions of a whole table, store by store.
//!
//! One replica may lack keys, so as many replicas list theirs as the consistency level asks for.
//! Each partition is then read like any other, with read repair.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_replication::leaderless::Store;

use crate::call::{Answer, Operation};
use crate::error::Result;
use crate::level::Level;
use crate::node::Node;
use crate::ring::StoreId;
use crate::schema::{Table, TableId};

pub(super) struct Scan<'a> {
    node: &'a Node,
    table: &'a Table,
    level: Level,
    /// The routing key at which an earlier page has ended. Its partition may have more rows.
    first: Option<Bytes>,
    /// The unfinished stores.
    stores: BTreeSet<StoreId>,
    /// The last key that was listed in the first of these stores.
    after: Option<Bytes>,
}

/// A key that compares in the order of its store.
#[derive(Eq, Ord, PartialEq, PartialOrd)]
struct Ordered {
    position: u64,
    key: Bytes,
}

impl<'a> Scan<'a> {
    pub(super) fn new(
        node: &'a Node,
        table: &'a Table,
        level: Level,
        first: Option<Bytes>,
    ) -> Self {
        let mut stores = node.ring.stores(table.factor);
        if let Some(key) = &first {
            stores = stores.split_off(&node.ring.store_of(key, table.factor));
        }
        let after = first.as_ref().map(|key| table.id.store_key(key));
        Self { node, table, level, first, stores, after }
    }

    /// Returns the next routing keys, or `None` at the end of the table.
    pub(super) async fn next_keys(&mut self) -> Result<Option<Vec<Bytes>>> {
        if let Some(key) = self.first.take() {
            return Ok(Some(vec![key]));
        }
        let Some(&store) = self.stores.first() else { return Ok(None) };
        let route = self.node.route(store, self.table.factor, self.level)?;
        let list = Operation::List { table: self.table.id, after: self.after.take() };
        let mut keys = BTreeSet::new();
        let mut ends = Vec::new();
        for answer in self.node.gather(&route, list, route.copies).await? {
            let Answer::Keys(listing) = answer else { return Err(Answer::unexpected()) };
            keys.extend(listing.keys.into_iter().map(Ordered::new));
            ends.extend(listing.reached.map(Ordered::new));
        }
        // The union is complete only as far as the shortest listing reaches.
        if let Some(end) = ends.into_iter().min() {
            keys.retain(|key| *key <= end);
            self.after = Some(end.key);
        } else {
            self.stores.remove(&store);
        }
        let keys = keys.iter().filter_map(|it| TableId::split_store_key(&it.key));
        Ok(Some(keys.map(|(_, routing_key)| routing_key).collect()))
    }
}

impl Ordered {
    fn new(key: Bytes) -> Self {
        Self { position: Store::position(&key), key }
    }
}
