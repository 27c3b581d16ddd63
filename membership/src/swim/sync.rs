//! Fetches the records that gossip has missed, in a sweep over the table of one peer.
//!
//! ```text
//! Sync: position 0, sums -->                  the peer skips records that the sums cover
//!                        <-- Records: 0       position 0: a second packet follows
//!                        <-- Records: p
//! Sync: position p, sums -->                  the asking node controls the rate
//!                        <-- Records: END
//! ```
//!
//! A position is `2^24 * group + index in the group`. Positions only rise, so a sweep ends even if
//! the sums never become equal, and it completes groups that are larger than two packets.

use quorate_core::{Instant, NodeId};

use super::Swim;
use super::packet::Body;
use super::table::GROUPS;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Syncing {
    /// The first and the last of the recent messages with another digest than the local one.
    differs_since: Option<Instant>,
    differed_at: Instant,
    /// Whether newcomers were not gossiped, so that waiting for gossip is useless.
    pub(super) has_skipped_gossip: bool,
    /// The present or last sweep.
    sweep: Option<Sweep>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Sweep {
    peer: NodeId,
    position: u64,
    /// The time of the last request.
    asked_at: Instant,
    /// How often the last request may still be repeated.
    repeats: u32,
    has_news: bool,
}

impl Swim {
    /// Begins a sweep if the digests of peers have differed for longer than gossip explains.
    pub(super) fn compare_digest(&mut self, from: NodeId, digest: u64) {
        let interval = self.config.probe_interval;
        if digest == self.digest() || self.departure.is_some() {
            // One equal digest proves little: half of the cluster may lack the same records.
            if self.syncing.differed_at + interval * IDLE_INTERVALS <= self.now {
                self.syncing.differs_since = None;
            }
            self.syncing.has_skipped_gossip = false;
            return;
        }
        self.syncing.differed_at = self.now;
        let since = *self.syncing.differs_since.get_or_insert(self.now);
        let waits_for_gossip = self.gossip_deadline().is_some() && !self.syncing.has_skipped_gossip;
        let patience = if waits_for_gossip { BUSY_INTERVALS } else { IDLE_INTERVALS };
        if self.now < since + interval * patience || self.sweep_deadline().is_some() {
            return;
        }
        // In a mass join, a random peer lacks as much as this node. The seed lacks nothing.
        let is_recent = |sweep: &Sweep| self.now < sweep.asked_at + interval * BUSY_INTERVALS;
        let useful = self.syncing.sweep.filter(|sweep| sweep.has_news && is_recent(sweep));
        let peer = useful.map_or(from, |sweep| sweep.peer);
        self.syncing = Syncing::default();
        self.continue_sweep(peer, 0, false);
    }

    /// Answers with at most two packets, which begin with the records of `owed`.
    pub(super) fn handle_sync(
        &mut self,
        from: NodeId,
        mut position: u64,
        sums: &[u32; GROUPS],
        owed: &[NodeId],
    ) {
        // A tombstone must not return to a node that has already forgotten it.
        let first_young = self.now + self.config.forget_after / 2;
        for (owed, is_last) in [(owed, false), (&[], true)] {
            // No position is longer than `END`, so the packet has room for each of them.
            let mut draft = self.draft(Body::Records { position: END }, owed);
            let first = std::mem::replace(&mut position, END);
            let records = (0..GROUPS)
                .filter(|at| first >> 24 <= *at as u64)
                .flat_map(|at| self.table.after_sum(at, sums[at]))
                .filter(|(at, it)| first <= *at && !owed.contains(&it.node))
                .filter(|(_, it)| self.tombstones.rank(it.node).is_none_or(|at| first_young < at));
            for (at, member) in records {
                let has_room = self.add(&mut draft, member);
                if !has_room {
                    position = at;
                    break;
                }
            }
            if position == END {
                return self.send_draft(from, draft);
            }
            draft.packet.body = Body::Records { position: if is_last { position } else { 0 } };
            self.send_draft(from, draft);
        }
    }

    /// Asks for the rest of a sweep. The records of the packet are merged already.
    pub(super) fn handle_records(&mut self, from: NodeId, position: u64, has_news: bool) {
        let position = position.min(END);
        // A seed may have several addresses, so each sender counts that was not asked in a sweep.
        let is_asked = self.syncing.sweep.is_some_and(|it| it.peer == from && it.position < END);
        if self.seeds.awaits_answer && !is_asked {
            self.seeds.awaits_answer = false;
            self.seeds.retry_at = None;
            let asked_at = self.now;
            let sweep = Sweep { peer: from, position: 0, asked_at, repeats: REPEATS, has_news };
            self.syncing.sweep = Some(sweep);
        }
        match &mut self.syncing.sweep {
            Some(sweep) if sweep.peer == from && position == 0 => sweep.has_news |= has_news,
            Some(sweep) if sweep.peer == from && sweep.position < position => {
                let has_news = has_news || sweep.has_news;
                self.continue_sweep(from, position, has_news);
            }
            _ => self.stats.ignored += u64::from(!has_news),
        }
    }

    /// Returns when to repeat the last request, if a sweep is under way.
    pub(super) fn sweep_deadline(&self) -> Option<Instant> {
        let sweep = self.syncing.sweep.filter(|it| it.position < END && 0 < it.repeats)?;
        Some(sweep.asked_at + self.config.probe_interval / 2)
    }

    /// Repeats a lost request. A long sweep would rarely end if each loss began a new one.
    pub(super) fn run_sweep(&mut self) {
        let is_due = self.sweep_deadline().is_some_and(|at| at <= self.now);
        if let Some(sweep) = self.syncing.sweep.filter(|_| is_due) {
            let repeats = sweep.repeats - 1;
            self.syncing.sweep = Some(Sweep { asked_at: self.now, repeats, ..sweep });
            self.send_sync(sweep.peer, sweep.position);
        }
    }

    pub(super) fn send_sync(&mut self, to: NodeId, position: u64) {
        let body = Body::Sync { position, sums: self.table.sums.clone() };
        self.send_draft(to, self.draft(body, &[self.config.node]));
    }

    fn continue_sweep(&mut self, peer: NodeId, position: u64, has_news: bool) {
        let asked_at = self.now;
        self.syncing.sweep = Some(Sweep { peer, position, asked_at, repeats: REPEATS, has_news });
        if position < END {
            self.send_sync(peer, position);
        }
    }
}

/// The position after the last group.
const END: u64 = (GROUPS as u64) << 24;

/// For how many probe intervals digests differ before a sweep: without and with pending updates.
const IDLE_INTERVALS: u32 = 2;
const BUSY_INTERVALS: u32 = 10;

/// How often a request is repeated before the node gives its peer up.
const REPEATS: u32 = 3;
