//! The primary's side of a session with one backup. A restarted backup opens a new session.
//!
//! Each pull reports where the backup's log ends. If the logs diverge, the primary requests a
//! *repair*: a truncation or a reset. Otherwise it pushes the next entries. One push with data is
//! in flight at a time, and its size adapts to the speed of the link.

use quorate_core::{Instant, NodeId};

use super::Ignored;
use super::local::Local;
use super::reader::Reader;
use crate::primary::config::PUSH_BYTES_MIN;
use crate::primary::message::{Body, Part, Payload, Push, Report};
use crate::primary::{Entries, Index, Position};

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Session {
    node: NodeId,
    pub(super) id: u64,
    /// The nonce from the backup's `Open`.
    pub(super) number: u64,
    pub(super) heard_at: Instant,
    last_pull: u64,
    /// The newest report, unless the log of the backup needs a repair.
    pub(super) report: Option<Report>,
    last_push: u64,
    in_flight: Option<InFlight>,
    /// The size limit for the next push.
    window_bytes: usize,
    /// The last commit index sent, capped at the end of the backup's log. `None` forces a push,
    /// which tells the backup that its log needs no further repair.
    sent_commit: Option<Index>,
    /// The earliest time for a push that has only the commit index.
    next_notice_at: Instant,
    pub(super) reader: Reader,
    /// The entry that is being sent in chunks. It is not read again, because a compaction by key
    /// may have rewritten it, and the backup would join chunks of two versions.
    chunked: Option<Entries>,
}

/// A push with data that is not answered yet.
#[derive(Clone, Copy, Debug, PartialEq)]
struct InFlight {
    number: u64,
    bytes: usize,
    sent_at: Instant,
}

impl Session {
    pub(super) fn new(local: &Local, node: NodeId, id: u64, number: u64) -> Self {
        Self {
            node,
            id,
            number,
            heard_at: local.now,
            last_pull: 0,
            report: None,
            last_push: 0,
            in_flight: None,
            window_bytes: FIRST_WINDOW_BYTES.min(local.config.max_push_bytes),
            sent_commit: None,
            next_notice_at: local.now,
            reader: Reader::Idle,
            chunked: None,
        }
    }

    pub(super) fn handle_pull(
        &mut self,
        local: &mut Local,
        sequence: u64,
        report: Report,
    ) -> Result<(), Ignored> {
        if sequence <= self.last_pull {
            return Err(Ignored::Stale);
        }

        self.last_pull = sequence;
        self.heard_at = local.now;

        // Connections preserve order. Once the backup has seen this push or a later heartbeat, the
        // push has either arrived or been lost.
        if let Some(push) = self.in_flight
            && report.last_push >= push.number
        {
            self.in_flight = None;
            self.resize_window(local, push);
        }

        self.report = Some(report);
        self.request_repair(local);
        Ok(())
    }

    /// Sends the next entries or the commit index, unless a push is in flight.
    pub(super) fn advance(&mut self, local: &mut Local) {
        if self.in_flight.is_some() {
            return;
        }

        // The next entry may have been compacted since the pull.
        self.request_repair(local);
        let Some(report) = self.report else { return };

        let payload = self.next_payload(local, report);
        let bytes = match &payload {
            Payload::Empty => 0,
            Payload::Entries(entries) => entries.weight(),
            Payload::Part { part, .. } => part.data.len(),
        };

        if bytes > 0 {
            self.last_push += 1;
            self.in_flight = Some(InFlight { number: self.last_push, bytes, sent_at: local.now });
        } else if self.sent_commit == Some(local.commit_index.min(report.received.index)) {
            // There are no new entries, and the backup knows the commit index.
            return;
        } else if local.now < self.next_notice_at {
            // Only the commit index is new. Delay it, since the next push may carry it anyway.
            let others = local.notice_due_at.unwrap_or(self.next_notice_at);
            local.notice_due_at = Some(others.min(self.next_notice_at));
            return;
        } else {
            self.next_notice_at = local.now + local.config.commit_notice_interval;
        }

        self.push(local, report.received, payload);
    }

    pub(super) fn send_heartbeat(&mut self, local: &mut Local) {
        if let Some(report) = self.report {
            self.last_push += 1;
            self.push(local, report.received, Payload::Empty);
        }
    }

    /// Requests a repair if the backup's log cannot be continued. Its report is then discarded, so
    /// that it does not count as a confirmation.
    fn request_repair(&mut self, local: &mut Local) {
        let Some(Report { received, .. }) = self.report else { return };
        let body = match local.log.outline.floor(received) {
            // The backup's log is a prefix of the primary's.
            Some(to) if to == received => return,
            // The backup has entries that the primary lacks.
            Some(to) => Body::Back { received, to },
            // The backup's log ends among the compacted entries.
            None => Body::First { received, boundary: local.log.outline.boundary },
        };

        self.report = None;
        self.sent_commit = None;
        local.send(self.node, body);
    }

    fn next_payload(&mut self, local: &mut Local, report: Report) -> Payload {
        let range = report.received.index.next()..local.last().index.next();
        self.chunked.take_if(|entry| entry.last_index() != range.start);
        if range.is_empty() || !report.has_room {
            self.reader = Reader::Idle;
            return Payload::Empty;
        }

        let window = self.window_bytes;
        let read = || self.reader.read(&local.log, &mut local.outputs, range, window);
        let Some(entries) = self.chunked.clone().or_else(read) else { return Payload::Empty };

        let first = &entries[0];
        let entry_bytes = first.data.len();
        if entry_bytes <= window && report.partial_bytes == 0 {
            return Payload::Entries(entries);
        }

        // The entry exceeds the window or is partly sent, so send its next chunk.
        let offset = report.partial_bytes.min(entry_bytes);
        let data = first.data.slice(offset..entry_bytes.min(offset + window));
        let part = Box::new(Part { generation: first.generation, entry_bytes, offset, data });
        self.chunked = Some(entries.up_to(0));
        Payload::Part { part, horizon: entries.horizon }
    }

    fn push(&mut self, local: &mut Local, previous: Position, payload: Payload) {
        let commit_index = local.commit_index;
        self.sent_commit = Some(commit_index.min(previous.index));
        let number = self.last_push;
        let push = Push { session: self.id, number, previous, commit_index, payload };
        local.send(self.node, Body::Push(push));
    }

    /// Sizes the window so that a push takes about a quarter of `primary_timeout`. Heartbeats queue
    /// behind a push, so a large push on a slow link would cause a failover.
    fn resize_window(&mut self, local: &Local, push: InFlight) {
        let target = local.config.primary_timeout / 4;
        let trip = local.now.saturating_duration_since(push.sent_at);

        // Scale the size of this push to the target time, by a factor of at most `GROWTH`.
        let bytes = if trip <= target / u32::from(GROWTH) {
            push.bytes * usize::from(GROWTH)
        } else {
            let fitting = push.bytes as u128 * target.as_nanos() / trip.as_nanos();
            usize::try_from(fitting).unwrap_or(usize::MAX)
        };

        // A push that arrived in time never shrinks the window, however small it was.
        let bytes = if trip <= target { bytes.max(self.window_bytes) } else { bytes };
        self.window_bytes = bytes.clamp(PUSH_BYTES_MIN, local.config.max_push_bytes);
    }
}

/// A link of 64 kbit/s carries this in 2 s.
const FIRST_WINDOW_BYTES: usize = 16 << 10;

/// The factor by which the window may exceed the largest push that has arrived in time.
const GROWTH: u8 = 4;
