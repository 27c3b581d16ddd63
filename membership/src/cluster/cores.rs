//! The state that the thread of a `Cluster` shares with its callers.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use quorate_core::{Instant, NodeId, Output, Protocol as _};

use super::changes::{Backlog, Changes};
use super::events::{EVENTS_MAX, Events, RECENT_EVENTS};
use super::feed::Feed;
use super::lookups::{Lookups, Seed};
use super::refusals::Refusals;
use super::route::Route;
use super::{JoinError, NotJoined, datagram};
use crate::message::Content;
use crate::swim::is_same;
use crate::{Change, Config, ConfigError, Event, Gossip, Keyring, Message, Swim};

pub(super) struct Cores {
    config: Config,
    pub(super) swim: Swim,
    pub(super) gossip: Gossip,
    route: Route,
    pub(super) lookups: Lookups,
    /// The addresses of the seeds, as `swim` has them.
    seeds: Vec<SocketAddr>,
    /// Whether the member has joined since the seeds were set.
    has_joined: bool,
    refusals: Refusals,
    key_mismatch: Option<KeyMismatch>,
    /// The earliest time for the next `Event::Unreadable`.
    report_unreadable_at: Instant,
    /// The outputs of the cores, which the thread carries out after the lock is released.
    pub(super) datagrams: Vec<Outgoing>,
    pub(super) changes: Vec<Change>,
    pub(super) change_feed: Feed<Backlog>,
    pub(super) event_feed: Feed<VecDeque<Event>>,
    recent_events: VecDeque<Event>,
    /// Has an item after each turn of the thread, which replaces a timer for `Cluster::joined`.
    pub(super) turn_feed: Feed<Option<()>>,
    /// The number of commands whose outputs the thread has not taken yet.
    pub(super) commands: usize,
    pub(super) is_dropped: bool,
}

/// A datagram to send.
pub(super) struct Outgoing {
    pub(super) to: SocketAddr,
    /// The id of the receiver. A seed has one of the reserved ids.
    pub(super) node: Option<NodeId>,
    pub(super) bytes: Vec<u8>,
}

/// The sender of the datagram that is being handled, and the address for answers to it.
#[derive(Clone, Copy)]
struct ReplyTo {
    node: NodeId,
    address: SocketAddr,
}

/// The last seed that has shown to have other keys.
struct KeyMismatch {
    seed: SocketAddr,
    /// Whether that was during the present attempt to join.
    is_fresh: bool,
}

impl Cores {
    /// Makes a member without seeds, whose socket is bound to `local`.
    pub(super) fn new(
        config: Config,
        local: SocketAddr,
        random: impl Fn() -> u64,
    ) -> Result<Self, ConfigError> {
        let now = Instant::default();
        let mut swim = Swim::new(Config { keyring: None, ..config.clone() }, random(), now)?;
        let interval = config.probe_interval / 2;
        let mut gossip = Gossip::new(config.node, config.generation, interval, random(), now)?;
        gossip.max_packet_bytes = config.message_bytes()?;
        swim.set_packet_bytes(gossip.max_packet_bytes);
        Ok(Self {
            swim,
            gossip,
            route: Route::new(local, [config.address].into_iter()),
            lookups: Lookups::new(&config, random()),
            seeds: Vec::new(),
            has_joined: false,
            refusals: Refusals::default(),
            key_mismatch: None,
            report_unreadable_at: now,
            datagrams: Vec::new(),
            changes: Vec::new(),
            change_feed: Feed::default(),
            event_feed: Feed::default(),
            recent_events: VecDeque::new(),
            turn_feed: Feed::default(),
            commands: 0,
            is_dropped: false,
            config,
        })
    }

    pub(super) fn set_seeds(&mut self, now: Instant, seeds: Vec<Seed>) -> Result<(), JoinError> {
        self.route = self.lookups.replace(seeds, self.route)?;
        self.has_joined = false;
        self.update_seeds(now);
        Ok(())
    }

