//! Consistent Hashing: a ring determines which nodes have the replicas of a key, and which ranges
//! are copied when a node joins or leaves.
//!
//! ```text
//! cargo example partitioning_ring
//! ```

use std::error::Error;

use quorate_partitioning::{HashRing, Node, NodeId, Placement as _, Ring};

const REPLICAS: usize = 3;

fn main() -> Result<(), Box<dyn Error>> {
    choose_a_cache();

    // Nine nodes in three zones. Every process that knows the nodes computes the same ring.
    let node = |id: u32| Node::new(u64::from(id)).in_zone(id % 3);
    let ring = Ring::hashed(160).nodes((1..=9).map(node)).build()?;
    for key in ["user:1", "user:2", "user:3"] {
        let replicas = ring.preference_list(key.as_bytes(), REPLICAS);
        println!("{key} is on {replicas}");
        let zones: Vec<u64> = replicas.iter().map(|id| id.0 % 3).collect();
        assert!(zones[0] != zones[1] && zones[1] != zones[2] && zones[2] != zones[0]);
    }

    // A node joins, and copies about a tenth of all replicas. The other nodes copy nothing.
    let larger = ring.with_node(node(10))?;
    let moves: Vec<_> = ring.diff(&larger, REPLICAS).collect();
    let first = moves.first().ok_or("no range moves to the new node")?;
    println!("n10 copies {} ranges, such as {first}", moves.len());
    let fetched: u128 =
        moves.iter().filter(|it| it.to == NodeId(10)).map(|it| it.range.len()).sum();
    let thousandths = (fetched * 1_000 / REPLICAS as u128) >> 64;
    println!("that is {thousandths} of 1,000 replicas");
    assert!((50..150).contains(&thousandths));

    // Another node is lost. The nodes that take over its ranges copy them from other replicas.
    let smaller = larger.without_node(NodeId(2))?;
    let mut takers: Vec<NodeId> = larger.diff(&smaller, REPLICAS).map(|it| it.to).collect();
    takers.sort_unstable();
    takers.dedup();
    println!("the replicas of n2 move to {takers:?}");
    assert!(1 < takers.len() && !takers.contains(&NodeId(2)));
    println!("ok");
    Ok(())
}

/// Spreads keys over servers that have names.
fn choose_a_cache() {
    // book: consistent-hashing
    // Every process that knows the servers computes the same ring.
    let mut ring = HashRing::from_iter(["cache-a:6379", "cache-b:6379"]);
    let before = ring.get("user:42").copied();

    // A key moves to the new server, or stays where it is.
    ring.add("cache-c:6379");
    let after = ring.get("user:42").copied();
    assert!(after == before || after == Some("cache-c:6379"));
    // book: end
}
