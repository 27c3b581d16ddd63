//! `Gossip` under all faults. The clocks of the cores run fast, so that removal marks expire during
//! a run. Each message carries the generation of its sender, in place of a membership protocol.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fmt;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use quorate_membership::quorate_core::{FetchId, Output, OutputOf, Protocol, WriteId};
use quorate_membership::{Change, Gossip, Instant, Message, NodeId};
use quorate_sim::{
    Boot, Done, Faults, Invoked, Law, Node, Nodes, OpId, Records, Refused, Suite, System, World,
};

#[test]
fn keys_converge_and_never_go_back() {
    Suite::new("keys_converge_and_never_go_back", Group)
        .nodes(2..=5)
        .spare(|_| 0)
        .adjust(|plan| plan.max_down = plan.nodes)
        .clients(3)
        .operations(40)
        .time(Duration::from_secs(8))
        .faults(Faults::all())
        .workload(|draw| draw.below(3 * KEYS))
        .law(Order::default())
        .converges(Duration::from_secs(60), agree)
        .must_see(["crash", "reset of several packets"])
        .seeds(0..60)
        .run();
}

struct Group;

struct Host {
    gossip: Gossip,
    generation: u64,
    generations: BTreeMap<NodeId, u64>,
    started_at: Instant,
    /// The peers that are due to be told the generation.
    greetings: Vec<NodeId>,
    greet_at: Instant,
    writes: u64,
    has_seen_reset: bool,
}

#[derive(Clone)]
struct Envelope {
    generation: u64,
    message: Option<Message>,
}

impl Host {
    fn core_time(&self, now: Instant) -> Instant {
        Instant::default() + now.saturating_duration_since(self.started_at) * SPEED
    }
}

impl Protocol for Host {
    type Message = Envelope;
    type Record = Infallible;
    type Query = Infallible;
    type Answer = Infallible;
    type Delivery = Change;
    type Event = Infallible;

    fn handle_message(&mut self, now: Instant, from: NodeId, envelope: Envelope) {
        let generation = self.generations.entry(from).or_default();
        *generation = envelope.generation.max(*generation);
        self.gossip.insert_member(from, *generation);
        if let Some(message) = envelope.message {
            self.has_seen_reset |= message.to_string().contains("horizon");
            self.gossip.handle_message(self.core_time(now), from, message);
        }
    }

    fn handle_persisted(&mut self, _: Instant, _: WriteId) {}

    fn handle_fetched(&mut self, _: Instant, _: FetchId, _: Infallible) {}

    fn handle_timeout(&mut self, now: Instant) {
        if self.greet_at <= now {
            self.greet_at = now + Duration::from_secs(2);
            self.greetings = self.generations.keys().copied().collect();
        }
        self.gossip.handle_timeout(self.core_time(now));
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        let (to, message) = match self.gossip.poll_output() {
            Some(Output::Deliver(change)) => return Some(Output::Deliver(change)),
            Some(Output::Send { to, message }) => (to, Some(message)),
            None => (self.greetings.pop()?, None),
        };
        Some(Output::Send { to, message: Envelope { generation: self.generation, message } })
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let nanos = self.gossip.poll_timeout().map_or(u64::MAX, Instant::as_nanos);
        Some(
            self.greet_at.min(self.started_at + Duration::from_nanos(nanos.div_ceil(SPEED.into()))),
        )
    }
}

impl System for Group {
    type Core = Host;
    type Storage = Records<Host>;
    type Application = ();
    /// Numbers below `KEYS` remove a key, and the others set one.
    type Operation = u64;
    type Return = u64;

    fn boot(&self, boot: &Boot<'_, Host>) -> Result<(Host, Records<Host>), Refused> {
        let generation = boot.incarnation();
        let interval = Duration::from_millis(250) * SPEED;
        let gossip = Gossip::new(boot.id(), generation, interval, boot.seed(), Instant::default());
        let peers = boot.ids().iter().filter(|id| **id != boot.id());
        let host = Host {
            gossip: gossip.map_err(Refused::new)?,
            generation,
            generations: peers.map(|id| (*id, 0)).collect(),
            started_at: boot.now(),
            greetings: Vec::new(),
            greet_at: boot.now(),
            writes: 0,
            has_seen_reset: false,
        };
        Ok((host, boot.records_without_fetch()))
    }

    fn invoke(
        &self,
        node: &mut Node<Self>,
        id: OpId,
        number: &u64,
        done: &mut Done<u64>,
    ) -> Invoked {
        let now = node.core.core_time(node.now());
        let host = &mut node.core;
        let key = (number % KEYS).to_string();
        host.writes += 1;
        let stamp = (host.generation << 32) + host.writes;
        if *number < KEYS {
            host.gossip.remove(now, &key);
        } else {
            let value = [&stamp.to_be_bytes()[..], &[b'.'; 400]].concat();
            host.gossip.set(now, &key, Bytes::from(value)).expect("the value fits");
        }
        done.ok(id, stamp);
        Invoked::Started
    }

    fn deliver(&self, _: &mut Node<Self>, _: Change, _: &mut Done<u64>) {}
}

/// A process receives the values of a key in the order of their writes, and each at most once.
#[derive(Clone, Debug, Default)]
struct Order {
    /// The last stamp by reader, owner and key.
    stamps: BTreeMap<(NodeId, NodeId, String), u64>,
    seen: BTreeSet<&'static str>,
}

impl Law<Group> for Order {
    fn name(&self) -> &'static str {
        "order"
    }

    fn booted(&mut self, node: &Node<Group>) {
        self.stamps.retain(|(reader, ..), _| *reader != node.id);
    }

    fn delivered(&mut self, reader: &Node<Group>, change: &Change) -> Result<(), String> {
        let Change::Key { node, key, value: Some(value) } = change else { return Ok(()) };
        let stamp = value.clone().get_u64();
        match self.stamps.insert((reader.id, *node, key.clone()), stamp) {
            Some(last) if stamp <= last => Err(format!("{key} of {node}: {stamp} after {last}")),
            _ => Ok(()),
        }
    }

    fn check(&mut self, _: &Nodes<Group>, changed: &Node<Group>) -> Result<(), String> {
        self.seen.extend(changed.core.has_seen_reset.then_some("reset of several packets"));
        Ok(())
    }

    fn seen(&self) -> Vec<&'static str> {
        self.seen.iter().copied().collect()
    }
}

fn agree(world: &World<Group>) -> Result<(), String> {
    for owner in world.nodes().iter() {
        for reader in world.nodes().iter() {
            if reader.core.gossip.keys(owner.id).ne(owner.core.gossip.keys(owner.id)) {
                return Err(format!("{} has wrong keys of {}", reader.id, owner.id));
            }
        }
    }
    Ok(())
}

impl fmt::Display for Envelope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.message {
            Some(message) => message.fmt(f),
            None => write!(f, "Greeting g{}", self.generation),
        }
    }
}

const KEYS: u64 = 8;
/// Marks expire after half a second of simulated time.
const SPEED: u32 = 7200;
