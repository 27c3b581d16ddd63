//! Finds the writes that one of two nodes lacks, and sends them.
//!
//! Each message can be handled without the earlier ones, so the next round repairs any loss.

use std::sync::LazyLock;

use super::Gossip;
use super::packet::{self, IdRange, MAX_RANGES, Packet, RangeHash, Row, Section, encoded_bytes};
use super::store::Store;
use crate::message::Content;
use crate::{Message, NodeId, random};

impl Gossip {
    /// Begins an exchange with a random peer, unless a long transfer is under way.
    pub(super) fn start_round(&mut self) {
        // On a slow link, a second exchange would fetch the writes that are under way once more.
        let was_transferring = std::mem::take(&mut self.is_transferring);
        if was_transferring && self.skipped_rounds < MAX_SKIPPED_ROUNDS {
            self.skipped_rounds += 1;
            return;
        }
        self.skipped_rounds = 0;
        self.fetching.clear();
        self.exchanges = 0;
        let index = random::index(self.generations.len() - 1, &mut self.random);
        self.partner = self.generations.keys().copied().filter(|it| *it != self.node).nth(index);
        if let Some(partner) = self.partner {
            self.send(partner, Packet::Hash(vec![self.hash(IdRange::ALL)]));
        }
    }

    /// Answers one range that differs: with its digest if that fits, else with smaller ranges.
    pub(super) fn handle_hash(&mut self, from: NodeId, mut hashes: Vec<RangeHash>) {
        self.rotate(&mut hashes);
        let differing = hashes.into_iter().find(|theirs| *theirs != self.hash(theirs.range));
        let Some(RangeHash { range, .. }) = differing else { return };
        // Count the writes that `partner` is still sending, so that no peer sends them again.
        let rows: Vec<Row> = self.rows(range).map(|row| self.as_if_fetched(row)).collect();
        let fitting = self.count_fitting(&rows);
        if fitting == rows.len() {
            self.send(from, Packet::Digest { range: Some(range), rows });
            return;
        }
        // Split the range before every `step`-th row, into at most `MAX_RANGES` parts.
        let step = fitting.max(rows.len().div_ceil(MAX_RANGES));
        let mut parts = Vec::new();
        let mut rest = range;
        for row in rows.iter().step_by(step).skip(1) {
            parts.push(self.hash(IdRange { last: NodeId(row.node.0 - 1), ..rest }));
            rest.first = row.node;
        }
        parts.push(self.hash(rest));
        self.send(from, Packet::Hash(parts));
    }

    /// Sends the writes that the peer lacks, and asks for those that this node lacks.
    pub(super) fn handle_digest(&mut self, from: NodeId, range: Option<IdRange>, rows: &[Row]) {
        // The rows of the peer that are behind, and the local rows that are behind.
        let mut lagging = Vec::new();
        let mut wanted = Vec::new();
        for theirs in rows {
            if !self.is_current(theirs.node, theirs.generation) {
                continue;
            }
            // The peer's copy of the local keys may have a version (`horizon`) that this node never
            // wrote, for example from an earlier process with the same generation. `overtake` then
            // jumps past that version, which makes all peers reset their copies.
            if theirs.node == self.node && theirs.horizon > 0 {
                self.stores.entry(self.node).or_default().overtake(theirs.horizon);
            }
            let ours = self.store(theirs.node).row(theirs.node, theirs.generation);
            if theirs.version < ours.version {
                lagging.push(*theirs);
            } else if ours.version < theirs.version && range.is_some() {
                // A digest without a range is a request itself, and gets no request in return.
                wanted.push(ours);
            }
        }
        if let Some(range) = range {
            // The peer has no writes of the members that its digest leaves out.
            for ours in self.rows(range) {
                if rows.binary_search_by_key(&ours.node, |row| row.node).is_err() {
                    lagging.push(Row { version: 0, horizon: 0, ..ours });
                }
            }
        }
        let has_backlog = self.send_delta(from, lagging);
        if range.is_none() {
            // The peer has asked for these writes, and will ask for the rest.
            self.is_transferring = has_backlog;
        }
        self.send_request(from, wanted);
    }

    /// Applies writes, and continues the round if this node has begun it.
    pub(super) fn handle_delta(&mut self, from: NodeId, sections: Vec<Section>) {
        // The members of which the sender has more writes than this packet holds.
        let unfinished = sections.iter().filter(|section| section.last < section.head);
        let mut backlog: Vec<NodeId> = unfinished.map(|section| section.node).collect();
        // Count only finished exchanges, so that `MAX_EXCHANGES` does not cut a transfer short.
        if backlog.is_empty() {
            self.exchanges += 1;
        }
        let mut has_progress = false;
        for section in sections {
            let node = section.node;
            let is_peer = node != self.node && self.is_current(node, section.generation);
            if is_peer && section.continues(self.store(node).row(node, section.generation)) {
                has_progress = true;
                for change in self.stores.entry(node).or_default().apply(self.now, section) {
                    self.outputs.deliver(change);
                }
            }
        }
        if !has_progress {
            self.ignored += 1;
            return;
        }
        self.schedule_round();
        // Only the node that began the round continues it, or exchanges would multiply.
        if self.partner != Some(from) || self.exchanges >= MAX_EXCHANGES {
            return;
        }
        backlog.sort_unstable();
        backlog.dedup();
        let rows = backlog.iter().flat_map(|&node| self.rows(IdRange { first: node, last: node }));
        let rows: Vec<Row> = rows.collect();
        self.is_transferring = !rows.is_empty();
        self.fetching = backlog;
        if rows.is_empty() {
            // The backlog is done. Compare again, because other ranges may differ too.
            self.send(from, Packet::Hash(vec![self.hash(IdRange::ALL)]));
        } else {
            self.send_request(from, rows);
        }
    }

