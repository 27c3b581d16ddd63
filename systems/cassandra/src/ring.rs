//! Consistent hashing: the store of each key, and the replicas of each store.
//!
//! ```text
//! routing key --Murmur3--> token --ring--> the next `factor` nodes --> the store of these nodes
//! ```
//!
//! The nodes are fixed, so one token for each node divides the ring evenly. Keyspaces with the same
//! replication factor share their stores.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::NodeId;
use quorate_partitioning::{CassandraMurmur3, Node};
use quorate_transport::ChannelId;
use serde::{Deserialize, Serialize};

pub(crate) struct Ring {
    tokens: BTreeMap<NodeId, i64>,
    points: quorate_partitioning::Ring,
}

/// A store of rows has one bit for each of its replicas, counted in the order of all ids.
#[derive(Clone, Copy, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub(crate) struct StoreId(u16);

impl Ring {
    pub(crate) fn new(nodes: &BTreeSet<NodeId>) -> Self {
        assert!((1..=NODES_MAX).contains(&nodes.len()), "the arguments were checked");
        let step = u64::MAX / nodes.len() as u64;
        let mut tokens = BTreeMap::new();
        let mut points = quorate_partitioning::Ring::with_tokens();
        for (&id, index) in nodes.iter().zip(0..) {
            let token = i64::MIN.wrapping_add_unsigned(step / 2 + step * index);
            tokens.insert(id, token);
            points = points.tokens(Node::new(id), [CassandraMurmur3::place(token)]);
        }
        Self { tokens, points: points.build().expect("ids and tokens are distinct") }
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.tokens.keys().copied()
    }

    pub(crate) fn token_of(&self, node: NodeId) -> i64 {
        self.tokens[&node]
    }

    pub(crate) fn store_of(&self, routing_key: &[u8], factor: usize) -> StoreId {
        self.store_at(CassandraMurmur3::token(routing_key), factor)
    }

    /// Returns the stores among which a table is divided.
    pub(crate) fn stores(&self, factor: usize) -> BTreeSet<StoreId> {
        self.tokens.values().map(|token| self.store_at(*token, factor)).collect()
    }

    /// Returns the stores of all factors. A new store needs all its replicas once, so none can wait
    /// for its first keyspace.
    pub(crate) fn stores_at(&self, node: NodeId) -> impl Iterator<Item = StoreId> {
        let of_rows = (1..=self.tokens.len()).flat_map(|factor| self.stores(factor));
        of_rows.chain([StoreId::SCHEMA]).filter(move |store| self.replicas(*store).contains(&node))
    }

    /// Returns the replicas in the order of their ids.
    pub(crate) fn replicas(&self, store: StoreId) -> Vec<NodeId> {
        self.bits().filter(|(_, bit)| store.0 & bit != 0).map(|(node, _)| node).collect()
    }

    /// Returns a name for directories and metrics, such as `rows-1-3`.
    pub(crate) fn name_of(&self, store: StoreId) -> String {
        if store == StoreId::SCHEMA {
            return "schema".to_owned();
        }
        let ids: Vec<_> = self.replicas(store).iter().map(|id| format!("{:x}", id.0)).collect();
        format!("rows-{}", ids.join("-"))
    }

    fn store_at(&self, token: i64, factor: usize) -> StoreId {
        let replicas = self.points.preference_list_at(CassandraMurmur3::place(token), factor);
        StoreId(self.bits().filter(|(node, _)| replicas.contains(node)).map(|(_, bit)| bit).sum())
    }

    fn bits(&self) -> impl Iterator<Item = (NodeId, u16)> {
        self.nodes().enumerate().map(|(index, node)| (node, 1 << index))
    }
}

impl StoreId {
    /// Every node is a replica of this store.
    pub(crate) const SCHEMA: Self = Self(u16::MAX);

    pub(crate) fn channel(self) -> ChannelId {
        ChannelId(self.0.into())
    }
}

/// Each of n nodes runs n (n - 1) / 2 + 2 stores, each with a log and a thread.
pub(crate) const NODES_MAX: usize = 9;
