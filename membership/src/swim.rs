//! The SWIM protocol, which maintains the list of members through probes and gossip.
//!
//! The list has one *record* for each member, with its address, its state and two counters. The
//! *generation* grows when the member restarts, and the *incarnation* when it refutes a suspicion.
//! Every packet carries some records and a *digest*, a hash of the sender's list.
//!
//! This file holds the state and routes each input to a module:
//!
//! ```text
//! probe, suspicion   find unresponsive members, and decide when they are dead
//! merge, identity    apply received records about other members, and about this node
//! spread, sync       gossip changes, and fetch the records that gossip has missed
//! seeds              find the cluster
//! rejoin, isolation  discard the list after a long suspension, or when no member answers
//! collision          handle two names with the same id
//! ```
//!
//! The scripts in `tests/scripts/swim` show the protocol step by step, and
//! `pictures/a_partition.svg` shows how a partition heals.

mod collision;
mod formulas;
mod identity;
mod isolation;
mod merge;
mod packet;
mod probe;
mod ranking;
mod rejoin;
mod seeds;
mod spread;
mod suspicion;
mod sync;
mod table;
mod update;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::time::Duration;

use quorate_core::{FetchId, Instant, NodeId, OutputOf, Outputs, Protocol, SplitMix64, WriteId};

use crate::message::Content;
use crate::{Change, Config, ConfigError, Event, Member, Message, State, Stats, name};
use collision::Collisions;
use identity::{Departure, Takeover};
use isolation::Silence;
use merge::Source;
use packet::Body;
use probe::Probes;
use ranking::Ranking;
use seeds::Seeds;
use suspicion::Suspicions;
use sync::Syncing;
use table::Table;

#[cfg(not(all(target_family = "wasm", target_os = "unknown")))]
pub use identity::LEAVE_WITHIN;
pub(crate) use packet::Packet;
#[cfg(not(all(target_family = "wasm", target_os = "unknown")))]
pub(crate) use seeds::is_same;

