//! The replication from a leader to one follower.
//!
//! See "Replication" in `manual.md`.

mod sending;
mod window;

use std::collections::VecDeque;

use quorate_core::Instant;

pub(super) use self::sending::Sending;
use self::sending::{Piece, Reply};
use self::window::{Sent, Window};
use super::Config;
use crate::{Index, LogId};

/// The state of the replication to one follower.
///
/// # Invariants
///
/// - `match_index < next_index`.
/// - In `Snapshot`, the leader has dropped the entry `next_index`.
/// - `inflight` is sorted, and empty except in `Replicate`.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Progress {
    /// The last entry that the follower has acknowledged as durable.
    pub(super) match_index: Index,
    /// The next entry to send.
    pub(super) next_index: Index,
    /// If the follower has reported lost entries: it votes again once it has this one.
    pub(super) rebuild_to: Index,
    /// Replies to older rounds are ignored. The node sent them before it was removed and added
    /// again, and may have lost the entries that they acknowledge.
    pub(super) first_round: u64,
    /// The newest round that the follower has answered.
    pub(super) echoed_round: u64,
    /// The time of the last reply.
    pub(super) heard_at: Instant,
    /// Whether the follower was reported as unreachable.
    pub(super) is_lost: bool,
    /// The number of transfers of leadership to this follower that timed out.
    pub(super) missed_transfers: u32,
    /// Whether the follower is a witness, which receives no payloads.
    pub(super) is_witness: bool,
    /// If the node is no longer a member: when this leader stops sending to it. Until then, it can
    /// learn of its removal.
    pub(super) leaves_at: Option<Instant>,
    /// Whether a fetch from storage for this follower is pending.
    pub(super) is_fetching: bool,
    /// The acknowledged bytes of a snapshot, from the first acknowledgement until the follower was
    /// also sent all later entries.
    pub(super) catch_up_bytes: Option<u64>,
    mode: Mode,
    window: Window,
    /// The unanswered heartbeats. There are several if a round trip takes longer than the heartbeat
    /// interval.
    beats: VecDeque<SentBeat>,
    /// The unacknowledged appends.
    inflight: VecDeque<SentAppend>,
    inflight_bytes: usize,
}

/// A heartbeat, with the state of the replication when it was sent.
#[derive(Clone, Copy, Debug, PartialEq)]
struct SentBeat {
    round: u64,
    sent_at: Instant,
    next_index: Index,
    inflight_bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct SentAppend {
    last: Index,
    sent: Sent,
}

#[derive(Clone, Debug, PartialEq)]
enum Mode {
    /// The last common entry of both logs is unknown. If `is_waiting`, an append was sent since the
    /// last heartbeat. If `is_repeat`, an earlier append may still be in transit with the entries.
    Probe { is_waiting: bool, is_repeat: bool },
    /// The last common entry is known. Appends are sent without waiting for replies.
    Replicate,
    /// Entries that the follower lacks were dropped, so it receives a snapshot. Boxed because it is
    /// large and rare.
    Snapshot(Box<Sending>),
}

impl Progress {
    /// Makes the state for a follower whose log is unknown. The first append begins at
    /// `next_index`.
    pub(super) fn new(next_index: Index, now: Instant, is_witness: bool) -> Box<Self> {
        Box::new(Self {
            match_index: Index::ZERO,
            next_index,
            rebuild_to: Index::ZERO,
            first_round: 0,
            echoed_round: 0,
            heard_at: now,
            is_lost: false,
            missed_transfers: 0,
            is_witness,
            leaves_at: None,
            is_fetching: false,
            catch_up_bytes: None,
            mode: Mode::Probe { is_waiting: false, is_repeat: false },
            window: Window::new(),
            beats: VecDeque::new(),
            inflight: VecDeque::new(),
            inflight_bytes: 0,
        })
    }

    /// Returns whether an append may be sent now.
    pub(super) fn is_ready(&self, config: &Config) -> bool {
        match self.mode {
            Mode::Probe { is_waiting, .. } => !is_waiting,
            Mode::Replicate => {
                self.inflight.len() < config.max_inflight_appends
                    && self.inflight_bytes < config.max_inflight_bytes.min(self.window.bytes())
            }
            Mode::Snapshot(_) => false,
        }
    }

