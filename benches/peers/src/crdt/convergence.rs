//! The bytes that three nodes send until they are equal again.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::BytesMut;
use crdts::Orswot;
use quorate_core::{Instant, NodeId, Output, Protocol as _, Wire as _};
use quorate_crdt::{Config, OrSet, Replicator};

use crate::report::Row;

const ENTRIES: u64 = 10_000;
const CHANGES: u64 = ENTRIES / 100;

/// Three replicators with a disk that takes no time.
struct Group {
    nodes: Vec<Replicator<OrSet<u64>>>,
    now: Instant,
    sent_bytes: usize,
}

impl Group {
    fn new() -> Self {
        let now = Instant::default();
        let config = |node| Config::new(NodeId(node), (0..3).map(NodeId));
        let nodes = (0..3).map(|node| Replicator::new(config(node), [], node, now)).collect();
        Self { nodes, now, sent_bytes: 0 }
    }

    /// Runs all nodes for five seconds.
    fn run(&mut self) {
        for _ in 0..500 {
            self.now = self.now + Duration::from_millis(10);
            let mut messages = VecDeque::new();
            for (at, node) in self.nodes.iter_mut().enumerate() {
                node.handle_timeout(self.now);
                messages.extend(Self::poll(node, at, self.now, &mut self.sent_bytes));
            }
            while let Some((from, to, message)) = messages.pop_front() {
                let node = &mut self.nodes[to];
                node.handle_message(self.now, NodeId(from as u64), message);
                messages.extend(Self::poll(node, to, self.now, &mut self.sent_bytes));
            }
        }
        assert!(self.nodes.windows(2).all(|pair| pair[0].value() == pair[1].value()));
    }

    fn poll(
        node: &mut Replicator<OrSet<u64>>,
        at: usize,
        now: Instant,
        sent_bytes: &mut usize,
    ) -> Vec<(usize, usize, quorate_crdt::Message)> {
        let mut messages = Vec::new();
        while let Some(output) = node.poll_output() {
            match output {
                Output::Send { to, message } => {
                    let mut bytes = BytesMut::new();
                    message.encode(&mut bytes);
                    *sent_bytes += bytes.len();
                    messages.push((at, to.0 as usize, message));
                }
                Output::Persist { write, .. } => node.handle_persisted(now, write),
                Output::Deliver(_) | Output::Event(_) => {}
                Output::Fetch { query, .. } => match query {},
            }
        }
        messages
    }
}

pub fn row() -> Row {
    let mut group = Group::new();
    let mut theirs: Orswot<u64, u64> = Orswot::new();
    for element in 0..ENTRIES {
        let node = element % 3;
        let now = group.now;
        let written = group.nodes[node as usize].write(now, |set| set.add(element));
        written.expect("there is room");
        // The outputs are taken at once, because their number is limited.
        if element % 100 == 0 {
            group.run();
        }
        let context = theirs.read_ctx().derive_add_ctx(node);
        let op = theirs.add(element, context);
        crdts::CmRDT::apply(&mut theirs, op);
    }
    group.run();
    group.sent_bytes = 0;
    for element in ENTRIES..ENTRIES + CHANGES {
        let now = group.now;
        let written = group.nodes[element as usize % 3].write(now, |set| set.add(element));
        written.expect("there is room");
    }
    group.run();
    // Each change once to each other node: an element, and the name of the write.
    let least = CHANGES * 2 * (8 + 2);
    let state = rmp_serde::to_vec(&theirs).expect("it can be written").len();
    Row {
        family: "crdt",
        row: "**bytes to converge, 10,000 entries, 1 % changed, 3 nodes**".into(),
        peer: "whole states of crdts",
        version: "7.3.2",
        unit: "bytes",
        ours: group.sent_bytes as f64,
        // Each node sends its state to each other.
        peer_value: (6 * state) as f64,
        spread: None,
        target: Some(20.0),
        note: format!("{:.2} times the least possible", group.sent_bytes as f64 / least as f64),
    }
}
