//! Consistent hashing with virtual nodes: the tokens of each node, and the replicas of each range.
//!
//! ```text
//! routing key --Murmur3--> token --top 12 bits--> bucket --ring--> the next `factor` nodes
//! ```
//!
//! The token of a virtual node is the last one of a bucket. Drivers give a node the range that ends
//! with its token, so they compute the same replicas as the store.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_core::NodeId;
use quorate_partitioning::Node;
use quorate_partitioning::hash::CassandraMurmur3;
use serde::{Deserialize, Serialize};

use crate::error::{Result, invalid};
use crate::metadata::as_wire;

#[derive(Clone, Deserialize, PartialEq, Serialize)]
pub(crate) struct Ring {
    /// The tokens before rounding, from which the next balanced ones are computed.
    #[serde(with = "as_wire")]
    allocation: quorate_partitioning::Ring,
    /// The buckets that end with a token.
    points: BTreeMap<u64, Slot>,
}

/// The tokens of one node. A slot is named after its first node, and passes to a replacement.
#[derive(Clone, Copy, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub(crate) struct Slot(pub(crate) NodeId);

/// The replicas of each range, by its first key.
pub(crate) type Ranges = BTreeMap<Bytes, BTreeSet<NodeId>>;

impl Ring {
    pub(crate) fn new(founders: &BTreeSet<NodeId>) -> Result<Self> {
        let builder = quorate_partitioning::Ring::allocated(TOKENS_PER_NODE, BALANCED_FACTOR);
        let allocation = builder.nodes(founders.iter().copied().map(Node::new)).build();
        let mut ring = Self { allocation: allocation.map_err(invalid)?, points: BTreeMap::new() };
        for id in founders {
            ring.round_tokens(Slot(*id));
        }
        Ok(ring)
    }

    pub(crate) fn add(&mut self, slot: Slot) -> Result<()> {
        self.allocation = self.allocation.with_node(Node::new(slot.0)).map_err(invalid)?;
        self.round_tokens(slot);
        Ok(())
    }

    pub(crate) fn remove(&mut self, slot: Slot) -> Result<()> {
        self.allocation = self.allocation.without_node(slot.0).map_err(invalid)?;
        self.points.retain(|_, owner| *owner != slot);
        Ok(())
    }

    /// Returns the tokens of `slot`, in ascending order.
    pub(crate) fn tokens(&self, slot: Slot) -> impl Iterator<Item = i64> {
        let own = self.points.iter().filter(move |(_, owner)| **owner == slot);
        own.map(|(bucket, _)| i64::MIN.wrapping_add_unsigned(bucket << BUCKET_BITS | BUCKET_MASK))
    }

    /// Divides the ring among `holders`. The tokens of other slots are skipped.
    pub(crate) fn ranges(&self, holders: &BTreeMap<Slot, NodeId>, factor: usize) -> Result<Ranges> {
        let mut builder = quorate_partitioning::Ring::with_tokens();
        for (slot, id) in holders {
            builder = builder.tokens(Node::new(*id), self.tokens(*slot).map(place));
        }
        let ring = builder.build().map_err(invalid)?;
        let replicas_at = |start| ring.preference_list_at(start, factor).iter().copied().collect();

        let mut ranges = Ranges::from([(Bytes::new(), replicas_at(0))]);
        for start in ring.tokens().filter_map(|(token, _)| token.checked_add(1)) {
            let replicas = replicas_at(start);
            // A scan takes a round trip for each range, so equal neighbors are merged.
            if ranges.values().next_back() != Some(&replicas) {
                ranges.insert(Bytes::copy_from_slice(&start.to_be_bytes()), replicas);
            }
        }
        Ok(ranges)
    }

    /// Moves each token to the end of its bucket, or of the next free one.
    fn round_tokens(&mut self, slot: Slot) {
        for (token, _) in self.allocation.tokens().filter(|(_, id)| *id == slot.0) {
            let mut buckets = (0..BUCKETS).map(|step| ((token >> BUCKET_BITS) + step) % BUCKETS);
            if let Some(bucket) = buckets.find(|bucket| !self.points.contains_key(bucket)) {
                self.points.insert(bucket, slot);
            }
        }
    }
}

/// Returns the unsigned number that sorts like `token`.
pub(crate) const fn place(token: i64) -> u64 {
    CassandraMurmur3::place(token)
}

/// The low bits of a place, which never decide its replicas.
pub(crate) const BUCKET_BITS: u32 = 52;
pub(crate) const BUCKETS: u64 = 1 << (u64::BITS - BUCKET_BITS);
const BUCKET_MASK: u64 = (1 << BUCKET_BITS) - 1;

/// The limit of the store.
pub(crate) const NODES_MAX: usize = 64;

/// Cassandra's `num_tokens` and `allocate_tokens_for_local_replication_factor`.
const TOKENS_PER_NODE: u32 = 16;
const BALANCED_FACTOR: u8 = 3;
