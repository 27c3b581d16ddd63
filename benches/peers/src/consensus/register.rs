//! The register of Paxos against a log of Raft, both of `quorate-consensus`.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_consensus::paxos::{Config, Message, Register};
use quorate_consensus::{Instant, Majority, NodeId, Protocol as _};
use quorate_core::Output;

use super::{Cluster as _, ours};
use crate::report::{Family, Row, peer, time};

/// Returns the rows for a write after a write at one node, and for a read.
pub fn rows(rounds: usize) -> Vec<Row> {
    eprintln!("consensus: register");
    let family = Family("consensus");
    let raft = peer("our Raft", "", 1.0);
    vec![
        family.row("register: write 128 B after a write", raft, rounds, writes, commits),
        family.row("register: read", raft, rounds, reads, raft_reads),
    ]
}

fn writes() -> f64 {
    let mut nodes = Nodes::start();
    let nanos = time(CALLS, || nodes.write());
    assert_eq!(nodes.version, u64::from(CALLS) + 1);
    nanos
}

fn commits() -> f64 {
    let mut nodes = ours::Nodes::elect(1, BYTES);
    let mut applied = nodes.commit(vec![vec![7; BYTES]]);
    let nanos = time(CALLS, || applied = nodes.commit(vec![vec![7; BYTES]]));
    assert_eq!(applied, u64::from(CALLS) + 1);
    nanos
}

fn reads() -> f64 {
    let mut nodes = Nodes::start();
    let nanos = time(CALLS, || nodes.read());
    assert_eq!(nodes.replies, u64::from(CALLS) + 1);
    nanos
}

fn raft_reads() -> f64 {
    let mut nodes = ours::Nodes::elect(1, BYTES);
    nodes.commit(vec![vec![7; BYTES]]);
    time(CALLS, || assert!(nodes.read()))
}

/// Three nodes, driven as those of Raft in `ours.rs` are.
struct Nodes {
    nodes: Vec<Register>,
    network: VecDeque<(NodeId, NodeId, Message)>,
    /// The number of replies, and the version in the last one.
    replies: u64,
    version: u64,
}

impl Nodes {
    /// Starts the nodes, and writes once at the first.
    fn start() -> Self {
        let voters = Majority::new((1..=3).map(NodeId)).expect("there are three voters");
        let make = |id: u64| {
            Register::new(Config::new(NodeId(id)), voters.clone(), [], id, NOW)
                .expect("the settings are valid")
        };
        let nodes = (1..=3).map(make).collect();
        let mut cluster = Self { nodes, network: VecDeque::new(), replies: 0, version: 0 };
        (1..3).for_each(|index| cluster.drain(index));
        cluster.settle();
        cluster.write();
        cluster
    }

    fn write(&mut self) {
        // A commit gets its payload in a list, so both sides pay for that allocation.
        for payload in std::hint::black_box(vec![vec![7; BYTES]]) {
            self.nodes[0].write(NOW, Bytes::from(payload)).expect("no request waits");
        }
        self.settle();
    }

    fn read(&mut self) {
        self.nodes[0].read(NOW).expect("no request waits");
        self.settle();
    }

    /// Delivers messages until there are none left.
    fn settle(&mut self) {
        self.drain(0);
        while let Some((from, to, message)) = self.network.pop_front() {
            let index = usize::try_from(to.0 - 1).expect("the id is small");
            self.nodes[index].handle_message(NOW, from, message);
            self.drain(index);
        }
    }

    /// Handles all outputs of a node. One sync makes all of its writes durable.
    fn drain(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        let from = NodeId(index as u64 + 1);
        loop {
            let mut last_write = None;
            while let Some(output) = node.poll_output() {
                match output {
                    Output::Send { to, message } => self.network.push_back((from, to, message)),
                    Output::Persist { write, .. } => last_write = Some(write),
                    Output::Deliver(reply) => {
                        self.replies += 1;
                        self.version = reply.outcome.expect("no message is lost").version.0;
                    }
                }
            }
            let Some(write) = last_write else { break };
            node.handle_persisted(NOW, write);
        }
    }
}

const NOW: Instant = Instant::from_nanos(0);
const BYTES: usize = 128;
const CALLS: u32 = 100_000;
