//! Finds the cluster: through seeds at the start, and through seeds and dead members after a
//! partition.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use quorate_core::exponential_backoff;

use super::Swim;
use crate::random::choose;
use crate::{Event, Instant, Member, NodeId};

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Seeds {
    all: Vec<Seed>,
    /// Former members that are asked together with the seeds, after a long sleep.
    contacts: BTreeMap<NodeId, SocketAddr>,
    /// When to ask all seeds again. `None` once one has answered.
    pub(super) retry_at: Option<Instant>,
    /// How often the seeds were asked without an answer.
    attempts: u32,
    /// When to make the next attempt to heal a partition.
    reconnect_at: Instant,
    /// Whether a seed or a dead member was asked, and none has answered yet.
    pub(super) awaits_answer: bool,
}

/// A node to ask for the members of the cluster.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Seed {
    pub(crate) node: NodeId,
    /// The seeds of `Cluster` have reserved ids, and are recognized by their addresses.
    pub(crate) address: Option<SocketAddr>,
}

impl Seeds {
    /// `phase` is a random part of a probe interval.
    pub(super) fn new(now: Instant, phase: Duration) -> Self {
        let reconnect_at = now + phase * RECONNECT_INTERVALS;
        Self {
            all: Vec::new(),
            contacts: BTreeMap::new(),
            retry_at: None,
            attempts: 0,
            reconnect_at,
            awaits_answer: false,
        }
    }

    /// Plans to ask the seeds and `contacts` as at the start, from the time `at` on.
    pub(super) fn restart(&mut self, contacts: &[Member], at: Instant) {
        // After two sleeps in a row, the contacts of the first one are the only ones.
        if !contacts.is_empty() {
            self.contacts = contacts.iter().map(|member| (member.node, member.address)).collect();
        }
        self.retry_at = Some(at);
        self.attempts = 0;
        self.reconnect_at = self.reconnect_at.max(at);
    }

    pub(super) fn deadline(&self) -> Instant {
        self.retry_at.map_or(self.reconnect_at, |at| at.min(self.reconnect_at))
    }
}

impl Swim {
    /// Asks `seeds` for their members until one answers: again after 1, 2, 4, .. 30 s. The seeds
    /// replace earlier ones, and may include the local node. Has no effect after `leave`.
    pub fn join(&mut self, now: Instant, seeds: &[NodeId]) {
        self.join_at(now, seeds.iter().map(|&node| Seed { node, address: None }).collect());
    }

    pub(crate) fn join_at(&mut self, now: Instant, mut seeds: Vec<Seed>) {
        self.observe(now);
        seeds.retain(|seed| {
            let has_own_address = seed.address.is_some_and(|at| is_same(at, self.config.address));
            seed.node != self.config.node && !has_own_address
        });
        self.seeds.all = seeds;
        self.seeds.retry_at = None;
        self.seeds.attempts = 0;
        if !self.seeds.all.is_empty() && self.departure.is_none() {
            self.ask_seeds();
        }
    }

    /// Returns the address of a former member that is asked after a long sleep.
    pub(crate) fn contact_address(&self, node: NodeId) -> Option<SocketAddr> {
        self.seeds.contacts.get(&node).copied()
    }

    pub(super) fn run_seeds(&mut self) {
        if self.seeds.retry_at.is_some_and(|at| at <= self.now) {
            self.seeds.retry_at = None;
            if self.are_all_seeds_absent() {
                // After a long sleep, this is the first attempt, so no seed has been silent yet.
                if self.seeds.attempts > 0 {
                    self.stats.unanswered_joins += 1;
                    self.outputs.event(Event::SeedsSilent { attempts: self.seeds.attempts });
                }
                self.ask_seeds();
            }
        }
        if self.seeds.reconnect_at <= self.now {
            self.reconnect();
        }
    }

    fn ask_seeds(&mut self) {
        let pause = exponential_backoff(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX, self.seeds.attempts);
        self.seeds.retry_at = Some(self.now + pause);
        self.seeds.attempts = self.seeds.attempts.saturating_add(1);
        self.seeds.awaits_answer = true;
        let mut asked: Vec<NodeId> = self.seeds.all.iter().map(|seed| seed.node).collect();
        for contact in self.seeds.contacts.keys() {
            if !asked.contains(contact) {
                asked.push(*contact);
            }
        }
        for node in asked {
            self.send_sync(node, 0);
        }
    }

    /// Returns whether there are nodes to ask, and none of them is up.
    fn are_all_seeds_absent(&self) -> bool {
        let Seeds { all, contacts, .. } = &self.seeds;
        all.len() + contacts.len() > 0
            && self.absent_seeds().len() == all.len()
            && contacts.keys().all(|node| !self.table.is_up(*node))
    }

    /// Asks a dead member and a seed, so that thousands of dead members do not hide the seeds.
    fn reconnect(&mut self) {
        self.seeds.reconnect_at = self.now + self.config.probe_interval * RECONNECT_INTERVALS;
        let mut dead = self.dead_members(self.now);
        // Choose among the newest 1, 2, 4, .. or 4,096 dead members, so that many old crashes do
        // not hide a partition.
        dead.truncate(1 << self.random.below(13));
        let dead = choose(&dead, &mut self.random);
        let seed = choose(&self.absent_seeds(), &mut self.random);
        if let Some(dead) = dead {
            self.seeds.awaits_answer = true;
            self.send_sync(dead, 0);
        }
        // While `retry_at` is set, `ask_seeds` asks all seeds anyway.
        if let Some(seed) = seed
            && self.seeds.retry_at.is_none()
            && dead != Some(seed)
        {
            self.seeds.awaits_answer = true;
            self.send_sync(seed, 0);
        }
    }

    /// Returns the seeds that are not up.
    fn absent_seeds(&self) -> Vec<NodeId> {
        let absent = self.seeds.all.iter().filter(|seed| !self.is_seed_up(seed));
        absent.map(|seed| seed.node).collect()
    }

    fn is_seed_up(&self, seed: &Seed) -> bool {
        match seed.address {
            Some(address) => self.table.up().any(|member| is_same(member.address, address)),
            None => self.table.is_up(seed.node),
        }
    }
}

/// Returns whether both addresses name one socket, although they may be written differently.
fn is_same(one: SocketAddr, other: SocketAddr) -> bool {
    one.port() == other.port() && one.ip().to_canonical() == other.ip().to_canonical()
}

/// The first and the longest pause before silent seeds are asked again.
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(1);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(30);

/// The number of probe intervals between two attempts to heal a partition.
const RECONNECT_INTERVALS: u32 = 30;