/// The core that keeps the list of members: SWIM with Lifeguard, without I/O.
///
/// [`Cluster`](crate::Cluster) runs it over UDP. With another transport, use
/// `quorate_transport::drive` and `NoStorage`. That transport must authenticate senders itself.
///
/// ```text
///          a probe fails             the suspicion expires            `forget_after`
///  Alive -----------------> Suspect -----------------------> Dead ------------------> unknown
///    ^                         |                               |
///    +-------------------------+-------------------------------+
///       the member raises its incarnation, or its generation
/// ```
///
/// Source: Das, Gupta and Motivala, "SWIM: Scalable Weakly-consistent Infection-style Process Group
/// Membership Protocol" (2002), sections 3 and 4; Dadgar, Phillips and Currey, "Lifeguard: Local
/// Health Awareness for More Accurate Failure Detection" (2018), section IV.
///
/// # Probes
///
/// Each node probes one member at a time: directly, and then through other members.
///
/// ```text
/// start          half of the time                          end
///   Ping -->       PingRequest --> 3 relays --> Ping         no Ack: the target is a suspect
///        <-- Ack               <-- Ack, or Nack              no Nack: the local health gets worse
/// ```
///
/// A suspicion begins with a long timeout, which shrinks with each member whose own probe has
/// failed too. A node that receives no messages hears no confirmations, and so waits longest.
///
/// # Isolation
///
/// Probing members one by one would take an isolated node very long. If it hears nothing after a
/// failed probe, it therefore pings all members (a *roll call*). Any incoming message cancels this.
///
/// ```text
/// a probe fails       the shortest suspicion                        the longest suspicion
///   |---- silence ----| `Event::CutOff`, three pings to each member |  all members are down
/// ```
///
/// The roll call lasts at least as long as the suspicion from the failed probe. If nobody answers,
/// the node forgets the members instead of declaring them dead, so it spreads no false accusations
/// when it returns. It keeps trying to contact them.
///
/// A process that was suspended for more than half of [`Config::forget_after`] also discards its
/// list, so that it brings no dead members back. It rejoins through its seeds and some former
/// members. After a shorter pause, it can still list a dead member as up at a newcomer, which knows
/// no earlier evictions, until a probe fails.
///
/// # Gossip and sweeps
///
/// Changed records spread by gossip. A node that joins, or whose [`digest`](Self::digest) keeps
/// differing from those of its peers, also pages through the list of one peer (a *sweep*). Each
/// request has a position in that list, and checksums (*sums*) of the records that the node already
/// has. [`Message`] describes the encoding.
///
/// ```text
/// Sync: position 0, sums -->                  the peer skips records that the sums cover
///                        <-- Records: 0       position 0: a second packet follows
///                        <-- Records: p
/// Sync: position p, sums -->                  the asking node controls the rate
///                        <-- Records: END
/// ```
///
/// # Invariants
///
/// - The record of a node is only replaced by a greater one, in the order of generation,
///   incarnation, state, address and metadata.
/// - Only the node itself raises its generation or incarnation.
/// - Between two [`Change::Up`] of a member there is exactly one [`Change::Down`].
/// - No message is longer than `max_packet_bytes`, or causes more than two messages in answer.
/// - Probes and suspicions expire only in `handle_timeout`. A driver that is late should first hand
///   over the messages that have arrived.
///
/// # Examples
///
/// A node joins another one, and then crashes. The loops stand in for the network and the timer.
///
/// ```
/// use quorate_membership::quorate_core::{Output, Protocol};
/// use quorate_membership::{Config, Instant, NodeId, State, Swim};
///
/// let now = Instant::default();
/// let mut first = Swim::new(Config::without_address(NodeId(1)), 17, now)?;
/// let mut second = Swim::new(Config::without_address(NodeId(2)), 18, now)?;
///
/// second.join(now, &[NodeId(1)]);
/// while let Some(output) = first.poll_output().or_else(|| second.poll_output()) {
///     match output {
///         Output::Send { to: NodeId(1), message } => {
///             first.handle_message(now, NodeId(2), message);
///         }
///         Output::Send { message, .. } => second.handle_message(now, NodeId(1), message),
///         Output::Deliver(change) => println!("{change}"),
///         Output::Event(event) => println!("{event}"),
///     }
/// }
/// assert_eq!(first.members().count(), 2);
/// assert_eq!(second.members().count(), 2);
///
/// // n2 answers no more probes, so n1 suspects it, and then declares it dead.
/// while first.members().count() == 2 {
///     let deadline = first.poll_timeout().ok_or("n1 has left")?;
///     first.handle_timeout(deadline);
/// }
/// assert_eq!(first.get(NodeId(2)).map(|member| member.state), Some(State::Dead));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq)]
#[doc(alias = "Lifeguard", alias = "memberlist")]
pub struct Swim {
    config: Config,
    now: Instant,
    random: SplitMix64,
    /// The records of all known members, including this node.
    table: Table,
    /// When to forget each member that is not up.
    tombstones: Ranking<Instant>,
    /// How often each changed record will still be sent.
    pending: Ranking<u32>,
    /// The earliest time for the next round of gossip.
    gossip_at: Instant,
    /// Rate limit for telling senders that their record is outdated: the earliest next time for
    /// each.
    corrected_until: BTreeMap<NodeId, Instant>,
    /// Messages are ignored until this time, because those that queued up during a long suspension
    /// are stale.
    deaf_until: Instant,
    probes: Probes,
    /// Lifeguard's local health score. 0 is healthy, and higher values give probes more time.
    health: u8,
    suspicions: Suspicions,
    /// Set if no message has arrived since a probe failed, so this node may be isolated.
    silence: Option<Silence>,
    /// The state of sweeps.
    syncing: Syncing,
    seeds: Seeds,
    collisions: Collisions,
    /// The last time that this node reclaimed its id from another process.
    takeover: Option<Takeover>,
    /// Set once this node has begun to leave.
    departure: Option<Departure>,
    outputs: Outputs<OutputOf<Self>>,
    pub(crate) stats: Stats,
}

impl Swim {
    /// Makes a cluster of one. Its first delivery is [`Change::Up`] of the local node. Each start
    /// of each node needs another `seed`.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if a setting is invalid.
    pub fn new(config: Config, seed: u64, now: Instant) -> Result<Self, ConfigError> {
        config.check()?;

        // Names travel at the end of the metadata. Build the local record the way that peers
        // receive it, and then split the name off again.
        let local = Member {
            node: config.node,
            // Messages do not carry the scope of an IPv6 address.
            address: SocketAddr::new(config.address.ip(), config.address.port()),
            metadata: name::attach(config.metadata.clone(), config.name.as_deref()),
            state: State::Alive,
            generation: config.generation,
            incarnation: 0,
            named: None,
        }
        .detach_name();

        let mut outputs = Outputs::default();
        outputs.deliver(Change::Up(local.clone()));
        let mut random = SplitMix64::new(seed);

        // Delay the first probe by a random fraction of the interval, so that nodes that start
        // together do not probe and reconnect in lockstep.
        let parts = 1 + (random.next_u64() & 0x3ff) as u32;
        let phase = config.probe_interval * parts / 1024;

        Ok(Self {
            table: Table::new(local),
            tombstones: Ranking::default(),
            pending: Ranking::default(),
            gossip_at: now,
            corrected_until: BTreeMap::new(),
            deaf_until: now,
            probes: Probes::new(now + phase, &mut random),
            health: 0,
            suspicions: Suspicions::default(),
            silence: None,
            syncing: Syncing::default(),
            seeds: Seeds::new(now, phase),
            collisions: Collisions::default(),
            takeover: None,
            departure: None,
            stats: Stats::default(),
            config,
            now,
            random,
            outputs,
        })
    }

