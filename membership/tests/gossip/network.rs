//! Nodes that gossip over a network whose deliveries the test chooses. Each step checks the laws
//! that always hold.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_membership::quorate_core::{Output, Protocol as _, Wire as _};
use quorate_membership::{Change, Gossip, Instant, Message, NodeId};

#[derive(Default)]
pub(super) struct Network {
    pub(super) nodes: BTreeMap<u64, Gossip>,
    /// The nodes whose messages are lost, in both directions.
    pub(super) isolated: BTreeSet<u64>,
    pub(super) in_flight: VecDeque<Datagram>,
    pub(super) changes: Vec<(u64, Change)>,
    /// One line for each output.
    pub(super) trace: Vec<String>,
    pub(super) now: Instant,
}

#[derive(Clone)]
pub(super) struct Datagram {
    pub(super) from: u64,
    pub(super) to: u64,
    pub(super) bytes: Bytes,
}

impl Network {
    /// Starts the nodes 1 to `count` in generation 1.
    pub(super) fn new(count: u64) -> Self {
        let mut network = Self::default();
        (1..=count).for_each(|id| network.start(id, count));
        network
    }

    pub(super) fn start(&mut self, id: u64, members: u64) {
        let mut node = Gossip::new(NodeId(id), 1, INTERVAL, id, self.now).expect("valid settings");
        (1..=members).for_each(|peer| node.insert_member(NodeId(peer), 1));
        self.nodes.insert(id, node);
    }

    /// Calls a node, and takes its outputs.
    pub(super) fn call<T>(&mut self, id: u64, call: impl FnOnce(&mut Gossip, Instant) -> T) -> T {
        let node = self.nodes.get_mut(&id).expect("the node exists");
        let result = call(node, self.now);
        let before = self.in_flight.len();
        while let Some(output) = node.poll_output() {
            self.trace.push(format!("n{id}: {output}"));
            match output {
                Output::Send { to, message } => {
                    let bytes = encode(&message);
                    assert!(bytes.len() <= 1208, "{} bytes: {message}", bytes.len());
                    assert_eq!(Message::decode(&mut bytes.clone()), Ok(message));
                    self.in_flight.push_back(Datagram { from: id, to: to.0, bytes });
                }
                Output::Deliver(change) => self.changes.push((id, change)),
            }
        }
        assert!(self.in_flight.len() <= before + 2, "more than two answers");
        result
    }

    pub(super) fn set(&mut self, id: u64, key: &str, value: impl Into<Bytes>) {
        self.call(id, |node, now| node.set(now, key, value.into())).expect("the value fits");
    }

    pub(super) fn remove(&mut self, id: u64, key: &str) {
        self.call(id, |node, now| node.remove(now, key));
    }

    pub(super) fn deliver(&mut self, datagram: Datagram) {
        let Datagram { from, to, mut bytes } = datagram;
        let is_lost = self.isolated.contains(&from) || self.isolated.contains(&to);
        if !is_lost && self.nodes.contains_key(&to) {
            let message = Message::decode(&mut bytes).expect("the message is valid");
            self.call(to, |node, now| node.handle_message(now, NodeId(from), message));
        }
    }

    /// Lets an interval pass, and starts the round of one node.
    pub(super) fn tick(&mut self, id: u64) {
        self.now = self.now + INTERVAL;
        self.call(id, Gossip::handle_timeout);
    }

    /// Delivers until no message is left, and returns the messages.
    pub(super) fn settle(&mut self) -> Vec<Bytes> {
        let mut messages = Vec::new();
        while let Some(datagram) = self.in_flight.pop_front() {
            messages.push(datagram.bytes.clone());
            assert!(messages.len() < 100_000, "the exchange does not end");
            self.deliver(datagram);
        }
        messages
    }

    /// Runs `count` rounds of every node.
    pub(super) fn rounds(&mut self, count: usize) {
        for id in self.nodes.keys().copied().collect::<Vec<_>>().repeat(count) {
            self.tick(id);
            self.settle();
        }
    }

    pub(super) fn keys(&self, reader: u64, owner: u64) -> Vec<(&str, &Bytes)> {
        self.nodes[&reader].keys(NodeId(owner)).collect()
    }

    /// Returns whether all nodes have the keys of `owner`.
    pub(super) fn agrees_on(&self, owner: u64) -> bool {
        self.nodes.keys().all(|reader| self.keys(*reader, owner) == self.keys(owner, owner))
    }
}

pub(super) fn encode(message: &Message) -> Bytes {
    let mut bytes = BytesMut::new();
    message.encode(&mut bytes);
    bytes.freeze()
}

const INTERVAL: Duration = Duration::from_millis(500);
