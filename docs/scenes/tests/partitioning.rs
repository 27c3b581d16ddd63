//! The scenes of the chapter "Distributing data over nodes".

mod consistent_hashing;
mod fixed_partitions;
mod key_range_partitions;
mod lockstep;
mod multi_raft;
mod sharding;

use quorate_partitioning::hash::KeyHash as _;
use quorate_partitioning::{NodeId, Xxh3};

fn user_keys(count: u32) -> Vec<Vec<u8>> {
    (0..count).map(|user| format!("user:{user}").into_bytes()).collect()
}

/// The naive placement: the hash modulo the number of nodes.
fn modulo(key: &[u8], nodes: u64) -> NodeId {
    NodeId(1 + Xxh3.hash(key) % nodes)
}
