//! The cost of the protocol cores alone. There is no network and no disk: messages are passed by
//! value, and writes are durable at once. In a real cluster, network and disk take most of the
//! time.

mod settings;

use std::collections::VecDeque;
use std::hint::black_box;

use bytes::Bytes;
use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use quorate_consensus::raft::{Config, Delivery, Message, Raft};
use quorate_consensus::{Index, Majority, Membership, NodeId, Protocol as _, Quorum as _};
use quorate_core::{Instant, Output};

fn raft(c: &mut Criterion) {
    let mut group = c.benchmark_group("consensus/raft");

    let mut idle = follower(NodeId(1));
    group.bench_function("poll_idle", |b| {
        b.iter(|| (black_box(&mut idle).poll_output(), black_box(&idle).poll_timeout()));
    });

    let payload = Bytes::from(vec![7; 128]);
    for depth in [1, 64] {
        let mut cluster = Cluster::elect();
        group.throughput(Throughput::Elements(depth));
        group.bench_function(BenchmarkId::new("commit", depth), |b| {
            b.iter(|| cluster.commit(black_box(&payload), depth));
        });
    }
    group.finish();
}

fn quorum(c: &mut Criterion) {
    let mut group = c.benchmark_group("consensus/quorum");
    for count in [3, 5, 7] {
        let voters = Majority::new((1..=count).map(NodeId)).unwrap();
        let last_indexes: Vec<u64> = (1..=count).map(|voter| voter * 7_919 % 11).collect();
        let last_index = |node: NodeId| {
            let place = usize::try_from(node.0 - 1).unwrap();
            black_box(&last_indexes)[place]
        };
        group.bench_function(BenchmarkId::new("committed", count), |b| {
            b.iter(|| voters.committed(&|node| Index(last_index(node))));
        });
        group.bench_function(BenchmarkId::new("tally", count), |b| {
            b.iter(|| voters.tally(&|node| Some(last_index(node) < 6)));
        });
    }
    group.finish();
}

/// Three nodes in one thread. The first one is the leader.
struct Cluster {
    nodes: Vec<Raft>,
    /// Messages with their sender and receiver.
    network: VecDeque<(NodeId, NodeId, Message)>,
    now: Instant,
    /// Entries delivered by the leader.
    delivered: u64,
}

impl Cluster {
    fn elect() -> Self {
        let nodes: Vec<Raft> = (1..=VOTERS).map(|id| follower(NodeId(id))).collect();
        let now = nodes[0].poll_timeout().unwrap();
        let mut cluster = Self { nodes, network: VecDeque::new(), now, delivered: 0 };
        cluster.nodes[0].handle_timeout(now);
        cluster.settle();
        assert_eq!(cluster.delivered, 1, "the first entry of a term is blank");
        cluster
    }

    /// Proposes `depth` entries at once, and runs the cluster until the leader has delivered them.
    fn commit(&mut self, payload: &Bytes, depth: u64) {
        let expected = self.delivered + depth;
        for _ in 0..depth {
            self.nodes[0].propose(self.now, payload.clone()).unwrap();
        }
        self.settle();
        assert_eq!(self.delivered, expected);
    }

    /// Delivers messages until there are no more.
    fn settle(&mut self) {
        self.drain(0);
        while let Some((from, to, message)) = self.network.pop_front() {
            let index = usize::try_from(to.0 - 1).unwrap();
            self.nodes[index].handle_message(self.now, from, message);
            self.drain(index);
        }
    }

    /// Handles all outputs of a node.
    fn drain(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        let id = node.status().id;
        while let Some(output) = node.poll_output() {
            match output {
                Output::Send { to, message } => self.network.push_back((id, to, message)),
                Output::Persist { write, record } => {
                    drop(black_box(record));
                    node.handle_persisted(self.now, write);
                }
                Output::Deliver(Delivery::Committed(entries)) if index == 0 => {
                    self.delivered += entries.len() as u64;
                }
                Output::Deliver(_) | Output::Event(_) => {}
                Output::Fetch { .. } => unreachable!("no follower lags"),
            }
        }
    }
}

fn follower(id: NodeId) -> Raft {
    let mut config = Config::new(id);
    // The log grows for as long as the benchmark runs.
    config.cached_bytes = 1 << 20;
    let founders = Membership::of((1..=VOTERS).map(NodeId));
    Raft::new(config, founders, id.0, Instant::default()).unwrap()
}

const VOTERS: u64 = 3;

criterion_group!(name = benches; config = settings::short(); targets = raft, quorum);
criterion_main!(benches);
