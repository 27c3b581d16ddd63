//! Spreads changed records: in rounds of gossip, and in the free room of probes.
//!
//! A member has at most one pending update, which is only a number of remaining transmissions. The
//! record is encoded when it is sent. Updates that were sent least often go first.

use bytes::{Bytes, BytesMut};

use super::packet::{Body, Packet};
use super::update::Update;
use super::{FANOUT, Swim, formulas};
use crate::message::Content;
use crate::random::choose;
use crate::{Instant, Member, Message, NodeId, State};

/// A packet that is being filled with updates.
pub(super) struct Draft {
    pub(super) packet: Packet,
    updates: BytesMut,
    max_update_bytes: usize,
}

impl Swim {
    /// Schedules the record of `node` for its full number of transmissions.
    pub(super) fn spread(&mut self, node: NodeId) {
        let members = self.table.peers.len() as u64 + 1;
        self.pending.set(node, formulas::transmissions(members, TRANSMISSION_MULT));
    }

    /// Gossip sends each record many times to each member. In a mass join, it therefore leaves most
    /// newcomers to `Sync`, and stays free for suspicions.
    pub(super) fn spread_newcomer(&mut self, node: NodeId) {
        if self.pending.len() < NEWCOMERS_MAX && !self.syncing.has_skipped_gossip {
            self.spread(node);
        } else {
            self.syncing.has_skipped_gossip = true;
        }
    }

    /// Takes `count` off the remaining transmissions of the record of `node`.
    pub(super) fn count_transmissions(&mut self, node: NodeId, count: u32) {
        match self.pending.rank(node) {
            Some(left) if left > count => self.pending.set(node, left - count),
            Some(_) => self.pending.remove(node),
            None => {}
        }
    }

    pub(super) fn gossip_deadline(&self) -> Option<Instant> {
        if self.pending.is_empty() || self.table.peers.is_empty() {
            return None;
        }
        Some(self.gossip_at)
    }

    pub(super) fn run_gossip(&mut self) {
        if self.gossip_deadline().is_none_or(|at| self.now < at) {
            return;
        }
        self.gossip_at = self.now + self.config.probe_interval / ROUNDS_PER_INTERVAL;
        for peer in self.table.sample(FANOUT, &[], &mut self.random) {
            // The previous packet may have used up the last transmission.
            if !self.pending.is_empty() {
                self.send(peer, Body::Updates, &[]);
            }
        }
        self.tell_dead_member();
    }

    /// Sends `body` with the records of `first`. Pending updates fill the packet if `to` is up.
    pub(super) fn send(&mut self, to: NodeId, body: Body, first: &[NodeId]) {
        let mut draft = self.draft(body, first);
        if !self.pending.is_empty() && self.table.is_up(to) {
            let mut added = Vec::new();
            // The updates with the most remaining transmissions come first.
            for (_, node) in self.pending.iter().rev() {
                if first.contains(&node) {
                    continue;
                }
                let member = self.table.get(node).expect("forgotten nodes have no pending update");
                let has_room = self.add(&mut draft, member);
                if !has_room {
                    break;
                }
                added.push(node);
            }
            for node in added {
                self.count_transmissions(node, 1);
            }
        }
        self.send_draft(to, draft);
    }

    /// Begins a packet with the records of `first`.
    pub(super) fn draft(&self, body: Body, first: &[NodeId]) -> Draft {
        let Member { generation, incarnation, .. } = self.table.local;
        let digest = self.digest();
        let packet = Packet { generation, incarnation, digest, body, updates: Bytes::new() };
        let max_update_bytes = self.config.max_packet_bytes - packet.message_bytes();
        let mut draft = Draft { packet, updates: BytesMut::new(), max_update_bytes };
        for member in first.iter().filter_map(|node| self.table.get(*node)) {
            self.add(&mut draft, member);
        }
        draft
    }

    /// Adds a record to `draft` if there is room, and returns whether there was.
    pub(super) fn add(&self, draft: &mut Draft, member: &Member) -> bool {
        let before = draft.updates.len();
        draft.updates.reserve(draft.max_update_bytes - before);
        Update::new(member, self.suspicions.last_accuser(member.node)).put(&mut draft.updates);
        let has_room = draft.updates.len() <= draft.max_update_bytes;
        if !has_room {
            draft.updates.truncate(before);
        }
        has_room
    }

    pub(super) fn send_draft(&mut self, to: NodeId, draft: Draft) {
        let packet = Packet { updates: draft.updates.into(), ..draft.packet };
        debug_assert!(
            packet.message_bytes() <= self.config.max_packet_bytes,
            "a message to {to} is longer than max_packet_bytes"
        );
        self.stats.sent += 1;
        self.outputs.send(to, Message(Content::Swim(packet)));
    }

    /// Gives members that died recently their share of the gossip, so that they can refute their
    /// death. They do not use up the transmissions that are meant for running members.
    fn tell_dead_member(&mut self) {
        let recently = self.config.probe_interval * RECENT_INTERVALS;
        // A tombstone that lasts at least until this time belongs to a recent death.
        let until = self.now + self.config.forget_after.saturating_sub(recently);
        let dead = self.dead_members(until);
        // The chance is about that of a dead member being among `FANOUT` random members.
        let all = dead.len() + self.table.peers.len();
        let has_turn = self.random.below(all as u64) < (FANOUT * dead.len()) as u64;
        let chosen = choose(&dead, &mut self.random);
        if has_turn && let Some(node) = chosen {
            self.send(node, Body::Updates, &[node]);
        }
    }

    /// Returns the dead members that are remembered at least until `until`, newest first.
    pub(super) fn dead_members(&self, until: Instant) -> Vec<NodeId> {
        let mut dead = Vec::new();
        for (forget_at, node) in self.tombstones.iter().rev() {
            if forget_at < until {
                break;
            }
            // Members that have left have tombstones too.
            if self.table.get(node).is_some_and(|member| member.state == State::Dead) {
                dead.push(node);
            }
        }
        dead
    }
}

/// The transmissions of an update for each decimal digit of the number of members.
const TRANSMISSION_MULT: u32 = 4;

/// Newcomers are not gossiped while this many updates are pending.
const NEWCOMERS_MAX: usize = 16;

/// The rounds of gossip in one probe interval.
const ROUNDS_PER_INTERVAL: u32 = 5;

/// For how many probe intervals dead members still receive gossip.
const RECENT_INTERVALS: u32 = 30;
