//! The sending half of a session. It packs bodies (protocol requests and responses) into segments,
//! and keeps each segment for retransmission until the peer has read it.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use quorate_core::{Bytes, BytesMut, Instant, Wire as _};

use super::Invalid;
use super::window::{Departure, Window};
use crate::leaderless::body::Body;
use crate::leaderless::message::{Kind, SEGMENT_BYTES, SEGMENTS_MAX, Segment};

#[derive(Clone, Debug, Eq, PartialEq)]
pub(in crate::leaderless) struct Sender {
    queue: VecDeque<Body>,
    queued_bytes: usize,
    /// The unsent remainder of a body that spans several segments. It is sent before `queue`.
    rest: Bytes,
    /// The unacknowledged segments, starting at the sequence number `first`.
    unread: VecDeque<Sent>,
    unread_bytes: usize,
    first: u64,
    /// The sequence numbers that are due for retransmission.
    lost: BTreeSet<u64>,
    last_probe: u64,
    window: Window,
    /// The number of retransmissions not yet added to the store's statistics.
    pub(in crate::leaderless) resent: u64,
}

#[derive(Clone, Debug, Eq, PartialEq)]
struct Sent {
    segment: Segment,
    departure: Departure,
    /// The last probe before this segment was last sent. Only a later probe can show that it was
    /// lost.
    after_probe: u64,
}

impl Sender {
    pub(super) fn new(request_timeout: Duration) -> Self {
        Self {
            queue: VecDeque::new(),
            queued_bytes: 0,
            rest: Bytes::new(),
            unread: VecDeque::new(),
            unread_bytes: 0,
            first: 0,
            lost: BTreeSet::new(),
            last_probe: 0,
            window: Window::new(request_timeout),
            resent: 0,
        }
    }

    pub(in crate::leaderless) fn push(&mut self, body: Body) {
        self.queued_bytes += body.size();
        self.queue.push_back(body);
    }

    /// Drops the segments before `read`, and returns whether there were any.
    pub(super) fn acknowledge(&mut self, now: Instant, read: u64) -> Result<bool, Invalid> {
        if read > self.end() {
            return Err(Invalid);
        }

        let has_progress = read > self.first;
        while self.first < read
            && let Some(sent) = self.unread.pop_front()
        {
            self.first += 1;
            self.unread_bytes -= sent.departure.bytes;
            self.window.acknowledge(now, sent.departure);
        }
        Ok(has_progress)
    }

    pub(super) fn probe(&mut self) -> Kind {
        self.last_probe += 1;
        Kind::Probe { number: self.last_probe, sent: self.end() }
    }

    /// Handles the report for a probe, and returns whether any segment must be retransmitted.
    pub(super) fn note_losses(&mut self, probe: u64, missing: &[u64]) -> bool {
        for sequence in missing {
            if self.sent(*sequence).is_some_and(|sent| sent.after_probe < probe) {
                self.lost.insert(*sequence);
            }
        }
        !self.lost.is_empty()
    }

    /// Returns a lost segment, or else a new one if the window has room.
    pub(super) fn poll_segment(&mut self, now: Instant) -> Option<Kind> {
        let after_probe = self.last_probe;
        while let Some(sequence) = self.lost.pop_first() {
            let Some(sent) = self.sent(sequence) else { continue };
            sent.after_probe = after_probe;
            let segment = sent.segment.clone();
            self.resent += 1;
            return Some(Kind::Segment { sequence, segment });
        }

        if self.unread.len() == SEGMENTS_MAX
            || self.unread_bytes >= self.window.max_in_flight_bytes()
        {
            return None;
        }

        let segment = self.pack()?;
        let sequence = self.end();
        let bytes = segment.size();
        self.unread_bytes += bytes;
        let departure = Departure { at: now, bytes, unread_bytes: self.unread_bytes };
        self.unread.push_back(Sent { segment: segment.clone(), departure, after_probe });
        Some(Kind::Segment { sequence, segment })
    }

    pub(super) fn has_unread(&self) -> bool {
        !self.unread.is_empty()
    }

    pub(in crate::leaderless) fn queued(&self) -> usize {
        self.queue.len()
    }

    pub(in crate::leaderless) const fn room_for_requests(&self) -> usize {
        self.window.max_in_flight_bytes().saturating_sub(self.backlog_bytes())
    }

    pub(in crate::leaderless) const fn window_bytes(&self) -> usize {
        self.window.bytes
    }

    /// Returns the bytes that are queued or unacknowledged.
    pub(in crate::leaderless) const fn backlog_bytes(&self) -> usize {
        self.queued_bytes + self.rest.len() + self.unread_bytes
    }

    /// Builds the next segment from as many whole bodies as fit, or from one chunk of a large body.
    fn pack(&mut self) -> Option<Segment> {
        if self.rest.is_empty() {
            let mut bodies = Vec::new();
            let mut room = SEGMENT_BYTES;
            while let Some(size) = self.queue.front().map(Body::size)
                && size <= room
            {
                room -= size;
                self.queued_bytes -= size;
                bodies.extend(self.queue.pop_front());
            }
            if !bodies.is_empty() {
                return Some(Segment::Bodies(bodies));
            }

            // The next body, if there is one, is too large for a segment.
            let large = self.queue.pop_front()?;
            self.queued_bytes -= large.size();
            let mut encoded = BytesMut::with_capacity(large.size());
            large.encode(&mut encoded);
            self.rest = encoded.freeze();
        }

        let bytes = self.rest.split_to(self.rest.len().min(SEGMENT_BYTES));
        Some(Segment::Part { is_last: self.rest.is_empty(), bytes })
    }

    fn sent(&mut self, sequence: u64) -> Option<&mut Sent> {
        let offset = usize::try_from(sequence.checked_sub(self.first)?).ok()?;
        self.unread.get_mut(offset)
    }

    /// Returns the sequence number of the next new segment.
    fn end(&self) -> u64 {
        self.first + self.unread.len() as u64
    }
}