    pub(super) fn set_keyring(&mut self, now: Instant, ring: Keyring) -> Result<(), ConfigError> {
        let config = Config { keyring: Some(ring), ..self.config.clone() };
        let message_bytes = config.message_bytes()?;
        // On a host, the name is empty, and the connections of the host protect the member.
        if !config.cluster.is_empty() {
            config.check_protected(self.route.local)?;
        }
        if config == self.config {
            return Ok(());
        }
        // Waiting messages may be too long for the new ring.
        self.drain();
        self.config = config;
        self.swim.set_packet_bytes(message_bytes);
        self.gossip.max_packet_bytes = message_bytes;
        self.key_mismatch = None;
        if !self.has_joined {
            self.swim.ask_again(now);
        }
        Ok(())
    }

    pub(super) fn handle_datagram(&mut self, now: Instant, bytes: &mut [u8], source: SocketAddr) {
        // The outputs of earlier commands are no answers to this datagram.
        self.drain();
        let Some(content) = datagram::open(&self.config, bytes, &mut self.swim.stats) else {
            self.handle_unreadable(now, bytes, source);
            return;
        };
        let Some((from, message)) = datagram::decode(content) else {
            self.swim.stats.undecodable += 1;
            return;
        };
        if let Content::Swim(packet) = &message.0 {
            let address = packet.address_of(from, self.swim.get(from)).unwrap_or(source);
            self.swim.handle_message(now, from, message);
            self.drain_replies(Some(ReplyTo { node: from, address }));
        } else {
            self.gossip.handle_message(now, from, message);
            self.drain();
        }
    }

    /// Runs all deadlines, and returns the next one.
    pub(super) fn handle_timeout(&mut self, now: Instant) -> Option<Instant> {
        // A member that has left needs no seeds.
        let next_lookup =
            |cores: &Self| cores.lookups.deadline().filter(|_| !cores.swim.has_left());
        if next_lookup(self).is_some_and(|at| at <= now) {
            for event in self.lookups.run(now, self.route) {
                self.swim.stats.failed_lookups += 1;
                self.report(event);
            }
            self.update_seeds(now);
        }
        self.gossip.handle_timeout(now);
        self.swim.handle_timeout(now);
        self.drain();
        self.has_joined = self.is_joined();
        self.turn_feed.publish(|turn| *turn = Some(()));
        let deadlines = [self.swim.poll_timeout(), self.gossip.poll_timeout(), next_lookup(self)];
        deadlines.into_iter().flatten().min()
    }

    pub(super) fn subscribe_to_events(&mut self) -> Events {
        Events(self.event_feed.subscribe(self.recent_events.clone()))
    }

    /// Returns a stream that begins with the present members and keys.
    pub(super) fn subscribe(&mut self) -> Changes {
        // Waiting outputs are a part of the present state, and must not follow it again.
        self.drain();
        let mut members: Vec<_> = self.swim.members().collect();
        // `false < true`, so the local node comes first.
        members.sort_by_key(|member| member.node != self.config.node);
        let mut backlog = Backlog::default();
        for member in members {
            backlog.push(Change::Up(member.clone()));
            for (key, value) in self.gossip.keys(member.node) {
                let value = Some(value.clone());
                backlog.push(Change::Key { node: member.node, key: key.to_owned(), value });
            }
        }
        Changes(self.change_feed.subscribe(backlog))
    }

    pub(super) fn join_outcome(&self) -> Result<(), NotJoined> {
        if let Some(collision) = self.swim.name_collision() {
            return Err(NotJoined::NameCollision(collision.clone()));
        }
        if self.is_joined() {
            return Ok(());
        }
        if let Some(KeyMismatch { seed, .. }) = self.key_mismatch {
            return Err(NotJoined::WrongKey { seed });
        }
        if self.swim.stats.conflicts > 0 {
            return Err(NotJoined::SameId);
        }
        let silent = || NotJoined::Silent { seeds: self.seeds.clone() };
        Err(self.lookups.unresolved().unwrap_or_else(silent))
    }

    fn is_joined(&self) -> bool {
        if self.has_joined {
            return true;
        }
        if self.seeds.is_empty() {
            return self.lookups.unresolved().is_none();
        }
        self.swim.has_joined()
    }

    fn update_seeds(&mut self, now: Instant) {
        let seeds = self.lookups.addresses();
        if seeds != self.seeds {
            self.drain();
            self.swim.set_seed_addresses(now, &seeds);
            self.key_mismatch.take_if(|mismatch| !seeds.contains(&mismatch.seed));
            self.seeds = seeds;
        }
    }

