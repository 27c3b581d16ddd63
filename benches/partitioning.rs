//! The cost of finding the owner of a key, by algorithm and number of nodes, and of adding a node.
//! The key is hashed each time. No data is copied or sent.

mod settings;

use std::hint::black_box;
use std::num::NonZeroU32;

use criterion::{BenchmarkId, Criterion, criterion_group, criterion_main};
use quorate_core::{Instant, Output, Protocol as _};
use quorate_partitioning::hash::KeyHash as _;
use quorate_partitioning::mover::{Message, Order, Task};
use quorate_partitioning::{
    Assignment, Bounded, Goal, JumpNodes, LoadFactor, Maglev, Node, NodeId, PartitionHost,
    PartitionId, Placement, Rendezvous, Ring, TableSize, Xxh3, ZoneRule, host, jump, plan,
};

const SIZES: [u64; 3] = [10, 100, 1_000];

fn nodes(count: u64) -> Vec<Node> {
    (0..count).map(Node::new).collect()
}

fn keys() -> Vec<String> {
    (0..100_000).map(|number| format!("user:{number:08}")).collect()
}

/// Finds the owner and three replicas of keys, in placements of each size that `build` returns.
fn look_up<P: Placement>(c: &mut Criterion, name: &str, build: impl Fn(&[Node]) -> P) {
    let mut group = c.benchmark_group(format!("partitioning/{name}"));
    let keys = keys();
    for size in SIZES {
        let placement = build(&nodes(size));
        let mut next = keys.iter().cycle();
        let mut key = || black_box(next.next().expect("the keys repeat").as_bytes());
        group
            .bench_function(BenchmarkId::new("owner", size), |b| b.iter(|| placement.owner(key())));
        group.bench_function(BenchmarkId::new("three replicas", size), |b| {
            b.iter(|| placement.preference_list(key(), 3));
        });
    }
}

fn placements(c: &mut Criterion) {
    look_up(c, "ring", |nodes| {
        Ring::hashed(160).nodes(nodes.iter().copied()).build().expect("the ring has nodes")
    });
    look_up(c, "Maglev", |nodes| {
        Maglev::new(Xxh3, nodes, TableSize::default()).expect("there are nodes")
    });
    look_up(c, "rendezvous", |nodes| {
        Rendezvous::new(Xxh3, nodes.iter().copied()).expect("there are nodes")
    });
    look_up(c, "jump nodes", |nodes| {
        JumpNodes::new(Xxh3, nodes.iter().copied()).expect("there are nodes")
    });
    let mut group = c.benchmark_group("partitioning/jump");
    let keys = keys();
    for size in SIZES {
        let buckets = u32::try_from(size).expect("the size is at most 1,000");
        let buckets = NonZeroU32::new(buckets).expect("the size is not 0");
        let mut next = keys.iter().cycle();
        let mut key = || black_box(next.next().expect("the keys repeat").as_bytes());
        group.bench_function(BenchmarkId::new("owner", size), |b| {
            b.iter(|| jump(Xxh3.hash(key()), buckets));
        });
    }
}

fn bounded(c: &mut Criterion) {
    let mut group = c.benchmark_group("partitioning/bounded");
    for size in SIZES {
        let ring = Ring::hashed(160).nodes(nodes(size)).build().expect("the ring has nodes");
        let mut bounded = Bounded::new(ring, LoadFactor::default());
        let keys = keys();
        let held: Vec<_> =
            keys.iter().take(10_000).map(|key| bounded.acquire(key.as_bytes())).collect();
        group.bench_function(BenchmarkId::new("acquire and release", size), |b| {
            b.iter(|| {
                let slot = bounded.acquire(b"user:00000017");
                bounded.release(slot);
            });
        });
        held.into_iter().for_each(|slot| bounded.release(slot));
    }
}

fn changes(c: &mut Criterion) {
    let mut group = c.benchmark_group("partitioning/add a node");
    group.sample_size(10);
    for size in SIZES {
        let ring = Ring::hashed(160).nodes(nodes(size)).build().expect("the ring has nodes");
        let node = Node::new(size);
        group.bench_function(BenchmarkId::new("ring", size), |b| b.iter(|| ring.with_node(node)));
        let larger_ring = ring.with_node(node).expect("the node is new");
        group.bench_function(BenchmarkId::new("diff", size), |b| {
            b.iter(|| ring.diff(&larger_ring, 3).count());
        });
        let goal = Goal { replicas: 3, zones: ZoneRule::Ignore, slack: 0 };
        let first =
            plan(&Assignment::empty(1_024), &nodes(size), &goal).expect("there are enough nodes");
        let more_nodes = nodes(size + 1);
        group.bench_function(BenchmarkId::new("plan of 1,024 partitions", size), |b| {
            b.iter(|| plan(first.target(), &more_nodes, &goal));
        });
    }
}

/// Checks that a host may write to a partition, as it does before every write.
fn check(c: &mut Criterion) {
    let now = Instant::default();
    let mut host = PartitionHost::new(host::Config::new(1_024), [], 0, now);
    for partition in (0..1_024).map(PartitionId) {
        let message =
            Message::Order { term: 1, task: Task { partition, epoch: 1, order: Order::Serve } };
        host.handle_message(now, NodeId(9), message);
    }
    while let Some(output) = host.poll_output() {
        if let Output::Persist { write, .. } = output {
            host.handle_persisted(now, write);
        }
    }
    let mut next = (0..1_024).map(PartitionId).cycle();
    c.bench_function("partitioning/host/check", |b| {
        b.iter(|| host.check(now, next.next().expect("the partitions repeat"), 1));
    });
}

criterion_group! {
    name = benches;
    config = settings::short();
    targets = placements, bounded, changes, check
}
criterion_main!(benches);