    /// Returns the members that are up, by id. The local node is one of them until it leaves. Takes
    /// O(n log n) time.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        let mut members: Vec<_> = self.table.up().collect();
        members.sort_unstable_by_key(|member| member.node);
        members.into_iter()
    }

    /// Returns the record of `node`, even if that member is dead or has left. Takes O(1) time.
    #[must_use]
    pub fn get(&self, node: NodeId) -> Option<&Member> {
        self.table.get(node)
    }

    /// Returns a hash of the members that are up. Nodes with equal lists have equal digests,
    /// whichever members they suspect.
    #[must_use]
    pub const fn digest(&self) -> u64 {
        self.table.digest
    }

    /// Returns the health of the local node, from 0 (good) to `max_health`.
    #[must_use]
    pub const fn health(&self) -> u8 {
        self.health
    }

    /// Returns the counters.
    #[must_use]
    pub const fn stats(&self) -> &Stats {
        &self.stats
    }

    /// Returns the longest-running member that is up, or the local node if none is up.
    pub(crate) fn oldest(&self) -> &Member {
        let oldest = self.table.up().min_by_key(|member| (member.generation, member.node));
        oldest.unwrap_or(&self.table.local)
    }

    /// Changes the size limit of future messages. The new value must not change how much metadata
    /// fits into a packet.
    pub(crate) const fn set_packet_bytes(&mut self, bytes: usize) {
        self.config.max_packet_bytes = bytes;
    }

    /// Advances the time of the core. Every input begins with this call.
    fn observe(&mut self, now: Instant) {
        self.check_sleep(now);
        self.now = self.now.max(now);

        // While there is nothing to gossip, keep the next round from falling into the past.
        // Otherwise, when gossip resumes, this process would appear to have missed a deadline.
        if self.gossip_deadline().is_none() {
            self.gossip_at = self.gossip_at.max(self.now);
        }
    }

    /// Merges the records in a packet from another node, and answers it.
    fn handle_packet(&mut self, from: NodeId, packet: Packet) {
        let Packet { generation, digest, body, updates, .. } = packet;
        self.silence = None;
        let sent_before = self.stats.sent;
        let digest_before = self.digest();
        let needs_local_record = self.merge_updates(from, &body, &updates);

        // Collect the nodes about which the sender is out of date: itself, this node, or both.
        let mut corrections = Vec::new();
        // Skip the lookup if the digests agree. Digests do not cover suspicions, so this shortcut
        // applies only while no member is suspected.
        let may_be_outdated = digest != self.digest() || self.suspicions.deadline().is_some();
        if may_be_outdated && self.needs_correction(from, generation) {
            self.corrected_until.insert(from, self.now + CORRECTION_INTERVAL);
            corrections.push(from);
        }
        if needs_local_record {
            corrections.push(self.config.node);
        }

        match body {
            // A probe of this process. The ack carries the corrections.
            Body::Ping { sequence, generation } if generation == self.table.local.generation => {
                self.send(from, Body::Ack { sequence }, &corrections);
                corrections.clear();
            }
            // A ping for another generation of this node gets no ack, because that would hide the
            // restart. `Updates` has only records, which were merged above.
            Body::Ping { .. } | Body::Updates => {}
            Body::Ack { sequence } => self.handle_ack(from, generation, sequence),
            Body::PingRequest(request) => self.handle_ping_request(from, request),
            Body::Nack { sequence } => self.handle_nack(from, sequence),
            // A step of the sender's sweep. The answer carries the corrections.
            Body::Sync { position, sums } => {
                self.handle_sync(from, position, &sums, &corrections);
                corrections.clear();
            }
            // The answer to a step of the local sweep.
            Body::Records { position } => {
                let has_news = self.digest() != digest_before;
                self.handle_records(from, position, has_news);
            }
        }
        if !corrections.is_empty() {
            self.send(from, Body::Updates, &corrections);
        }

        // A differing digest may start a sweep, which sends a message. Skip the comparison if this
        // packet has used up its answers.
        if self.stats.sent - sent_before < ANSWERS_MAX {
            self.compare_digest(from, digest);
        }
        debug_assert!(
            self.stats.sent - sent_before <= ANSWERS_MAX,
            "a message from {from} has caused too many answers"
        );
    }

    /// Applies the records in a packet. Returns whether its sender needs the local record.
    fn merge_updates(&mut self, from: NodeId, body: &Body, updates: &[u8]) -> bool {
        let source = match body {
            Body::Records { .. } => Source::Records,
            _ => Source::Gossip,
        };
        let mut needs_local_record = match *body {
            // The sender probes another generation of this node.
            Body::Ping { generation, .. } => generation != self.table.local.generation,
            // A newcomer knows its seed only by an address, and needs its record to ask again.
            Body::Sync { position, .. } => position == 0,
            _ => false,
        };

        for mut update in packet::updates(updates) {
            if update.node != self.config.node {
                self.merge(&mut update, from, source);
                continue;
            }
            let has_refuted = self.handle_own_record(&update);
            // A ping with an old accusation shows that its sender has missed the refutation.
            let is_accusing_ping =
                update.state != State::Alive && matches!(body, Body::Ping { .. });
            if has_refuted || is_accusing_ping {
                needs_local_record = true;
            }
        }
        needs_local_record
    }

    /// Returns whether to send `sender` its own record, because this node lists it as not alive or
    /// knows a newer generation of it. The sender can then refute the record. This is rate-limited.
    fn needs_correction(&self, sender: NodeId, generation: u64) -> bool {
        let Some(held) = self.table.get(sender) else { return false };
        let is_outdated = held.state != State::Alive || generation < held.generation;
        is_outdated && self.corrected_until.get(&sender).is_none_or(|until| *until <= self.now)
    }

    /// Extends probes and suspicions if this process has missed `deadline` by much. A pause of the
    /// local process must not count against its peers.
    fn compensate_for_pause(&mut self, deadline: Instant) {
        let late = self.now.saturating_duration_since(deadline);
        if late > LATE_MAX.min(self.config.probe_interval / 2) {
            self.probes.postpone(late);
            self.suspicions.postpone(late, self.now);
            self.outputs.event(Event::Late(late));
            self.change_health(1);
        }
    }

    fn change_health(&mut self, change: i8) {
        let health = formulas::changed_health(self.health, change, self.config.max_health);
        if health != self.health {
            self.health = health;
            self.outputs.event(Event::Health(health));
        }
    }
}

