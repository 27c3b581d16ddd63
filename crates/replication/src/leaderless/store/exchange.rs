//! Anti-entropy: descends the Merkle trees of two replicas to the keys that differ.
//!
//! The initiator *walks* the tree. It sends `Compare` for a large range and gets the `Sums` of its
//! children. For a small range it sends `Want`, and the peer *supplies* the items, followed by
//! `Done`. Items that the peer turns out to lack become hints, and are sent later. A *position* is
//! the hash of a key.

use std::collections::BTreeSet;

use quorate_core::{Instant, WriteId};

use super::Store;
use super::local::Local;
use super::peer::{Peer, Stage};
use crate::leaderless::body::{Body, DIGESTS_MAX};
use crate::leaderless::item::Item;
use crate::leaderless::link::Invalid;
use crate::leaderless::range::{CHILDREN, Range};

/// An exchange that this replica initiated. When it ends, this replica has merged all items that
/// the peer held when it began.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Walk {
    /// The ranges still to visit. As a stack, it makes the walk depth-first and stays small.
    differences: Vec<Difference>,
    /// The ranges whose answer is outstanding.
    asked: BTreeSet<Range>,
    /// Whether both nodes were complete at the beginning.
    counts_for_move: bool,
    /// When the exchange began, or last received an answer or an item.
    advanced_at: Instant,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct Difference {
    range: Range,
    their_sum: u64,
}

/// The progress in answering a `Want`, which continues whenever the link has room.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Supply {
    range: Range,
    /// The first position that was not visited, or `None` after the last one.
    next: Option<u64>,
    /// The digests from the `Want` that have not been found locally so far.
    lacking: Vec<u64>,
    /// The last write that a supplied item waits for. `Done` waits too, so that it arrives last.
    write: WriteId,
}

impl Peer {
    pub(super) fn begin_walk(&mut self, local: &Local) {
        let range = Range::WHOLE;
        let counts_for_move = local.is_complete() && self.session.stage == Stage::Complete;
        self.session.walk = Some(Walk {
            differences: Vec::new(),
            asked: [range].into(),
            counts_for_move,
            advanced_at: local.now,
        });
        self.send(Body::Compare { range, sum: local.table.sum(self.index, range) });
    }

    pub(super) fn may_begin_walk(&self) -> bool {
        self.session.stage == Stage::Complete && self.session.walk.is_none()
    }

    /// Returns whether an exchange has advanced in the last interval. A peer with a full disk
    /// stalls its exchange, although its link works.
    pub(super) fn has_active_walk(&self, local: &Local) -> bool {
        let interval = local.config.exchange_interval;
        self.session.walk.as_ref().is_some_and(|walk| walk.advanced_at + interval > local.now)
    }

    pub(super) fn handle_compare(&mut self, local: &Local, range: Range, sum: u64) {
        let sums = local.table.child_sums(self.index, range);
        if sums.into_iter().fold(0, u64::wrapping_add) == sum {
            self.send(Body::Done { range, lacking: Vec::new() });
        } else {
            self.send(Body::Sums { range, sums: Box::new(sums) });
        }
    }

    pub(super) fn handle_want(&mut self, range: Range, digests: Vec<u64>) {
        let next = Some(*range.positions().start());
        self.session.supplies.push_back(Supply {
            range,
            next,
            lacking: digests,
            write: WriteId(0),
        });
    }

    /// Supplies the items at the next position. Returns `false` if no `Want` is pending.
    pub(super) fn supply(&mut self, local: &Local) -> bool {
        let Some(mut supply) = self.session.supplies.pop_front() else { return false };
        let last = *supply.range.positions().end();
        let next = supply.next.filter(|next| *next <= last);
        let item = next.and_then(|next| local.table.shared_with(self.index, next..=last).next());
        let Some(position) = item.map(|item| item.position) else {
            // The range has no more items.
            let done = Body::Done { range: supply.range, lacking: supply.lacking };
            self.send_after(local, supply.write, done);
            return true;
        };

        for slot in local.table.at(position) {
            // Another key with the same hash may have other replicas.
            if !slot.peers.contains(self.index) {
                continue;
            }
            // The peer already has this exact item.
            if supply.lacking.contains(&slot.item.digest) {
                supply.lacking.retain(|digest| *digest != slot.item.digest);
                continue;
            }
            supply.write = supply.write.max(slot.write);
            if let Some(item) = self.unless_recent(&slot.item) {
                self.send_after(local, slot.write, Body::Item(item));
            }
        }

        self.hints.remove(&position);
        supply.next = position.checked_add(1);
        self.session.supplies.push_front(supply);
        true
    }