    /// Returns whether the last common entry of both logs is unknown.
    pub(super) const fn is_probing(&self) -> bool {
        matches!(self.mode, Mode::Probe { .. })
    }

    /// Returns whether the next append repeats a probe, and therefore has no entries. If the first
    /// probe was lost, the reply to this one lets the entries follow.
    pub(super) const fn is_repeating_probe(&self) -> bool {
        matches!(self.mode, Mode::Probe { is_repeat: true, .. })
    }

    /// Returns the greatest size of the next append or chunk, which is at most `limit`.
    pub(super) fn message_bytes(&self, limit: usize) -> usize {
        self.window.message_bytes().min(limit)
    }

    /// Returns the snapshot that is being sent, if any.
    pub(super) fn sending(&self) -> Option<&Sending> {
        match &self.mode {
            Mode::Snapshot(sending) => Some(sending),
            Mode::Probe { .. } | Mode::Replicate => None,
        }
    }

    pub(super) fn sending_mut(&mut self) -> Option<&mut Sending> {
        match &mut self.mode {
            Mode::Snapshot(sending) => Some(sending),
            Mode::Probe { .. } | Mode::Replicate => None,
        }
    }

    /// Returns the number of unacknowledged appends, or chunks of a snapshot.
    pub(super) fn inflight(&self) -> usize {
        self.sending().map_or(self.inflight.len(), Sending::inflight_pieces)
    }

    /// Records that an append was sent whose last entry is `last`, with `bytes` bytes of entries.
    pub(super) fn handle_sent(&mut self, now: Instant, last: Index, bytes: usize) {
        match &mut self.mode {
            Mode::Probe { .. } => self.mode = Mode::Probe { is_waiting: true, is_repeat: true },
            Mode::Replicate => {
                self.next_index = last.next();
                self.inflight.push_back(SentAppend { last, sent: Sent { bytes, at: now } });
                self.inflight_bytes += bytes;
            }
            Mode::Snapshot(_) => {}
        }
    }

    /// Records that the logs are equal up to `index`, and durable in the follower. `start` is the
    /// last entry that the leader has dropped.
    pub(super) fn handle_matched(
        &mut self,
        config: &Config,
        now: Instant,
        index: Index,
        start: Index,
    ) {
        self.match_index = self.match_index.max(index);
        self.next_index = self.next_index.max(index.next());
        // Late appends may arrive while a snapshot is sent. Then the follower may need it no
        // longer.
        if self.sending().is_some() && self.match_index < start {
            return;
        }
        if self.sending().is_some() {
            self.catch_up_bytes.get_or_insert(0);
        }
        self.mode = Mode::Replicate;
        while let Some(&SentAppend { last, sent }) = self.inflight.front()
            && last <= index
        {
            self.window.handle_ack(config, now, sent, self.inflight_bytes);
            self.inflight.pop_front();
            self.inflight_bytes -= sent.bytes;
        }
    }

    /// Continues after `index`, with one append at a time, because later entries may not have
    /// arrived.
    pub(super) fn probe_after(&mut self, index: Index) {
        if self.inflight_bytes >= self.window.message_bytes() {
            self.window.handle_loss();
        }
        self.mode = Mode::Probe { is_waiting: false, is_repeat: false };
        self.next_index = index.max(self.match_index).next();
        self.inflight.clear();
        self.inflight_bytes = 0;
    }

    /// Records that the follower has lost `from` and all later entries.
    pub(super) fn handle_lost(&mut self, from: Index) {
        // The follower repeats its report with each heartbeat until the answer arrives. Everything
        // that was sent since the first report is still in transit.
        if from > self.match_index {
            return;
        }
        self.match_index = from.previous();
        if self.sending().is_some() {
            self.next_index = self.match_index.next();
        } else {
            self.probe_after(self.match_index);
        }
    }

    pub(super) fn shrink(&mut self) {
        self.beats.shrink_to_fit();
        self.inflight.shrink_to_fit();
    }

    /// Sends nothing until the next heartbeat.
    pub(super) fn pause(&mut self) {
        self.probe_after(self.next_index.previous());
        self.mode = Mode::Probe { is_waiting: true, is_repeat: false };
    }

