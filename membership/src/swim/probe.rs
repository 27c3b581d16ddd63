//! Probes one member at a time, directly and then through other members. The documentation of
//! `Swim` has the diagram.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_core::{Instant, NodeId, SplitMix64};

use super::merge::Source;
use super::packet::Body;
use super::update::Update;
use super::{FANOUT, Swim};
use crate::{Member, State};

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Probes {
    /// The probe of the local node, until its ack arrives.
    open: Option<Probe>,
    /// When that probe ends, and the next one starts.
    next_at: Instant,
    /// The pings that other members have requested, oldest first.
    relayed: VecDeque<Relayed>,
    last_sequence: u64,
}

#[derive(Clone, Debug, PartialEq)]
struct Probe {
    ping: Ping,
    /// The record at the start. A member that has raised it since then is not accused.
    target: Member,
    /// When to ask other members. `None` once they are asked.
    relay_at: Option<Instant>,
    relays: Vec<NodeId>,
    /// The relays that have sent no `Nack`.
    silent_relays: Vec<NodeId>,
}

/// Identifies a ping, and therefore the ack that answers it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Ping {
    pub(super) sequence: u64,
    pub(super) node: NodeId,
    pub(super) generation: u64,
}

/// A ping that this node has sent on behalf of another member.
#[derive(Clone, Debug, PartialEq)]
struct Relayed {
    ping: Ping,
    requester: NodeId,
    /// The sequence of the request.
    sequence: u64,
    /// `None` once the `Nack` is sent. A later ack is still passed on.
    nack_at: Option<Instant>,
}

impl Probes {
    pub(super) fn new(next_at: Instant, random: &mut SplitMix64) -> Self {
        // Acks for an earlier process with this id must not match.
        let last_sequence = random.below(SEQUENCES);
        Self { open: None, next_at, relayed: VecDeque::new(), last_sequence }
    }

    pub(super) const fn next_sequence(&mut self) -> u64 {
        self.last_sequence = (self.last_sequence + 1) % SEQUENCES;
        self.last_sequence
    }

    /// Drops all open probes. The next one starts at `next_at`.
    pub(super) fn restart(&mut self, next_at: Instant) {
        self.open = None;
        self.relayed.clear();
        self.next_at = next_at;
    }

    pub(super) fn postpone(&mut self, time: Duration) {
        self.next_at = self.next_at + time;
        if let Some(probe) = &mut self.open {
            probe.relay_at = probe.relay_at.map(|at| at + time);
        }
    }

    pub(super) fn deadline(&self) -> Instant {
        let own = self.open.as_ref().and_then(|probe| probe.relay_at).unwrap_or(self.next_at);
        // The relayed pings are in the order of time, so the first open one is due first.
        match self.relayed.iter().find_map(|relayed| relayed.nack_at) {
            Some(nack_at) => nack_at.min(own),
            None => own,
        }
    }
}

impl Probe {
    /// Returns whether `ack` comes from the target, or from a relay that has reached the target.
    fn is_answered_by(&self, ack: Ping) -> bool {
        let is_relayed = self.ping.sequence == ack.sequence && self.relays.contains(&ack.node);
        self.ping == ack || is_relayed
    }
}

impl Swim {
    pub(super) fn run_probes(&mut self) {
        self.send_nacks();
        self.ask_relays();
        if self.probes.next_at <= self.now {
            if let Some(probe) = self.probes.open.take() {
                self.fail_probe(probe);
            }
            self.start_probe();
        }
    }

    pub(super) fn handle_ack(&mut self, from: NodeId, generation: u64, sequence: u64) {
        let ack = Ping { sequence, node: from, generation };
        if self.departure.is_some() {
            // A leaving node does not probe, so only acks for its departure count.
            self.confirm_departure(from, sequence);
        } else if self.probes.open.as_ref().is_some_and(|probe| probe.is_answered_by(ack)) {
            // The probe of this node has succeeded.
            self.probes.open = None;
            self.change_health(-1);
        } else if let Some(index) = self.probes.relayed.iter().position(|it| it.ping == ack) {
            // This node is a relay, and passes the ack on.
            let Relayed { requester, sequence, .. } = self.probes.relayed[index];
            self.probes.relayed.remove(index);
            self.send(requester, Body::Ack { sequence }, &[]);
        } else {
            // The ack is late or repeated.
            self.stats.ignored += 1;
        }
    }