    /// Marks `range` as answered, and returns the walk. An unsolicited answer is invalid.
    fn note_answered(&mut self, range: Range) -> Result<&mut Walk, Invalid> {
        let walk = self.session.walk.as_mut().ok_or(Invalid)?;
        let was_asked = walk.asked.remove(&range);
        if was_asked { Ok(walk) } else { Err(Invalid) }
    }
}

impl Store {
    /// Begins an exchange with the next peer that is not in one. Rebuilding peers are skipped,
    /// because they initiate their own.
    pub(super) fn begin_exchange(&mut self) {
        if self.local.is_quarantined() || self.is_copying() {
            return;
        }

        for _ in 0..self.peers.len() {
            self.last_compared = (self.last_compared + 1) % self.peers.len();
            let peer = &mut self.peers[self.last_compared];
            if peer.may_begin_walk() {
                return peer.begin_walk(&self.local);
            }
        }
    }

    pub(super) fn handle_sums(
        &mut self,
        peer_index: usize,
        range: Range,
        sums: &[u64; CHILDREN],
    ) -> Result<(), Invalid> {
        let walk = self.peers[peer_index].note_answered(range)?;
        let local_sums = self.local.table.child_sums(peer_index, range);
        let mut children: Vec<_> =
            (0..CHILDREN).filter(|child| local_sums[*child] != sums[*child]).collect();

        // Shuffle the ranges, so that concurrent exchanges rarely fetch the same keys.
        children.sort_by_cached_key(|_| self.random.next_u64());
        for child in children {
            walk.differences.push(Difference { range: range.child(child), their_sum: sums[child] });
        }
        self.continue_walk(peer_index);
        Ok(())
    }

    /// Merges an item from a peer, and schedules a hint if the peer's version was incomplete.
    pub(super) fn handle_item(&mut self, peer_index: usize, item: Item) {
        self.clear_suspects(peer_index, &item);
        self.peers[peer_index].note_prunable(&self.local, &item);
        if let Some(walk) = &mut self.peers[peer_index].session.walk {
            walk.advanced_at = self.local.now;
        }

        let theirs = item.id();
        self.local.stats.exchanged_keys += 1;
        self.local.stats.exchanged_bytes += item.bytes().len() as u64;
        let merged = self.merge(item);
        if merged.item.id() != theirs {
            self.peers[peer_index].hint(&mut self.local, theirs.position);
        }
    }

    pub(super) fn handle_done(
        &mut self,
        peer_index: usize,
        range: Range,
        lacking: &[u64],
    ) -> Result<(), Invalid> {
        self.peers[peer_index].note_answered(range)?;

        // In a move, the peer fetches its new keys itself. Each replica would otherwise send them.
        let is_fetching =
            self.local.layout.target().is_some() && !self.peers[peer_index].session.has_copied;
        if !lacking.is_empty() && !is_fetching {
            let items = self.local.table.range(range.positions());
            let lacked = items.filter(|item| lacking.contains(&item.digest));
            let positions: Vec<_> = lacked.map(|item| item.position).collect();
            for position in positions {
                self.peers[peer_index].hint(&mut self.local, position);
            }
        }
        self.continue_walk(peer_index);
        Ok(())
    }

    /// Asks about further ranges, or finishes the exchange if none are left.
    fn continue_walk(&mut self, peer_index: usize) {
        let peer = &mut self.peers[peer_index];
        let Some(walk) = &mut peer.session.walk else { return };
        walk.advanced_at = self.local.now;

        let table = &self.local.table;
        while walk.asked.len() < ASKED_MAX
            && let Some(Difference { range, their_sum }) = walk.differences.pop()
        {
            // A hint or another exchange may have brought the items meanwhile.
            let sum = table.sum(peer_index, range);
            if sum == their_sum {
                continue;
            }

            let mut items =
                table.shared_with(peer_index, range.positions()).map(|item| item.digest);
            let digests = items.by_ref().take(DIGESTS_MAX).collect();
            // A rebuild descends to small ranges even if they are empty locally. That spreads the
            // work, and lets fast peers supply more than slow ones.
            let is_large = items.next().is_some() || (range.depth < 2 && !self.local.is_complete());
            walk.asked.insert(range);
            peer.link.sender.push(if is_large && range.has_children() {
                Body::Compare { range, sum }
            } else {
                Body::Want { range, digests }
            });
        }

        if walk.asked.is_empty() {
            peer.is_copied_for_move |= walk.counts_for_move;
            peer.session.walk = None;
            peer.is_copied = true;
            self.local.stats.exchanges += 1;
            self.end_rebuild_if_copied();
            self.continue_move();
        }
    }
}

/// The maximum number of outstanding ranges. Their sums and digests bypass the send window, so this
/// limits them to 16 KiB.
pub(super) const ASKED_MAX: usize = 32;