    /// Records that the heartbeat of `round` was sent. An unanswered probe may then be repeated.
    pub(super) fn handle_heartbeat(&mut self, now: Instant, round: u64) {
        if self.beats.len() == BEATS_MAX {
            self.beats.pop_front();
        }
        let next_index = self.next_index;
        let inflight_bytes = self.sending().map_or(self.inflight_bytes, Sending::inflight_bytes);
        self.beats.push_back(SentBeat { round, sent_at: now, next_index, inflight_bytes });
        if let Mode::Probe { is_waiting, .. } = &mut self.mode {
            *is_waiting = false;
        }
    }

    /// Handles a reply to `round`, whose sender has the entries up to `received`. Returns whether
    /// the round was an unanswered heartbeat.
    pub(super) fn handle_heartbeat_reply(
        &mut self,
        config: &Config,
        now: Instant,
        round: u64,
        received: Index,
    ) -> bool {
        let mut answered = None;
        while let Some(&beat) = self.beats.front()
            && beat.round <= round
        {
            answered = Some(beat).filter(|beat| beat.round == round);
            self.beats.pop_front();
        }
        let Some(beat) = answered else { return false };
        let round_trip = now.saturating_duration_since(beat.sent_at);
        self.window.handle_heartbeat_reply(config, round_trip, beat.inflight_bytes);
        if self.shows_loss(beat, received) {
            self.probe_after(received);
        } else if let Mode::Snapshot(sending) = &self.mode {
            self.window.handle_arrived(config, now, sending.sent_before(round));
        } else {
            let arrived = self.inflight.iter().rev().filter(|it| it.last < beat.next_index);
            self.window.handle_arrived(config, now, arrived.map(|append| append.sent));
        }
        true
    }

    /// Returns whether the rejection of an append after `previous` is not outdated.
    pub(super) fn is_current_rejection(&self, previous: Index) -> bool {
        match self.mode {
            Mode::Probe { .. } => previous == self.next_index.previous(),
            Mode::Replicate => self.match_index < previous,
            Mode::Snapshot(_) => false,
        }
    }

    /// Begins to send the snapshot whose last entry is `last`.
    pub(super) fn send_snapshot(&mut self, last: LogId) {
        self.probe_after(self.match_index);
        self.mode = Mode::Snapshot(Box::new(Sending::new(last)));
    }

    /// Records that the next chunk of the snapshot was sent, while `round` was the newest round.
    pub(super) fn handle_piece(&mut self, now: Instant, round: u64, bytes: usize, is_last: bool) {
        if let Some(sending) = self.sending_mut() {
            let end = sending.next_offset.saturating_add(bytes as u64);
            sending.handle_sent(Piece { end, is_last, round, sent: Sent { bytes, at: now } });
        }
    }

    /// Handles the report that the follower has the snapshot that is being sent up to `offset`.
    pub(super) fn handle_piece_reply(&mut self, config: &Config, now: Instant, offset: u64) {
        let Mode::Snapshot(sending) = &mut self.mode else { return };
        let inflight_bytes = sending.inflight_bytes();
        match sending.handle_reply(offset) {
            Reply::Acknowledged(sent) => {
                self.window.handle_ack(config, now, sent, inflight_bytes);
                self.catch_up_bytes = Some(sending.acked_offset());
            }
            Reply::Lost => self.window.handle_loss(),
            Reply::Other => {}
        }
        self.heard_at = now;
    }

    /// Returns whether the follower had received less than was sent before `heartbeat`, so that an
    /// append was lost.
    fn shows_loss(&self, beat: SentBeat, received: Index) -> bool {
        // A follower forgets `received` when a stalled link makes it campaign. An idle follower may
        // have restarted instead, and then needs an append.
        let is_idle = self.inflight.is_empty();
        let received = if is_idle { received } else { received.max(self.match_index) };
        // Entries that were sent again since the round began may still arrive.
        let sent_end = beat.next_index.min(self.next_index);
        self.mode == Mode::Replicate && received.next() < sent_end
    }
}

/// The number of unanswered heartbeats that are remembered. A follower whose replies take longer is
/// as good as unreachable.
const BEATS_MAX: usize = 64;