    /// Handles a datagram that no key opens: a refusal, or a datagram of a process with other keys.
    fn handle_unreadable(&mut self, now: Instant, bytes: &[u8], source: SocketAddr) {
        let refused_by = self.refusals.recognize(bytes, source);
        let address = refused_by.unwrap_or(source);
        if let Some(&seed) = self.seeds.iter().find(|seed| is_same(**seed, address)) {
            self.key_mismatch = Some(KeyMismatch { seed, is_fresh: true });
        }
        if refused_by.is_some() {
            self.swim.stats.refused_joins += 1;
            self.report(Event::WrongKey { address });
            return;
        }
        self.swim.stats.wrong_tags += 1;
        if let Some(refusal) = self.refusals.answer(now, bytes) {
            self.datagrams.push(Outgoing { to: source, node: None, bytes: refusal });
        }
        if self.report_unreadable_at <= now {
            self.report_unreadable_at = now + Duration::from_secs(1);
            self.report(Event::Unreadable { address });
        }
    }

    fn drain(&mut self) {
        self.drain_replies(None);
    }

    /// Takes the outputs of both cores.
    fn drain_replies(&mut self, reply_to: Option<ReplyTo>) {
        while let Some(output) = self.swim.poll_output() {
            match output {
                Output::Send { to, message } => {
                    let address = match reply_to {
                        // The table may lack the sender, or have another process with its id.
                        Some(sender) if sender.node == to => Some(sender.address),
                        _ => self.address(to),
                    };
                    if let Some(address) = address {
                        self.send(to, address, &message);
                    }
                }
                Output::Deliver(change) => {
                    // `Gossip` has the same members as `Swim`.
                    match &change {
                        Change::Up(member) | Change::Updated(member) => {
                            self.gossip.insert_member(member.node, member.generation);
                        }
                        Change::Down { member, .. } => self.gossip.remove_member(member.node),
                        Change::Key { .. } => {}
                    }
                    self.deliver(change);
                }
                Output::Event(event @ Event::SeedsSilent { .. }) => match &mut self.key_mismatch {
                    // A seed with other keys is not silent, and was reported already.
                    Some(mismatch) if mismatch.is_fresh => mismatch.is_fresh = false,
                    _ => {
                        self.key_mismatch = None;
                        self.report(event);
                    }
                },
                Output::Event(event) => self.report(event),
            }
        }
        let is_up = self.swim.get(self.config.node).is_some_and(|local| local.state.is_up());
        while let Some(output) = self.gossip.poll_output() {
            // A node that has left neither sends nor reports keys.
            if !is_up {
                continue;
            }
            match output {
                Output::Send { to, message } => {
                    if let Some(address) = self.address(to) {
                        self.send(to, address, &message);
                    }
                }
                Output::Deliver(change) => self.deliver(change),
            }
        }
    }

    fn address(&self, node: NodeId) -> Option<SocketAddr> {
        let member = self.swim.get(node).map(|member| member.address);
        member.or_else(|| self.swim.contact_address(node))
    }

    fn send(&mut self, node: NodeId, to: SocketAddr, message: &Message) {
        let Some((to, bytes)) = self.route.to(to).zip(datagram::seal(&self.config, message)) else {
            self.swim.stats.socket_errors += 1;
            return;
        };
        if matches!(&message.0, Content::Swim(packet) if packet.begins_sweep()) {
            self.refusals.remember(&bytes, to);
        }
        self.datagrams.push(Outgoing { to, node: Some(node), bytes });
    }

    fn report(&mut self, event: Event) {
        #[cfg(feature = "tracing")]
        tracing::warn!(node = %self.config.node, "{event}");
        if self.recent_events.len() == RECENT_EVENTS {
            self.recent_events.pop_front();
        }
        self.recent_events.push_back(event);
        self.event_feed.publish(|queue| {
            if queue.len() == EVENTS_MAX {
                queue.pop_front();
                self.swim.stats.skipped_events += 1;
            }
            queue.push_back(event);
        });
    }

    fn deliver(&mut self, change: Change) {
        self.change_feed.publish(|backlog| backlog.push(change.clone()));
        self.changes.push(change);
    }
}
