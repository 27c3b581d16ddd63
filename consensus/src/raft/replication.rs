//! Replication of the leader's log to the followers.
//!
//! See "Replication" in `manual.md`.

use std::sync::Arc;

use quorate_core::{Instant, NodeId, WriteId};

use super::log::{Batch, Log};
use super::progress::Progress;
use super::{Answer, Appended, Body, Message, Raft, Record, Requester, State, Unpersisted};
use crate::{Entry, Index, LogId, Membership, Payload, Term};

impl Raft {
    pub(super) fn handle_append(
        &mut self,
        from: NodeId,
        round: u64,
        previous: LogId,
        commit_index: Index,
        entries: Vec<Entry>,
    ) {
        if !follows(previous, &entries, self.hard_state.term) {
            self.stats.ignored_nonsense += 1;
            return;
        }
        if !self.accept_leader(from) {
            return;
        }
        self.freshness.answer(self.now, round);
        if self.log.term_at(previous.index) != Some(previous.term) {
            self.reject(from, round, previous);
            return;
        }
        let matched = entries.last().map_or(previous.index, |last| last.index);
        if !self.write_new(entries) {
            return;
        }
        self.received = self.received.max(matched);
        self.known_committed = self.known_committed.max(commit_index);
        self.commit_to(commit_index.min(matched));

        let answer = Body::AppendReply { round, result: Appended::Matched(matched) };
        self.send_when_durable(from, answer);
    }

    /// Rejects an append, with the last entry that may be in both logs. If `previous` is part of a
    /// snapshot here, acknowledges the snapshot instead.
    fn reject(&mut self, from: NodeId, round: u64, previous: LogId) {
        if previous.index < self.log.start().index {
            let result = Appended::Matched(self.commit_index);
            self.send_when_durable(from, Body::AppendReply { round, result });
            return;
        }
        let hint = self.log.last_at_or_before(previous);
        let result = Appended::Rejected { previous: previous.index, hint };
        self.send(from, Body::AppendReply { round, result });
    }

    /// Writes the entries that are not in the log yet. Returns `false` if they cannot be written.
    pub(super) fn write_new(&mut self, mut entries: Vec<Entry>) -> bool {
        let last_index = self.log.last_index();
        let is_known = |entry: &Entry| {
            entry.index <= last_index && self.log.term_at(entry.index) == Some(entry.term)
        };
        let known = entries.iter().take_while(|entry| is_known(entry)).count();
        if 0 < known {
            entries.drain(..known);
        }
        let Some(first) = entries.first().map(|entry| entry.index) else { return true };
        if first <= self.commit_index {
            // Another entry is committed at this index, so the message is from a faulty leader.
            self.stats.ignored_nonsense += 1;
            return false;
        }
        if self.disk.is_full || self.config.max_unpersisted_bytes <= self.unpersisted_bytes {
            self.stats.dropped_over_limit += 1;
            return false;
        }
        self.truncate_suffix(first);
        let mut batch = Batch::new(entries);
        self.log.extend(&mut batch);
        let memberships = memberships_in(&batch.entries);
        self.persist(batch);
        for (index, membership) in memberships {
            self.take_membership(index, membership);
        }
        true
    }

    pub(super) fn handle_append_reply(&mut self, from: NodeId, round: u64, result: Appended) {
        let last_index = self.log.last_index();
        let start = self.log.start().index;
        let term = self.hard_state.term;
        if self.peer_mut(from, round).is_none() {
            return;
        }
        let State::Lead(lead) = &mut self.state else { return };
        let Some(peer) = lead.peers.get_mut(&from) else { return };
        // Only a snapshot is acknowledged without a round. If the node was added again, the
        // acknowledgement may be from before its removal. Its reply to the next heartbeat has a
        // round, and acknowledges the snapshot too.
        let is_expected = 0 < round || (peer.sending().is_some() && peer.first_round == 0);
        match result {
            Appended::Matched(_) if !is_expected => self.stats.ignored_stale += 1,
            Appended::Matched(index) if index <= last_index => {
                peer.handle_matched(&self.config, self.now, index, start);
                self.is_flush_due |= self.lead().is_some_and(|lead| lead.has_backlog);
                self.confirm_rounds();
                self.commit();
                self.promote();
                self.continue_transfer();
            }
            // The rejection is outdated: the follower still has the entries that it acknowledged,
            // and later appends get their own replies.
            Appended::Rejected { previous, hint }
                if hint.index < peer.match_index || !peer.is_current_rejection(previous) =>
            {
                self.stats.ignored_stale += 1;
            }
            Appended::Rejected { hint, .. } if hint.term <= term => {
                let start = self.log.start();
                let common = if hint.index <= start.index && hint != start {
                    // The entries that it lacks were dropped here, so it receives a snapshot.
                    start.index.previous()
                } else {
                    self.log.last_at_or_before(hint).index
                };
                if let Some(peer) = self.peer_mut(from, round) {
                    peer.probe_after(common);
                    self.is_flush_due = true;
                }
                self.confirm_rounds();
            }
            Appended::Matched(_) | Appended::Rejected { .. } => self.stats.ignored_nonsense += 1,
        }
    }

