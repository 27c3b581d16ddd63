//! The costs of a cluster: allocations, copies, messages and memory. Time is not measured.

use std::collections::VecDeque;
use std::mem::size_of;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_consensus::raft::{Config, Delivery, Message, Output, Raft};
use quorate_consensus::{Entry, Instant, Membership, NodeId, Payload, Protocol as _};
use quorate_core::Wire;

#[path = "costs/paxos.rs"]
mod paxos;

/// A cluster of three nodes, led by the first. Messages arrive and writes are durable at once.
struct Trio {
    nodes: Vec<Raft>,
    network: VecDeque<(NodeId, NodeId, Message)>,
    now: Instant,
    costs: Costs,
    /// Reused for all encodings, so that counting bytes allocates nothing.
    buffer: BytesMut,
    /// The entries that the three nodes applied, if they are kept.
    applied: Option<Vec<Bytes>>,
}

/// The messages and records of all three nodes, with their encoded sizes.
#[derive(Debug, Default, PartialEq)]
struct Costs {
    messages: usize,
    message_bytes: usize,
    writes: usize,
    written_bytes: usize,
}

impl Trio {
    fn elect() -> Self {
        let founders = Membership::of((1..=3).map(NodeId));
        let make = |id| Raft::new(config(id), founders.clone(), id, Instant::default());
        let mut trio = Self {
            nodes: (1..=3).map(|id| make(id).expect("the settings are valid")).collect(),
            network: VecDeque::new(),
            now: Instant::default(),
            costs: Costs::default(),
            buffer: BytesMut::new(),
            applied: None,
        };
        trio.nodes[0].campaign(trio.now);
        trio.settle();
        trio.idle(config(1).heartbeat_interval);
        trio
    }

    fn commit(&mut self, payloads: &[Bytes]) {
        for payload in payloads {
            self.nodes[0].propose(self.now, payload.clone()).expect("the node is the leader");
        }
        self.settle();
    }

    fn idle(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(at) = self.nodes.iter().filter_map(Raft::poll_timeout).min()
            && at <= end
        {
            self.now = at;
            self.nodes.iter_mut().for_each(|node| node.handle_timeout(at));
            self.settle();
        }
        self.now = end;
    }

    fn settle(&mut self) {
        (0..3).for_each(|index| self.drain(index));
        while let Some((from, to, message)) = self.network.pop_front() {
            let index = usize::try_from(to.0 - 1).expect("the number is small");
            self.nodes[index].handle_message(self.now, from, message);
            self.drain(index);
        }
    }

    fn drain(&mut self, index: usize) {
        while let Some(output) = self.nodes[index].poll_output() {
            match output {
                Output::Send { to, message } => {
                    self.costs.messages += 1;
                    self.costs.message_bytes += self.encoded_bytes(&message);
                    self.network.push_back((NodeId(index as u64 + 1), to, message));
                }
                Output::Persist { write, record } => {
                    self.costs.writes += 1;
                    self.costs.written_bytes += self.encoded_bytes(&record);
                    self.nodes[index].handle_persisted(self.now, write);
                }
                Output::Deliver(Delivery::Committed(entries)) => {
                    let Some(applied) = &mut self.applied else { continue };
                    applied.extend(entries.into_iter().filter_map(|entry| match entry.payload {
                        Payload::Data(data) => Some(data),
                        _ => None,
                    }));
                }
                Output::Deliver(_) | Output::Event(_) => {}
                Output::Fetch { .. } => panic!("no node lags"),
            }
        }
    }

    fn encoded_bytes(&mut self, value: &impl Wire) -> usize {
        self.buffer.clear();
        value.encode(&mut self.buffer);
        self.buffer.len()
    }
}

fn config(id: u64) -> Config {
    let mut config = Config::new(NodeId(id));
    config.cached_bytes = 64 << 10;
    config
}