    /// Returns `row` as if the writes that this node is fetching from `partner` had arrived.
    fn as_if_fetched(&self, row: Row) -> Row {
        if self.fetching.binary_search(&row.node).is_err() {
            return row;
        }
        let newest = self.store(row.node).newest();
        Row { version: newest, horizon: newest, ..row }
    }

    /// Fills a packet for the copies at `rows`. Members get equal shares, so that a member with
    /// many writes does not delay the others. Returns whether a member has more writes than fit.
    fn send_delta(&mut self, to: NodeId, mut rows: Vec<Row>) -> bool {
        rows.retain(|row| row.node != to);
        self.rotate(&mut rows);
        let mut room = self.max_packet_bytes - packet::DELTA_HEADER_BYTES;
        let mut sections = Vec::new();
        for (index, row) in rows.iter().enumerate() {
            let share = (room / (rows.len() - index)).max(MIN_SHARE_BYTES).min(room);
            let Some(section) = self.store(row.node).section(*row, share) else { continue };
            let Some(rest) = room.checked_sub(encoded_bytes(&section)) else { break };
            room = rest;
            sections.push(section);
        }
        let has_backlog = sections.iter().any(|section| section.last < section.head);
        if !sections.is_empty() {
            self.send(to, Packet::Delta(sections));
        }
        has_backlog
    }

    /// Asks for the writes after `rows`, or after a random part of them if they are too many.
    fn send_request(&mut self, to: NodeId, mut rows: Vec<Row>) {
        self.rotate(&mut rows);
        rows.truncate(self.count_fitting(&rows).min(MAX_REQUESTED_MEMBERS));
        rows.sort_by_key(|row| row.node);
        if !rows.is_empty() {
            self.send(to, Packet::Digest { range: None, rows });
        }
    }

    fn send(&mut self, to: NodeId, packet: Packet) {
        self.outputs.send(to, Message(Content::Gossip(packet)));
    }

    /// Brings a random item to the front, so that no item is always left out.
    fn rotate<T>(&mut self, items: &mut [T]) {
        items.rotate_left(random::index(items.len(), &mut self.random));
    }

    /// Returns how many of the first rows fit a `Digest`.
    fn count_fitting(&self, rows: &[Row]) -> usize {
        let mut bytes = packet::DIGEST_HEADER_BYTES;
        for (index, row) in rows.iter().enumerate() {
            bytes += encoded_bytes(row);
            if bytes > self.max_packet_bytes {
                return index;
            }
        }
        rows.len()
    }

    fn hash(&self, range: IdRange) -> RangeHash {
        RangeHash { range, hash: self.rows(range).map(Row::hash).fold(0, u64::wrapping_add) }
    }

    /// Returns the progress of each store in `range`, ordered by node.
    fn rows(&self, range: IdRange) -> impl Iterator<Item = Row> {
        // Both maps are ordered by node, so one pass finds all generations.
        let mut members = self.generations.range(range.first..=range.last);
        self.stores.range(range.first..=range.last).filter_map(move |(node, store)| {
            let (_, generation) = members.find(|(member, _)| *member == node)?;
            Some(store.row(*node, *generation))
        })
    }

    /// Returns the store of `node`, or an empty one if none of its writes is known.
    pub(super) fn store(&self, node: NodeId) -> &Store {
        static EMPTY: LazyLock<Store> = LazyLock::new(Store::default);
        self.stores.get(&node).unwrap_or(&EMPTY)
    }

    fn is_current(&self, node: NodeId, generation: u64) -> bool {
        self.generations.get(&node) == Some(&generation)
    }
}

/// With smaller shares, the headers of sections would take much of a packet.
const MIN_SHARE_BYTES: usize = 256;
/// A packet rarely has room for the writes of more members.
const MAX_REQUESTED_MEMBERS: usize = 32;
/// The most finished exchanges in one round. Without a limit, a busy writer would keep a round
/// going forever.
const MAX_EXCHANGES: u64 = 32;
/// The rounds in a row that a transfer may delay. Without a limit, two nodes with an endless
/// transfer would never gossip with any other node.
const MAX_SKIPPED_ROUNDS: u32 = 8;
