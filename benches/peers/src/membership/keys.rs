//! The traffic for the keys of 100 members, compared with chitchat, in virtual time.
//!
//! All members join through the first one, each with 10 keys of 32 random hex digits. From second
//! 10 to 24, one member changes a key each second. The run ends after 30 s. Both sides gossip every
//! 300 ms, over a network without delay or loss. chitchat uses its compressed format. Its traffic
//! includes membership and failure detection, so ours includes `Swim`, and the 24 bytes that
//! `Cluster` adds to each message. Headers of IP and UDP are not counted.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use bytes::BytesMut;
use chitchat::transport::ChannelTransport;
use chitchat::{ChitchatConfig, ChitchatHandle, ChitchatId, ProtocolVersion, spawn_chitchat};
use quorate_core::{Instant, NodeId, Output, Protocol as _, SplitMix64, Wire as _};
use quorate_membership::{Change, Config, Gossip, Message, Swim};
use tokio::runtime::{Builder, Runtime};

use crate::report::Row;

pub fn rows() -> Vec<Row> {
    let ours = run(Ours::new());
    let theirs = run(Theirs::new());
    vec![Row {
        family: "membership",
        row: "keys of 100 members, bytes".into(),
        peer: "chitchat",
        version: "0.13.0",
        unit: "MB",
        ours: ours.megabytes,
        peer_value: theirs.megabytes,
        spread: None,
        target: Some(2.0),
        note: format!("30 s; first complete: ours {}, theirs {}", ours.start, theirs.start),
    }]
}

/// The members of one library.
trait Group {
    fn set(&mut self, member: usize, key: &str, value: &str);
    /// Lets `STEP` pass.
    fn step(&mut self);
    /// Returns whether every member has exactly these keys of every member.
    fn has(&self, expected: &[Keys]) -> bool;
    fn sent_bytes(&self) -> u64;
}

type Keys = BTreeMap<String, String>;

struct Traffic {
    megabytes: f64,
    /// The time and the traffic until all members first had all keys.
    start: String,
}

fn run(mut group: impl Group) -> Traffic {
    let mut random = SplitMix64::new(12345);
    let mut expected = vec![Keys::new(); MEMBERS];
    let mut start = None;
    for step in 0..300 {
        let (members, keys) = match step {
            0 => (0..MEMBERS, 10),
            100..250 if step % 10 == 0 => (step / 10..step / 10 + 1, 1),
            _ => (0..0, 0),
        };
        for member in members {
            for key in (0..keys).map(|key| format!("shard/{key}")) {
                let value = format!("{:016x}{:016x}", random.next_u64(), random.next_u64());
                group.set(member, &key, &value);
                expected[member].insert(key, value);
            }
        }
        group.step();
        if start.is_none() && group.has(&expected) {
            let seconds = STEP.as_secs_f64() * (step + 1) as f64;
            start = Some(format!("{seconds:.1} s and {:.1} MB", group.sent_bytes() as f64 / 1e6));
        }
    }
    assert!(group.has(&expected), "a member has wrong keys");
    Traffic { megabytes: group.sent_bytes() as f64 / 1e6, start: start.unwrap_or_default() }
}

struct Ours {
    nodes: Vec<(Swim, Gossip)>,
    /// Sender, receiver and message.
    in_flight: VecDeque<(NodeId, NodeId, Message)>,
    now: Instant,
    sent_bytes: u64,
}

impl Ours {
    fn new() -> Self {
        let now = Instant::default();
        let start = |member: usize| {
            let id = NodeId(member as u64);
            let mut config = Config::new(id, address(member));
            config.generation = GENERATION + id.0;
            // `Cluster` gossips twice in a probe interval.
            config.probe_interval = 2 * INTERVAL;
            let gossip = Gossip::new(id, config.generation, INTERVAL, !id.0, now);
            let mut swim = Swim::new(config, id.0, now).expect("valid settings");
            swim.join(now, &[NodeId(0)]);
            (swim, gossip.expect("valid settings"))
        };
        let nodes = (0..MEMBERS).map(start).collect();
        Self { nodes, in_flight: VecDeque::new(), now, sent_bytes: 0 }
    }

    fn take_outputs(&mut self, id: NodeId) {
        let (swim, gossip) = &mut self.nodes[id.0 as usize];
        while let Some(output) = swim.poll_output() {
            match output {
                Output::Send { to, message } => self.in_flight.push_back((id, to, message)),
                Output::Deliver(Change::Up(up)) => gossip.insert_member(up.node, up.generation),
                _ => {}
            }
        }
        while let Some(output) = gossip.poll_output() {
            if let Output::Send { to, message } = output {
                self.in_flight.push_back((id, to, message));
            }
        }
    }

