//! The costs of a cluster: allocations, copies, messages and memory. Time is not measured.

use std::collections::VecDeque;
use std::mem::size_of;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_consensus::raft::{Config, Delivery, Message, Output, Raft};
use quorate_consensus::{Instant, Membership, NodeId, Payload, Protocol as _};
use quorate_core::Wire as _;

#[path = "costs/paxos.rs"]
mod paxos;

/// A cluster of three nodes, led by the first. Messages arrive and writes are durable at once.
struct Trio {
    nodes: Vec<Raft>,
    network: VecDeque<(NodeId, NodeId, Message)>,
    now: Instant,
    messages: u64,
    /// The encoded size of all messages, if it is counted.
    bytes: Option<usize>,
    /// The entries that the three nodes applied, if they are kept.
    applied: Option<Vec<Bytes>>,
}

impl Trio {
    fn elect() -> Self {
        let founders = Membership::of((1..=3).map(NodeId));
        let make = |id| Raft::new(config(id), founders.clone(), id, Instant::default());
        let mut trio = Self {
            nodes: (1..=3).map(|id| make(id).expect("the settings are valid")).collect(),
            network: VecDeque::new(),
            now: Instant::default(),
            messages: 0,
            bytes: None,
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
                    self.messages += 1;
                    if let Some(bytes) = &mut self.bytes {
                        let mut encoded = BytesMut::new();
                        message.encode(&mut encoded);
                        *bytes += encoded.len();
                    }
                    self.network.push_back((NodeId(index as u64 + 1), to, message));
                }
                Output::Persist { write, .. } => {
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
}

fn config(id: u64) -> Config {
    let mut config = Config::new(NodeId(id));
    config.cached_bytes = 64 << 10;
    config
}

#[test]
fn many_entries_at_once_share_their_allocations() {
    let mut trio = Trio::elect();
    let payloads = vec![Bytes::from_static(&[7; 128]); 64];
    (0..100).for_each(|_| trio.commit(&payloads));
    let counted = allocation_counter::measure(|| (0..100).for_each(|_| trio.commit(&payloads)));
    println!("{} allocations for 6,400 entries", counted.count_total);
    assert!(counted.count_total < 6_400, "{counted:?}");
}

/// A follower may sync once for each append, so the messages also limit the syncs.
#[test]
fn a_new_leader_splits_only_its_first_batches() {
    let mut trio = Trio::elect();
    let payloads = vec![Bytes::from_static(&[7; 128]); 64];
    let messages = [(); 10].map(|()| {
        let before = trio.messages;
        trio.commit(&payloads);
        trio.messages - before
    });
    println!("messages of each batch: {messages:?}");
    assert!(messages[0] > 4, "the congestion window begins small: {messages:?}");
    assert_eq!(messages[5..], [4; 5], "two appends and their replies");
}

/// The vectors are those of the leader's record, two appends and three deliveries. Followers write
/// the vectors that they receive.
#[test]
fn a_single_entry_costs_six_allocations() {
    let mut trio = Trio::elect();
    let payloads = [Bytes::from_static(&[7; 128])];
    (0..1_000).for_each(|_| trio.commit(&payloads));
    let counted = allocation_counter::measure(|| (0..100).for_each(|_| trio.commit(&payloads)));
    assert!(counted.count_total <= 600, "{counted:?}");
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
    trio.bytes = Some(0);
    for _ in 0..10 {
        trio.commit(&[Bytes::from(vec![7; 5_000])]);
    }
    trio.idle(config(1).heartbeat_interval * 4);
    let bytes = trio.bytes.expect("it is counted");
    println!("{bytes} bytes for 10 payloads of 5,000");
    assert!(bytes <= 3 * 50_000 + 50_000, "{bytes}");
    assert!(2 * 50_000 <= bytes, "{bytes}");
}

#[test]
fn an_idle_leader_exchanges_two_messages_per_peer_and_heartbeat() {
    let mut trio = Trio::elect();
    let before = trio.messages;
    trio.idle(config(1).heartbeat_interval * 10);
    assert_eq!(trio.messages - before, 10 * 2 * 2);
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