    pub(super) fn handle_ping_request(&mut self, requester: NodeId, request: Ping) {
        let Ping { sequence, node, generation } = request;
        let relayed = &mut self.probes.relayed;
        // A repeated request causes no second ping.
        if relayed.iter().any(|it| it.requester == requester && it.sequence == sequence) {
            self.stats.ignored += 1;
            return;
        }
        // The oldest request makes room, once it has been answered with a `Nack`.
        if relayed.len() == RELAYED_MAX && relayed[0].nack_at.is_none() {
            relayed.pop_front();
        }
        // A node that cannot relay still answers, so that the requester does not blame its own
        // health.
        let are_known = self.table.get(requester).is_some() && self.table.get(node).is_some();
        if !are_known || relayed.len() == RELAYED_MAX || self.departure.is_some() {
            self.send(requester, Body::Nack { sequence }, &[]);
            return;
        }
        let ping = self.ping(node, generation);
        // After 80 % of the half interval for which the requester waits.
        let nack_at = Some(self.now + self.config.probe_interval * 2 / 5);
        self.probes.relayed.push_back(Relayed { ping, requester, sequence, nack_at });
    }

    pub(super) fn handle_nack(&mut self, from: NodeId, sequence: u64) {
        match &mut self.probes.open {
            Some(probe) if probe.ping.sequence == sequence => {
                probe.silent_relays.retain(|relay| *relay != from);
            }
            _ => self.stats.ignored += 1,
        }
    }

    fn start_probe(&mut self) {
        let time = self.config.probe_interval * (1 + u32::from(self.health));
        self.probes.next_at = self.now + time;
        let Some(target) = self.table.next_to_probe(&mut self.random).cloned() else { return };
        let ping = self.ping(target.node, target.generation);
        self.probes.open = Some(Probe {
            ping,
            target,
            relay_at: Some(self.now + time / 2),
            relays: Vec::new(),
            silent_relays: Vec::new(),
        });
    }

    /// Sends a ping, and returns what its ack must match.
    fn ping(&mut self, node: NodeId, generation: u64) -> Ping {
        let sequence = self.probes.next_sequence();
        // A suspect gets the accusation, so that its ack can refute it. The local record follows,
        // because the suspect may have sent its acks to another process with this id.
        let is_accused = self.table.get(node).is_some_and(|it| it.state != State::Alive);
        let first: &[NodeId] = if is_accused { &[node, self.config.node] } else { &[] };
        self.send(node, Body::Ping { sequence, generation }, first);
        Ping { sequence, node, generation }
    }

    /// Asks other members to ping the target, once half of the time has passed without an ack.
    fn ask_relays(&mut self) {
        let Some(probe) = &mut self.probes.open else { return };
        let Some(due_at) = probe.relay_at.take_if(|at| *at <= self.now) else { return };
        // The relays get their full time, even if this call is a little late.
        self.probes.next_at = self.probes.next_at + self.now.saturating_duration_since(due_at);
        let ping = probe.ping;
        probe.relays = self.table.sample(FANOUT, &[ping.node], &mut self.random);
        probe.silent_relays.clone_from(&probe.relays);
        for relay in probe.relays.clone() {
            self.send(relay, Body::PingRequest(ping), &[]);
        }
    }

    fn send_nacks(&mut self) {
        for index in 0..self.probes.relayed.len() {
            let Relayed { requester, sequence, nack_at, .. } = self.probes.relayed[index];
            if nack_at.is_some_and(|at| at <= self.now) {
                self.probes.relayed[index].nack_at = None;
                self.send(requester, Body::Nack { sequence }, &[]);
            }
        }
    }

    /// Suspects the target of a probe that has ended without an ack.
    fn fail_probe(&mut self, probe: Probe) {
        let Ping { node, generation, .. } = probe.ping;
        // A process that has left or was replaced meanwhile owes no ack.
        if !self.table.get(node).is_some_and(|it| it.state.is_up() && it.generation == generation) {
            return;
        }
        self.stats.failed_probes += 1;
        self.begin_silence();
        // Silent relays suggest that the fault is local, so each of them worsens the health.
        let missing = if probe.relays.is_empty() { 1 } else { probe.silent_relays.len() };
        self.change_health(i8::try_from(missing).expect("there are at most three relays"));
        let local = self.config.node;
        let member = Member { state: State::Suspect, ..probe.target };
        self.merge(&mut Update::new(&member, Some(local)), local, Source::Gossip);
    }
}

/// Sequences wrap, so that they take at most three bytes.
const SEQUENCES: u64 = 1 << 21;

/// The number of requested pings that are remembered. A node gets about three in an interval if all
/// probes of the cluster fail.
const RELAYED_MAX: usize = 32;
