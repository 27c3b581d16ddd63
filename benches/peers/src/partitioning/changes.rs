//! Building rings and adding nodes: time, memory, and the number of keys that move.

use allocation_counter::measure;
use hashring::HashRing;
use quorate_partitioning::{JumpNodes, Maglev, Node, Placement, Rendezvous, Ring, TableSize, Xxh3};

use super::lookups::points;
use super::{FAMILY, keys};
use crate::report::{Peer, Row, peer, time};

fn hashring(target: Option<f64>) -> Peer {
    Peer { target, ..peer("hashring", "0.3.6", 0.0) }
}

fn their_ring(nodes: u64) -> HashRing<(u64, u32)> {
    let mut ring = HashRing::new();
    ring.batch_add(points(nodes));
    ring
}

fn ring(nodes: u64) -> Ring {
    Ring::hashed(160).nodes((0..nodes).map(Node::new)).build().expect("the ring has nodes")
}

pub(super) fn rows(rounds: usize) -> Vec<Row> {
    let one_by_one = || {
        (1..20).fold(ring(1), |ring, id| ring.with_node(Node::new(id)).expect("the node is new"))
    };
    let their_one_by_one = || {
        let mut ring = HashRing::new();
        points(20).into_iter().for_each(|point| ring.add(point));
        ring
    };
    let build = || time(1, || drop(ring(100)));
    let mut rows = vec![
        FAMILY.row("build 16,000 points", hashring(Some(1.0)), rounds, build, || {
            time(1, || drop(their_ring(100)))
        }),
        FAMILY.row(
            "add 20 nodes of 160 points, one by one",
            hashring(Some(10.0)),
            rounds,
            || time(1, || drop(one_by_one())),
            || time(1, || drop(their_one_by_one())),
        ),
        bytes(),
    ];
    rows.extend(moved());
    rows
}

/// Compares the memory for each point of a ring.
fn bytes() -> Row {
    let point_bytes = |build: &dyn Fn() -> Box<dyn std::any::Any>| {
        // The ring must exist until its memory is measured.
        let mut ring = None;
        let info = measure(|| ring = Some(build()));
        drop(ring);
        info.bytes_current as f64 / 16_000.0
    };
    Row {
        family: "partitioning",
        row: "memory of a point".into(),
        peer: "hashring",
        version: "0.3.6",
        unit: "bytes",
        ours: point_bytes(&|| Box::new(ring(100))),
        peer_value: point_bytes(&|| Box::new(their_ring(100))),
        spread: None,
        target: None,
        note: "ours should need at most 17; the points of the peer contain their node".into(),
    }
}

/// Counts how many of 100,000 keys move when a 101st node is added or removed. Where there is no
/// peer, the result is compared with the optimum, which is one key in 101.
fn moved() -> Vec<Row> {
    let keys = keys(100_000);
    let count = |before: &dyn Placement, after: &dyn Placement| {
        let moves = |key: &&String| before.owner(key.as_bytes()) != after.owner(key.as_bytes());
        keys.iter().filter(moves).count() as f64
    };
    let of = |nodes: u64| (0..nodes).map(Node::new).collect::<Vec<Node>>();
    let maglev =
        |nodes| Maglev::new(Xxh3, &of(nodes), TableSize::default()).expect("there are nodes");
    let rendezvous = |nodes| Rendezvous::new(Xxh3, of(nodes)).expect("there are nodes");
    let jump = |nodes| JumpNodes::new(Xxh3, of(nodes)).expect("there are nodes");
    let before = their_ring(100);
    let after = their_ring(101);
    let moves = |key: &&String| {
        before.get(&key.as_str()).map(|it| it.0) != after.get(&key.as_str()).map(|it| it.0)
    };
    let theirs = keys.iter().filter(moves).count() as f64;
    let moved = [
        ("ring", "hashring", "0.3.6", count(&ring(100), &ring(101)), theirs),
        ("Maglev", "an optimum", "", count(&maglev(100), &maglev(101)), 100_000.0 / 101.0),
        (
            "rendezvous",
            "an optimum",
            "",
            count(&rendezvous(100), &rendezvous(101)),
            100_000.0 / 101.0,
        ),
        ("jump", "an optimum", "", count(&jump(100), &jump(101)), 100_000.0 / 101.0),
    ];
    let row = |(algorithm, peer, version, ours, peer_value): (&str, _, _, _, _)| Row {
        family: "partitioning",
        row: format!("moved by a 101st node, {algorithm}"),
        peer,
        version,
        unit: "keys",
        ours,
        peer_value,
        spread: None,
        target: None,
        note: "as many when the node is removed".into(),
    };
    moved.into_iter().map(row).collect()
}
