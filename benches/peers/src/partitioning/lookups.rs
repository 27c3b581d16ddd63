//! Finding the owner and the replicas of a key among 100 nodes.

use std::num::NonZeroU32;

use anchorhash::AnchorHash;
use hashring::HashRing;
use hrw_hash::HrwNodes;
use jumphash::JumpHasher;
use maglev_hash::MaglevTable;
use quorate_partitioning::hash::KeyHash as _;
use quorate_partitioning::{
    JumpNodes, Ketama, Maglev, Node, NodeId, Placement, Rendezvous, Ring, TableSize, Xxh3, jump,
};

use super::{FAMILY, SameHash, each, keys};
use crate::report::{Row, peer};

const NODES: u64 = 100;

fn nodes() -> impl Iterator<Item = Node> {
    (0..NODES).map(Node::new)
}

/// Returns 160 points for each node, in the form that `hashring` expects.
pub(super) fn points(nodes: u64) -> Vec<(u64, u32)> {
    (0..nodes).flat_map(|node| (0..160).map(move |point| (node, point))).collect()
}

pub(super) fn rows(rounds: usize) -> Vec<Row> {
    let mut rows = Vec::new();
    for (size, count) in [("100,000 keys", 100_000), ("1,000,000 keys", 1_000_000)] {
        let keys = keys(count);
        rows.extend(rings(size, &keys, rounds));
        rows.extend(others(size, &keys, rounds));
    }
    rows
}

pub(super) fn rings(size: &str, keys: &[String], rounds: usize) -> Vec<Row> {
    let ring = Ring::hashed(160).nodes(nodes()).build().expect("the ring has nodes");
    let mut own: HashRing<(u64, u32)> = HashRing::new();
    own.batch_add(points(NODES));
    let mut same = HashRing::with_hasher(SameHash);
    same.batch_add(points(NODES));
    let ours = || each(keys, |key| ring.owner(key.as_bytes()));
    let hashring = |target| peer("hashring", "0.3.6", target);
    // The peer is slow here, so it gets fewer keys.
    let first_keys = &keys[..1_000];

    // Our ring with the points and the hash of memcached clients, which are those of `ketama`.
    let names: Vec<String> = (0..NODES).map(|id| format!("10.0.0.{id}:11211")).collect();
    let ketama = ketama::Ring::build(&names.iter().map(String::as_str).collect::<Vec<_>>());
    let same_points =
        names.iter().zip(nodes()).fold(Ring::with_tokens().hash(Ketama), |ring, (name, node)| {
            ring.tokens(node, Ketama::points(name, 40))
        });
    let same_points = same_points.build().expect("the ring has nodes");
    let route = || each(keys, |key| ketama.route(key.as_bytes()));

    let mut same_hash =
        FAMILY.row(format!("Ring, {size}, same hash"), hashring(1.5), rounds, ours, || {
            each(keys, |key| same.get(&key).copied())
        });
    same_hash.note_floor(1.5);
    vec![
        FAMILY.row(format!("Ring, {size}, own hash"), hashring(3.0), rounds, ours, || {
            each(keys, |key| own.get(&key).copied())
        }),
        same_hash,
        FAMILY.row(
            format!("Ring, three replicas, {size}"),
            hashring(200.0),
            rounds,
            || each(keys, |key| ring.preference_list(key.as_bytes(), 3)),
            || each(first_keys, |key| own.get_with_replicas(&key, 2)),
        ),
        FAMILY.row(
            format!("Ring, {size}, MD5 and the same points"),
            peer("ketama", "0.0.2", 1.0),
            rounds,
            || each(keys, |key| same_points.owner(key.as_bytes())),
            route,
        ),
    ]
}

fn others(size: &str, keys: &[String], rounds: usize) -> Vec<Row> {
    let ids: Vec<u64> = (0..NODES).collect();
    let all: Vec<Node> = nodes().collect();
    let maglev = Maglev::new(Xxh3, &all, TableSize::default()).expect("there are nodes");
    let maglev_hash = MaglevTable::with_capacity(ids.clone(), 65_537);
    let rendezvous = Rendezvous::new(Xxh3, nodes()).expect("there are nodes");
    let hrw = HrwNodes::new(ids.clone());
    let jump_nodes = JumpNodes::new(Xxh3, nodes()).expect("there are nodes");
    let mut half = JumpNodes::new(Xxh3, (0..2 * NODES).map(Node::new)).expect("there are nodes");
    (0..NODES).for_each(|id| half.remove(NodeId(2 * id)).expect("the node exists"));
    let anchor: AnchorHash<&str, u64, _> =
        anchorhash::Builder::default().with_resources(ids.clone()).build(200);
    let anchor_same_hash: AnchorHash<&str, u64, _> =
        anchorhash::Builder::with_hasher(SameHash).with_resources(ids).build(200);
    let jumphash = JumpHasher::new_with_keys(0, 0);
    let buckets = NonZeroU32::new(100).expect("the number is not 0");
    let maglev_peer = |target| peer("maglev-hash", "0.1.0", target);
    let hrw_peer = |target| peer("hrw-hash", "2.0.3", target);
    let anchor_peer = |target| peer("anchorhash", "0.2.2", target);
    // The peer is slow here, so it gets fewer keys.
    let first_keys = &keys[..2_000];
    vec![
        FAMILY.row(
            format!("Maglev, {size}"),
            maglev_peer(4.0),
            rounds,
            || each(keys, |key| maglev.owner(key.as_bytes())),
            || each(keys, |key| maglev_hash.get(&key).copied()),
        ),
        FAMILY.row(
            format!("Maglev, three replicas, {size}"),
            maglev_peer(2.0),
            rounds,
            || each(keys, |key| maglev.preference_list(key.as_bytes(), 3)),
            || each(keys, |key| maglev_hash.get_top_k(&key, 3)),
        ),
        FAMILY.row(
            format!("jump nodes, {size}, own hash"),
            anchor_peer(0.9),
            rounds,
            || each(keys, |key| jump_nodes.owner(key.as_bytes())),
            || each(keys, |key| anchor.get_resource(key).copied()),
        ),
        FAMILY.row(
            format!("jump nodes, {size}, same hash"),
            anchor_peer(0.9),
            rounds,
            || each(keys, |key| jump_nodes.owner(key.as_bytes())),
            || each(keys, |key| anchor_same_hash.get_resource(key).copied()),
        ),
        FAMILY.row(
            format!("jump nodes, 100 of 200 nodes left, {size}, own hash"),
            crate::report::Peer { target: None, ..anchor_peer(0.0) },
            rounds,
            || each(keys, |key| half.owner(key.as_bytes())),
            || each(keys, |key| anchor.get_resource(key).copied()),
        ),
        FAMILY.row(
            format!("Rendezvous, {size}"),
            hrw_peer(30.0),
            rounds,
            || each(&keys[..100_000], |key| rendezvous.owner(key.as_bytes())),
            || each(first_keys, |key| hrw.sorted(&key).next().copied()),
        ),
        FAMILY.row(
            format!("Rendezvous, three replicas, {size}"),
            hrw_peer(20.0),
            rounds,
            || each(&keys[..100_000], |key| rendezvous.preference_list(key.as_bytes(), 3)),
            || each(first_keys, |key| hrw.sorted(&key).take(3).copied().collect::<Vec<_>>()),
        ),
        FAMILY.row(
            format!("jump, {size}"),
            peer("jumphash", "0.1.9", 1.0),
            rounds,
            || each(keys, |key| jump(Xxh3.hash(key.as_bytes()), buckets)),
            || each(keys, |key| jumphash.slot(&key, 100)),
        ),
    ]
}