    /// Hands the new entries of this leader to storage.
    pub(super) fn persist_new_entries(&mut self) {
        let mut from = std::mem::take(&mut self.unsaved_from);
        if from == Index::ZERO {
            return;
        }
        let max_bytes = self.config.max_append_bytes;
        while from <= self.log.last_index()
            && let Some(batch) = self.log.cached(from, self.log.last_index(), max_bytes)
        {
            from = Index(from.0 + batch.entries.len() as u64);
            self.persist(batch);
        }
    }

    /// Sends each follower the entries that it lacks, within its limits.
    pub(super) fn send_appends(&mut self) {
        let term = self.hard_state.term;
        let Self { state: State::Lead(lead), log, outputs, config, fetches, .. } = self else {
            return;
        };
        let round = lead.rounds.newest();
        let mut lacks_the_start = Vec::new();
        lead.has_backlog = false;
        for (&node, peer) in &mut lead.peers {
            if peer.next_index <= log.start().index {
                lead.has_backlog = true;
                lacks_the_start.push(node);
                continue;
            }
            while peer.is_ready(config)
                && (peer.next_index <= log.last_index() || peer.is_probing())
            {
                let from = peer.next_index;
                let last = log.last_index();
                let max_bytes = peer.message_bytes(config.max_append_bytes);
                // A follower that may have restarted gets an empty append even if it lacks nothing,
                // because it does not know the commit index.
                let batch = if last < from || peer.is_repeating_probe() {
                    Some(Batch::default())
                } else {
                    log.cached(from, last, max_bytes)
                };
                let Some(batch) = batch else {
                    if !peer.is_fetching {
                        peer.is_fetching = true;
                        let fetch = outputs.fetch(log.query(from, last, max_bytes));
                        fetches.insert(fetch, Requester::Peer { node, term, snapshot: None });
                    }
                    break;
                };
                let stamp = Stamp { now: self.now, round, commit_index: self.commit_index };
                let body = append(peer, log, stamp, batch);
                outputs.send(node, Message { term, body });
            }
            if peer.next_index <= log.last_index() {
                lead.has_backlog = true;
            } else {
                peer.catch_up_bytes = None;
            }
        }
        lacks_the_start.into_iter().for_each(|node| self.fetch_snapshot_for_peer(node));
    }

    /// Sends entries that storage returned for a follower, if they are still the next ones.
    pub(super) fn handle_fetched_for_peer(&mut self, node: NodeId, answer: Answer) {
        let term = self.hard_state.term;
        let Self { state: State::Lead(lead), log, outputs, config, snapshots, .. } = self else {
            return;
        };
        let round = lead.rounds.newest();
        let Some(peer) = lead.peers.get_mut(&node) else { return };
        peer.is_fetching = false;
        match answer {
            Answer::Entries(entries)
                if log.start().index < peer.next_index && log.holds(peer.next_index, &entries) =>
            {
                if peer.is_ready(config) && !peer.is_repeating_probe() {
                    let stamp = Stamp { now: self.now, round, commit_index: self.commit_index };
                    let body = append(peer, log, stamp, Batch::new(entries));
                    outputs.send(node, Message { term, body });
                }
                self.is_flush_due = true;
            }
            // The follower has made progress since the fetch.
            Answer::Entries(entries)
                if entries.first().is_some_and(|first| first.index != peer.next_index) =>
            {
                self.is_flush_due = true;
            }
            // The storage has dropped entries that were still in the log of this run. The snapshot
            // contains them.
            Answer::Gone if peer.next_index <= snapshots.newest.last.index => {
                let gone = peer.next_index;
                self.compact_to(gone);
                self.is_flush_due = true;
            }
            Answer::Entries(_) | Answer::Snapshot { .. } | Answer::Gone | Answer::Unavailable => {
                self.stats.ignored_answers += 1;
                peer.pause();
            }
        }
    }

