//! The record of the local node: its metadata, refutations, other processes with its id, and its
//! departure.

use std::time::Duration;

use bytes::Bytes;
use quorate_core::exponential_backoff;

use super::packet::{self, Body, Packet};
use super::update::Update;
use super::{FANOUT, Swim};
use crate::message::COUNTER_MAX;
use crate::{Cause, Change, Event, Instant, Member, NodeId, State, TooLarge, name};

/// The last time that the local node took its id from another process, by a greater generation.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Takeover {
    at: Instant,
    /// The number of takeovers in a row before this one.
    repeats: u32,
    /// Whether a conflict was reported since then.
    is_reported: bool,
}

impl Takeover {
    /// Returns the earliest time for the next takeover.
    fn next_at(&self) -> Instant {
        self.at + exponential_backoff(PAUSE_MIN, PAUSE_MAX, self.repeats)
    }
}

/// The progress of `leave`.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Departure {
    /// The sequence of all pings that announce the departure.
    sequence: u64,
    /// The members that have acknowledged such a ping.
    informed: Vec<NodeId>,
    /// When to announce it again. `None` once the node has left.
    pub(super) retry_at: Option<Instant>,
    /// When to stop waiting for acks.
    ends_at: Instant,
}

impl Swim {
    /// Replaces the metadata of the local node. Every member delivers [`Change::Updated`]. Has no
    /// effect after `leave`.
    ///
    /// # Errors
    ///
    /// [`TooLarge`] above 512 bytes, or if the record would not fit a packet.
    pub fn set_metadata(&mut self, now: Instant, metadata: Bytes) -> Result<(), TooLarge> {
        self.config.check_metadata(&metadata)?;
        self.observe(now);
        let local = &self.table.local;
        if self.departure.is_none() && local.metadata != metadata {
            let metadata = name::attach(metadata, self.config.name.as_deref());
            let local =
                Member { metadata, incarnation: local.incarnation + 1, named: None, ..*local };
            let local = local.detach_name();
            self.outputs.deliver(Change::Updated(local.clone()));
            self.publish(local);
        }
        Ok(())
    }

    /// Announces the departure of the local node, which is final. Keep driving the core until
    /// [`has_left`](Self::has_left).
    pub fn leave(&mut self, now: Instant) {
        self.observe(now);
        if self.departure.is_some() {
            return;
        }
        let member = Member { state: State::Left, ..self.table.local.clone() };
        self.publish(member.clone());
        self.outputs.deliver(Change::Down { member, cause: Cause::Left });
        let sequence = self.probes.next_sequence();
        let ends_at = self.now + LEAVE_WITHIN;
        self.departure =
            Some(Departure { sequence, informed: Vec::new(), retry_at: None, ends_at });
        self.announce_departure();
    }

    /// Returns whether three members know of the departure, or all if there are fewer, or a second
    /// has passed since [`leave`](Self::leave). The core is silent from then on.
    #[must_use]
    pub fn has_left(&self) -> bool {
        self.departure.as_ref().is_some_and(|departure| departure.retry_at.is_none())
    }

    /// Leaves without a message, which members could take for one of the other holder of the id.
    pub(super) fn leave_silently(&mut self) {
        let member = Member { state: State::Left, ..self.table.local.clone() };
        self.table.put(member.clone());
        self.outputs.deliver(Change::Down { cause: Cause::Left, member });
        self.departure = Some(Departure {
            sequence: 0,
            informed: Vec::new(),
            retry_at: None,
            ends_at: self.now,
        });
    }

    pub(super) fn announce_departure(&mut self) {
        let Some(departure) = &mut self.departure else { return };
        let peers = self.table.sample(FANOUT, &departure.informed, &mut self.random);
        if peers.is_empty() || departure.ends_at <= self.now {
            departure.retry_at = None;
            return;
        }
        departure.retry_at = Some(departure.ends_at.min(self.now + LEAVE_WITHIN / 5));
        let sequence = departure.sequence;
        for peer in peers {
            let generation = self.table.get(peer).expect("peers have records").generation;
            self.send(peer, Body::Ping { sequence, generation }, &[self.config.node]);
        }
    }

    /// Handles an ack while the local node leaves.
    pub(super) fn confirm_departure(&mut self, from: NodeId, sequence: u64) {
        let Some(departure) = &mut self.departure else { return };
        if departure.sequence != sequence || departure.informed.contains(&from) {
            self.stats.ignored += 1;
            return;
        }
        departure.informed.push(from);
        if departure.informed.len() >= FANOUT.min(self.table.peers.len()) {
            departure.retry_at = None;
        }
    }

    /// Handles a record with the local id. Returns whether the local record was raised above it.
    pub(super) fn handle_own_record(&mut self, record: &Update<'_>) -> bool {
        let local = self.table.local.clone();
        if self.departure.is_some() || record.compare(&local).is_le() {
            self.stats.stale_records += 1;
            return false;
        }
        // A greater record that differs only in its state accuses this process. Any other one
        // belongs to another process with the same id.
        let is_accusation = local == Member { state: State::Alive, ..record.to_member() };
        if !is_accusation {
            return self.take_over(record);
        }
        // Refute the accusation. It also suggests that this node answers too slowly.
        self.outputs.event(Event::Refuted { node: local.node });
        self.publish(Member { incarnation: local.incarnation + 1, ..local });
        self.change_health(1);
        true
    }

    /// Handles a packet with the local id as its sender: a seed is this process itself, or a second
    /// process with the same id.
    pub(super) fn handle_own_packet(&mut self, packet: &Packet) {
        let local = &self.table.local;
        let Some(other) = packet::updates(&packet.updates)
            .find(|record| record.node == local.node && record.address != local.address)
        else {
            self.stats.ignored += 1;
            return;
        };
        self.handle_own_record(&other);
        // The other process is joining. The local record tells it of the conflict.
        if let Body::Sync { .. } = packet.body {
            self.send_draft(other.node, self.draft(Body::Updates, &[other.node]));
        }
    }

    /// Takes a greater generation than `other` has, and returns whether that was possible.
    ///
    /// Once, this is normal: the clock was set back since the last start. A second process would
    /// answer in the same way, so further takeovers wait longer each time.
    fn take_over(&mut self, other: &Update<'_>) -> bool {
        let mut repeats = 0;
        // Another claim so soon after the last takeover means that a second process runs.
        if let Some(last) = &mut self.takeover
            && self.now < last.next_at() + PAUSE_MAX
        {
            if !last.is_reported {
                last.is_reported = true;
                self.stats.conflicts += 1;
                self.outputs.event(Event::Conflict { address: other.address });
            }
            if self.now < last.next_at() {
                return false;
            }
            repeats = last.repeats.saturating_add(1);
        }
        self.takeover = Some(Takeover { at: self.now, repeats, is_reported: false });
        if other.generation == COUNTER_MAX {
            return false;
        }
        let generation = other.generation + 1;
        let local = Member { generation, incarnation: 0, ..self.table.local.clone() };
        self.outputs.deliver(Change::Updated(local.clone()));
        self.publish(local);
        true
    }

    /// Replaces the local record, and gossips it.
    fn publish(&mut self, local: Member) {
        self.table.put(local);
        self.spread(self.config.node);
    }
}

/// The longest time that a node waits until members confirm its departure.
pub const LEAVE_WITHIN: Duration = Duration::from_secs(1);

/// The first and the longest pause between two takeovers.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);