impl Protocol for Swim {
    type Message = Message;
    type Record = Infallible;
    type Query = Infallible;
    type Answer = Infallible;
    type Delivery = Change;
    type Event = Event;

    fn handle_message(&mut self, now: Instant, from: NodeId, message: Message) {
        self.observe(now);
        let Content::Swim(packet) = message.0 else { return };
        self.stats.received += 1;
        if self.has_left() || self.outputs.len() >= OUTPUTS_MAX || self.now < self.deaf_until {
            self.stats.ignored += 1;
            return;
        }

        // Reject packets that involve two different names with the same id.
        let flow = self.handle_collisions(from, &packet);
        if flow.is_break() {
            self.stats.ignored += 1;
        } else if from == self.config.node {
            self.handle_own_packet(&packet);
        } else {
            self.handle_packet(from, packet);
        }
    }

    fn handle_persisted(&mut self, _: Instant, write: WriteId) {
        self.outputs.handle_persisted(write);
    }

    fn handle_fetched(&mut self, _: Instant, _: FetchId, answer: Infallible) {
        match answer {}
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.observe(now);
        let Some(deadline) = self.poll_timeout() else { return };
        if deadline > self.now {
            return;
        }

        // A leaving node does nothing but announce its departure.
        if self.departure.is_some() {
            self.announce_departure();
            return;
        }

        self.compensate_for_pause(deadline);
        self.run_probes();
        // After the probes, because a failed probe may shorten a suspicion to the present.
        self.expire_suspicions();
        self.run_roll_call();
        self.run_seeds();
        self.run_sweep();
        self.run_gossip();
        self.forget_tombstones();
        self.corrected_until.retain(|_, until| self.now < *until);
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        self.outputs.poll()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        if let Some(departure) = &self.departure {
            return departure.retry_at;
        }
        let next = self.probes.deadline().min(self.seeds.deadline());
        let roll_call = self.silence.as_ref().map(|silence| silence.step_at);
        let others =
            [roll_call, self.suspicions.deadline(), self.gossip_deadline(), self.sweep_deadline()];
        Some(others.into_iter().flatten().fold(next, Instant::min))
    }
}

/// The number of members that relay a probe, receive a round of gossip, or hear of a departure.
const FANOUT: usize = 3;

/// The greatest number of messages that one message causes.
const ANSWERS_MAX: u64 = 2;

/// The least time between two messages that tell a sender that its record is outdated.
const CORRECTION_INTERVAL: Duration = Duration::from_secs(1);

/// A `handle_timeout` that is later than this, or than half a probe interval, indicates a pause.
const LATE_MAX: Duration = Duration::from_millis(500);

/// Backpressure: incoming messages are ignored while this many outputs wait for the driver.
const OUTPUTS_MAX: usize = 1 << 16;