    /// Returns the state of the follower `from` after a reply to `round`. Returns `None` if the
    /// reply is invalid or outdated. `round` is 0 if the reply has none.
    pub(super) fn peer_mut(&mut self, from: NodeId, round: u64) -> Option<&mut Progress> {
        let now = self.now;
        let State::Lead(lead) = &mut self.state else {
            self.stats.ignored_stale += 1;
            return None;
        };
        if lead.rounds.newest() < round {
            self.stats.ignored_nonsense += 1;
            return None;
        }
        let Some(peer) = lead.peers.get_mut(&from) else {
            self.stats.ignored_strangers += 1;
            return None;
        };
        if 0 < round && round < peer.first_round {
            self.stats.ignored_stale += 1;
            return None;
        }
        peer.echoed_round = peer.echoed_round.max(round);
        peer.heard_at = now;
        Some(peer)
    }

    fn persist(&mut self, Batch { entries, bytes }: Batch) {
        let Some(last) = entries.last().map(|entry| entry.index) else { return };
        let write = self.outputs.persist(Record::Entries(entries));
        self.note_unpersisted(write, last, bytes);
    }

    /// Records that `write` is pending, and that it makes the log durable up to `last`.
    pub(super) fn note_unpersisted(&mut self, write: WriteId, last: Index, bytes: usize) {
        self.unpersisted.push_back(Unpersisted { write, last, bytes });
        self.unpersisted_bytes += bytes;
    }

    fn truncate_suffix(&mut self, from: Index) {
        assert!(self.commit_index < from, "truncated a committed entry at {from}");
        if self.log.last_index() < from {
            return;
        }
        self.log.truncate_suffix(from);
        self.received = self.received.min(from.previous());
        // A pending write does not make the replaced entries durable.
        for write in &mut self.unpersisted {
            write.last = write.last.min(from.previous());
        }
        if self.memberships.truncate(from) {
            self.handle_membership();
        }
    }
}

/// Returns the memberships in `entries`, with their indexes.
fn memberships_in(entries: &[Entry]) -> Vec<(Index, Arc<Membership>)> {
    let mut found = Vec::new();
    for entry in entries {
        if let Payload::Membership(membership) = &entry.payload {
            found.push((entry.index, Arc::clone(membership)));
        }
    }
    found
}

/// The state of a leader when it sends an append.
#[derive(Clone, Copy, Debug)]
struct Stamp {
    now: Instant,
    round: u64,
    commit_index: Index,
}

/// Makes an append with `batch`, and records in `peer` that it was sent.
fn append(peer: &mut Progress, log: &Log, stamp: Stamp, mut batch: Batch) -> Body {
    let Stamp { now, round, commit_index } = stamp;
    if peer.is_witness {
        for entry in batch.entries.iter_mut().filter(|it| matches!(it.payload, Payload::Data(_))) {
            batch.bytes -= entry.payload_bytes();
            entry.payload = Payload::Blank;
        }
    }
    let Batch { entries, bytes } = batch;
    let index = peer.next_index.previous();
    let term = log.term_at(index).expect("the entry before `next_index` is in the log");
    let last = entries.last().map_or(index, |last| last.index);
    peer.handle_sent(now, last, bytes);
    Body::Append { round, previous: LogId { term, index }, commit_index, entries }
}

/// Returns whether `entries` can follow `previous` in a log of a leader in `term`.
pub(super) fn follows(previous: LogId, entries: &[Entry], term: Term) -> bool {
    let mut last = previous;
    entries.iter().all(|entry| {
        let is_next = last.index.0.checked_add(1) == Some(entry.index.0);
        let is_good = is_next && last.term <= entry.term && entry.term <= term;
        last = entry.id();
        is_good
    }) && last.term <= term
}