/// The messages are two appends and their replies, and each node writes one record. The allocations
/// are the vectors of the leader's record, two appends and three deliveries. Followers write the
/// vectors that they receive.
#[test]
fn a_batch_costs_four_messages_three_writes_and_six_allocations() {
    const BATCHES: usize = 100;
    for (payload_bytes, depth) in [(128, 64), (16, 64), (128, 1)] {
        let mut trio = Trio::elect();
        let payloads = vec![Bytes::from(vec![7; payload_bytes]); depth];
        // These fill the caches, and open the congestion windows.
        (0..1_000).for_each(|_| trio.commit(&payloads));

        trio.costs = Costs::default();
        let allocated =
            allocation_counter::measure(|| (0..BATCHES).for_each(|_| trio.commit(&payloads)));

        // The headers of an entry, an append, a reply and a record have 13, 48, 28 and 16 bytes.
        let entry_bytes = depth * (13 + payload_bytes);
        let expected = Costs {
            messages: BATCHES * 4,
            message_bytes: BATCHES * 2 * (48 + entry_bytes + 28),
            writes: BATCHES * 3,
            written_bytes: BATCHES * 3 * (16 + entry_bytes),
        };
        let row = format!("{payload_bytes} B, depth {depth}");
        assert_eq!(trio.costs, expected, "{row}");
        let vectors = BATCHES as u64 * 6;
        let vector_bytes = (depth * size_of::<Entry>()) as u64;
        assert!(allocated.count_total <= vectors, "{row}: {allocated:?}");
        assert!(allocated.bytes_total <= vectors * vector_bytes, "{row}: {allocated:?}");
    }
}

/// A follower may sync once for each append, so the messages also limit the syncs.
#[test]
fn a_new_leader_splits_only_its_first_batches() {
    let mut trio = Trio::elect();
    let payloads = vec![Bytes::from_static(&[7; 128]); 64];
    let messages = [(); 10].map(|()| {
        let before = trio.costs.messages;
        trio.commit(&payloads);
        trio.costs.messages - before
    });
    println!("messages of each batch: {messages:?}");
    assert!(messages[0] > 4, "the congestion window begins small: {messages:?}");
    assert_eq!(messages[5..], [4; 5], "two appends and their replies");
}

#[test]
fn no_payload_is_copied() {
    let mut trio = Trio::elect();
    trio.applied = Some(Vec::new());
    let payload = Bytes::from(vec![7; 1000]);
    trio.commit(std::slice::from_ref(&payload));
    trio.idle(config(1).heartbeat_interval);
    let applied = trio.applied.expect("it is kept");
    assert_eq!(applied.len(), 3);
    assert!(applied.iter().all(|it| it.as_ptr() == payload.as_ptr()), "a payload was copied");
}

#[test]
fn a_payload_is_sent_once_to_each_follower() {
    let mut trio = Trio::elect();
    trio.costs = Costs::default();
    for _ in 0..10 {
        trio.commit(&[Bytes::from(vec![7; 5_000])]);
    }
    trio.idle(config(1).heartbeat_interval * 4);
    let bytes = trio.costs.message_bytes;
    println!("{bytes} bytes for 10 payloads of 5,000");
    assert!(bytes <= 2 * 50_000 + 2_484, "{bytes}");
    assert!(2 * 50_000 <= bytes, "{bytes}");
}

#[test]
fn an_idle_leader_exchanges_two_messages_per_peer_and_heartbeat() {
    let mut trio = Trio::elect();
    let before = trio.costs.messages;
    trio.idle(config(1).heartbeat_interval * 10);
    assert_eq!(trio.costs.messages - before, 10 * 2 * 2);
}

#[test]
fn an_idle_node_needs_at_most_four_kib() {
    let mut trio = None;
    let counted = allocation_counter::measure(|| {
        let mut new = Trio::elect();
        new.idle(Duration::from_secs(10));
        trio = Some(new);
    });
    let bytes = usize::try_from(counted.bytes_current).expect("the number is small") / 3;
    println!("{bytes} bytes, of which {} are the core itself", size_of::<Raft>());
    assert!(bytes <= 4 << 10, "{bytes}");
}