    fn deliver_all(&mut self) {
        while let Some((from, to, message)) = self.in_flight.pop_front() {
            let mut bytes = BytesMut::new();
            message.encode(&mut bytes);
            self.sent_bytes += DATAGRAM_HEADER_BYTES + bytes.len() as u64;
            let (swim, gossip) = &mut self.nodes[to.0 as usize];
            swim.handle_message(self.now, from, message.clone());
            gossip.handle_message(self.now, from, message);
            self.take_outputs(to);
        }
    }
}

impl Group for Ours {
    fn set(&mut self, member: usize, key: &str, value: &str) {
        let (_, gossip) = &mut self.nodes[member];
        gossip.set(self.now, key, value.to_owned().into()).expect("the value fits");
    }

    fn step(&mut self) {
        for _ in 0..STEP.as_millis() {
            self.now = self.now + Duration::from_millis(1);
            for member in 0..MEMBERS {
                let (swim, gossip) = &mut self.nodes[member];
                swim.handle_timeout(self.now);
                gossip.handle_timeout(self.now);
                self.take_outputs(NodeId(member as u64));
            }
            self.deliver_all();
        }
    }

    fn has(&self, expected: &[Keys]) -> bool {
        self.nodes.iter().all(|(_, gossip)| {
            (0..).zip(expected).all(|(owner, keys)| is_equal(gossip.keys(NodeId(owner)), keys))
        })
    }

    fn sent_bytes(&self) -> u64 {
        self.sent_bytes
    }
}

struct Theirs {
    nodes: Vec<ChitchatHandle>,
    transport: ChannelTransport,
    runtime: Runtime,
}

impl Theirs {
    fn new() -> Self {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        let runtime = runtime.expect("tokio starts");
        let transport = ChannelTransport::with_mtu(65_507);
        let start = |member: usize| {
            let generation = GENERATION + member as u64;
            let config = ChitchatConfig {
                chitchat_id: ChitchatId::new(member.to_string(), generation, address(member)),
                cluster_id: "c".into(),
                gossip_interval: INTERVAL,
                listen_addr: address(member),
                seed_nodes: vec![address(0).to_string()],
                failure_detector_config: Default::default(),
                marked_for_deletion_grace_period: Duration::from_secs(3600),
                catchup_callback: None,
                extra_liveness_predicate: None,
                protocol_version: ProtocolVersion::V1,
            };
            runtime.block_on(spawn_chitchat(config, Vec::new(), &transport)).expect("it starts")
        };
        Self { nodes: (0..MEMBERS).map(start).collect(), transport, runtime }
    }
}

impl Group for Theirs {
    fn set(&mut self, member: usize, key: &str, value: &str) {
        let node = &self.nodes[member];
        self.runtime.block_on(node.with_chitchat(|it| it.self_node_state().set(key, value)));
    }

    fn step(&mut self) {
        self.runtime.block_on(async { tokio::time::sleep(STEP).await });
    }

    fn has(&self, expected: &[Keys]) -> bool {
        self.nodes.iter().all(|node| {
            self.runtime.block_on(node.with_chitchat(|chitchat| {
                self.nodes.iter().zip(expected).all(|(owner, keys)| {
                    let state = chitchat.node_state(owner.chitchat_id());
                    state.is_some_and(|state| is_equal(state.key_values(), keys))
                })
            }))
        })
    }

    fn sent_bytes(&self) -> u64 {
        self.transport.statistics().num_bytes_total
    }
}

fn is_equal<'a, V: AsRef<[u8]> + ?Sized + 'a>(
    found: impl Iterator<Item = (&'a str, &'a V)>,
    expected: &Keys,
) -> bool {
    let expected = expected.iter().map(|(key, value)| (key.as_str(), value.as_bytes()));
    found.map(|(key, value)| (key, value.as_ref())).eq(expected)
}

/// Returns the name of a member in the simulated network. No socket is opened.
fn address(member: usize) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], 7000 + member as u16))
}

const MEMBERS: usize = 100;
const INTERVAL: Duration = Duration::from_millis(300);
const STEP: Duration = Duration::from_millis(100);
/// Milliseconds since 1970, as `Cluster` chooses them. Small numbers would favor our varints.
const GENERATION: u64 = 1_800_000_000_000;
/// The tag and the sender that `Cluster` adds.
const DATAGRAM_HEADER_BYTES: u64 = 24;
