//! Fetches the records that gossip has missed, in a sweep over the table of one peer.
//!
//! The documentation of `Swim` has the diagram.
//!
//! A position is `2^24 * group + index in the group`. Positions only rise, so a sweep ends even if
//! the sums never become equal, and it completes groups that are larger than two packets.

use quorate_core::{Instant, NodeId};

use super::Swim;
use super::packet::Body;
use super::spread::Draft;
use super::table::{GROUPS, INDEX_BITS};

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Syncing {
    /// The time of the first recent message whose digest differed from the local one.
    differs_since: Option<Instant>,
    /// The time of the last such message.
    differed_at: Instant,
    /// Whether newcomers were not gossiped, so that waiting for gossip is useless.
    pub(super) has_skipped_gossip: bool,
    /// The present or last sweep.
    sweep: Option<Sweep>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Sweep {
    peer: NodeId,
    /// The position in the last request, or `END` if the sweep is complete.
    position: u64,
    /// The time of the last request.
    asked_at: Instant,
    /// How often the last request may still be repeated.
    repeats: u32,
    /// Whether an answer has changed the local digest.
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
            self.seeds.has_list = true;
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
        // So a peer whose recent sweep has brought news is asked again.
        let mut peer = from;
        if let Some(last) = self.syncing.sweep
            && last.has_news
            && self.now < last.asked_at + interval * BUSY_INTERVALS
        {
            peer = last.peer;
        }
        self.syncing = Syncing::default();
        self.continue_sweep(peer, 0, false);
    }

    /// Answers with at most two packets, which begin with the records of `owed`.
    pub(super) fn handle_sync(
        &mut self,
        from: NodeId,
        position: u64,
        sums: &[u32; GROUPS],
        owed: &[NodeId],
    ) {
        let (mut first, position) = self.draft_records(position, sums, owed);
        if position == END {
            self.send_draft(from, first);
            return;
        }
        first.packet.body = Body::Records { position: MORE_FOLLOWS };
        self.send_draft(from, first);

        let (mut second, position) = self.draft_records(position, sums, &[]);
        second.packet.body = Body::Records { position };
        self.send_draft(from, second);
    }

    /// Fills a packet with the records of `owed`, and then with those from the position `first` on
    /// that a peer with `sums` may lack. Returns it with the first position that did not fit, or
    /// with `END`.
    fn draft_records(&self, first: u64, sums: &[u32; GROUPS], owed: &[NodeId]) -> (Draft, u64) {
        // No position has a longer varint than `END`, so the caller can replace it with any other.
        let mut draft = self.draft(Body::Records { position: END }, owed);
        let first_group = usize::try_from(first >> INDEX_BITS).unwrap_or(GROUPS);
        let old_until = self.now + self.config.forget_after / 2;
        for (group, sum) in sums.iter().enumerate().skip(first_group) {
            for (position, member) in self.table.after_sum(group, *sum) {
                let is_sent = position < first || owed.contains(&member.node);
                if is_sent || self.is_old_tombstone(member.node, old_until) {
                    continue;
                }
                let has_room = self.add(&mut draft, member);
                if !has_room {
                    return (draft, position);
                }
            }
        }
        (draft, END)
    }

    /// Returns whether `node` has a tombstone in the second half of its life: one that is forgotten
    /// by `old_until`. Such a tombstone is not passed on, or it might return to a node that has
    /// already forgotten it.
    fn is_old_tombstone(&self, node: NodeId, old_until: Instant) -> bool {
        let Some(forget_at) = self.tombstones.rank(node) else { return false };
        forget_at <= old_until
    }

    /// Asks for the rest of a sweep. The records of the packet are merged already.
    pub(super) fn handle_records(&mut self, from: NodeId, position: u64, has_news: bool) {
        let position = position.min(END);
        // A seed may answer from another address, so any unsolicited reply is taken as its answer.
        let is_solicited =
            self.syncing.sweep.is_some_and(|sweep| sweep.peer == from && sweep.position < END);
        if self.seeds.awaits_answer && !is_solicited {
            self.seeds.awaits_answer = false;
            self.seeds.retry_at = None;
            let asked_at = self.now;
            let sweep = Sweep { peer: from, position: 0, asked_at, repeats: REPEATS, has_news };
            self.syncing.sweep = Some(sweep);
        }
        match &mut self.syncing.sweep {
            // The first of two packets: the second one says where to continue.
            Some(sweep) if sweep.peer == from && position == MORE_FOLLOWS => {
                sweep.has_news |= has_news;
            }
            // The last packet of an answer.
            Some(sweep) if sweep.peer == from && position > sweep.position => {
                let has_news = has_news || sweep.has_news;
                self.continue_sweep(from, position, has_news);
            }
            // A repeated answer, or one from another peer, whose records were useful nevertheless.
            _ if has_news => {}
            _ => self.stats.ignored += 1,
        }
    }

    /// Returns when to repeat the last request, if a sweep is under way.
    pub(super) fn sweep_deadline(&self) -> Option<Instant> {
        let sweep = self.syncing.sweep?;
        if sweep.position >= END || sweep.repeats == 0 {
            return None;
        }
        Some(sweep.asked_at + self.config.probe_interval / 2)
    }

    /// Repeats a lost request. A long sweep would rarely end if each loss began a new one.
    pub(super) fn run_sweep(&mut self) {
        let is_due = self.sweep_deadline().is_some_and(|at| at <= self.now);
        if is_due && let Some(sweep) = self.syncing.sweep {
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
        } else {
            self.seeds.has_list = true;
        }
    }
}

/// The position after the last group.
const END: u64 = (GROUPS as u64) << INDEX_BITS;

/// The position in the first of two `Records`.
const MORE_FOLLOWS: u64 = 0;

/// For how many probe intervals digests differ before a sweep: without and with pending updates.
const IDLE_INTERVALS: u32 = 2;
const BUSY_INTERVALS: u32 = 10;

/// How often a request is repeated before the node gives its peer up.
const REPEATS: u32 = 3;
