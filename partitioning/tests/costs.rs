//! Counts the memory and the allocations of placements and hosts.

use std::cell::Cell;
use std::hint::black_box;

use allocation_counter::measure;
use quorate_partitioning::hash::KeyHash;
use quorate_partitioning::quorate_core::{Instant, Output, Protocol as _};
use quorate_partitioning::{
    Maglev, Mover, Node, NodeId, PartitionHost, PartitionId, Placement, Rendezvous, Ring,
    TableSize, Xxh3, host, mover,
};

#[test]
fn a_point_takes_17_bytes_at_most() {
    for (nodes, points) in [(10, 160), (100, 160), (1_000, 160)] {
        let mut ring = None;
        let info = measure(|| {
            let nodes = (1..=nodes).map(Node::new);
            ring = Some(Ring::hashed(points).nodes(nodes).build().expect("the ring is valid"));
        });
        let count = ring.as_ref().expect("it was built").tokens().count() as u64;
        let bytes = u64::try_from(info.bytes_current).expect("there is a ring");
        println!("{count} points: {bytes} bytes");
        // 64 bytes for the node itself.
        assert!(bytes <= 17 * count + 64 * nodes, "{bytes} bytes for {count} points");
    }
}

#[test]
fn a_lookup_allocates_nothing() {
    let nodes: Vec<Node> =
        (1..=100_u32).map(|id| Node::new(u64::from(id)).in_zone(id % 3)).collect();
    let placements: [(&str, Box<dyn Placement>); 3] = [
        (
            "ring",
            Box::new(Ring::hashed(160).nodes(nodes.clone()).build().expect("the ring is valid")),
        ),
        ("Maglev", Box::new(Maglev::new(Xxh3, &nodes, TableSize::default()).expect("a table"))),
        ("rendezvous", Box::new(Rendezvous::new(Xxh3, nodes).expect("the nodes are valid"))),
    ];
    for (name, placement) in placements {
        let info = measure(|| {
            for key in 0..1_000_u32 {
                black_box(placement.owner(&key.to_le_bytes()));
                black_box(placement.preference_list(&key.to_le_bytes(), 8));
            }
        });
        assert_eq!(info.count_total, 0, "{name}");
    }
}

/// A hash that counts its calls.
#[derive(Clone, Copy, Debug)]
struct CountedHash;

thread_local! {
    static HASHES: Cell<u64> = const { Cell::new(0) };
}

impl KeyHash for CountedHash {
    const NAME: &'static str = Xxh3::NAME;

    fn hash(&self, key: &[u8]) -> u64 {
        HASHES.set(HASHES.get() + 1);
        Xxh3.hash(key)
    }
}

#[test]
fn a_lookup_in_a_ring_hashes_its_key_once() {
    let nodes = (1..=100).map(Node::new);
    let ring = Ring::hashed(160).hash(CountedHash).nodes(nodes).build().expect("the ring is valid");
    HASHES.set(0);
    for key in 0..1_000_u32 {
        black_box(ring.owner(&key.to_le_bytes()));
    }
    assert_eq!(HASHES.get(), 1_000);
}

#[test]
fn a_check_allocates_nothing() {
    let now = Instant::default();
    let mut mover = Mover::new(mover::Config::new(64), 1, [NodeId(1)], [], now)
        .expect("the settings are valid");
    let mut host = PartitionHost::new(host::Config::new(64), [], 0, now);
    for partition in (0..64).map(PartitionId) {
        mover.place(now, partition, NodeId(1)).expect("it was not placed yet");
    }
    while let Some(output) = mover.poll_output() {
        match output {
            Output::Send { message, .. } => host.handle_message(now, NodeId(9), message),
            Output::Persist { write, .. } => mover.handle_persisted(now, write),
            Output::Deliver(_) | Output::Event(_) => {}
        }
    }
    while let Some(output) = host.poll_output() {
        if let Output::Persist { write, .. } = output {
            host.handle_persisted(now, write);
        }
    }
    let info = measure(|| {
        for partition in (0..64).map(PartitionId) {
            assert_eq!(black_box(host.check(now, partition, 1)), Ok(()));
            assert!(black_box(host.check(now, partition, 2)).is_err());
        }
    });
    assert_eq!(info.count_total, 0);
}
