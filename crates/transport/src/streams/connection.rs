//! One end of a stream: the order of segments, and flow control.
//!
//! Openings and window updates are segments too, so one kind of retransmission serves all.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, ErrorKind, Read as _};
use std::task::Poll;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_core::Instant;

use super::packet::{Kind, Packet};

#[derive(Debug, Default)]
pub(super) struct Connection {
    /// The id at the peer, or 0 before its first answer.
    pub(super) remote: u64,
    /// Whether the peer has repeated the id of this end, which no old frame can do.
    pub(super) is_established: bool,
    /// Whether a stream or the backlog refers to this connection.
    pub(super) is_held: bool,
    pub(super) is_closing: bool,
    pub(super) error: Option<ErrorKind>,
    /// Set while this end waits for the peer.
    pub(super) gives_up_at: Option<Instant>,

    unsent: BytesMut,
    unacked: BTreeMap<u64, Packet>,
    lost: BTreeSet<u64>,
    next_sequence: u64,
    sent_bytes: u64,
    peer_read_bytes: u64,
    has_sent_end: bool,

    /// The segments after a gap.
    early: BTreeMap<u64, Packet>,
    unread: VecDeque<u8>,
    pub(super) first_missing: u64,
    received_bytes: u64,
    read_bytes: u64,
    announced_bytes: u64,
    has_received_end: bool,
}

impl Connection {
    /// Takes bytes only if it reports them as written.
    pub(super) fn write(&mut self, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.error.is_some() || self.is_closing {
            return Poll::Ready(Err(self.error.unwrap_or(ErrorKind::BrokenPipe).into()));
        }
        let count = bytes.len().min(UNSENT_BYTES_MAX - self.unsent.len());
        self.unsent.extend_from_slice(&bytes[..count]);
        if count == 0 && !bytes.is_empty() { Poll::Pending } else { Poll::Ready(Ok(count)) }
    }

    pub(super) fn read(&mut self, into: &mut [u8]) -> Poll<io::Result<usize>> {
        if self.unread.is_empty() && !self.has_received_end && !into.is_empty() {
            return self.error.map_or(Poll::Pending, |kind| Poll::Ready(Err(kind.into())));
        }
        let count = self.unread.read(into)?;
        self.read_bytes += count as u64;
        Poll::Ready(Ok(count))
    }

    /// Notes that the stream was dropped. Its written bytes are still sent.
    pub(super) fn release(&mut self) {
        self.is_held = false;
        self.is_closing = true;
        self.discard_unread();
    }

    /// Returns `false` if the segment is outside the window.
    pub(super) fn handle_segment(&mut self, packet: &Packet) -> bool {
        if packet.sequence < self.first_missing || self.early.contains_key(&packet.sequence) {
            return true;
        }
        let received_bytes = self.received_bytes + packet.payload.len() as u64;
        if packet.sequence - self.first_missing >= WINDOW_SEGMENTS
            || received_bytes > self.read_bytes + WINDOW_BYTES
            || packet.progress > self.sent_bytes
        {
            return false;
        }

        self.received_bytes = received_bytes;
        self.peer_read_bytes = self.peer_read_bytes.max(packet.progress);
        self.early.insert(packet.sequence, packet.clone());
        while let Some(next) = self.early.remove(&self.first_missing) {
            self.first_missing += 1;
            self.unread.extend(&next.payload[..]);
            self.has_received_end |= next.kind == Kind::End;
        }
        if !self.is_held {
            self.discard_unread();
        }
        true
    }

    pub(super) fn handle_ack(&mut self, ack: &Packet) {
        self.unacked.remove(&ack.sequence);
        self.unacked = self.unacked.split_off(&ack.progress);
        self.gives_up_at = None;
    }

    pub(super) fn handle_loss(&mut self, sequence: u64) {
        self.lost.insert(sequence);
    }

    /// Returns whether the connection has timed out just now.
    pub(super) fn handle_time(&mut self, now: Instant) -> bool {
        if self.error.is_some() || self.is_held && self.unacked.is_empty() {
            self.gives_up_at = None;
            return false;
        }
        let at = *self.gives_up_at.get_or_insert(now + PATIENCE);
        self.error = (at <= now).then_some(ErrorKind::TimedOut);
        self.error.is_some()
    }

    /// Returns a lost segment, or a new one of at most `max_bytes`.
    pub(super) fn next_segment(&mut self, max_bytes: usize) -> Option<Packet> {
        if self.error.is_some() {
            return None;
        }
        while let Some(sequence) = self.lost.pop_first() {
            if let Some(packet) = self.unacked.get(&sequence) {
                return Some(packet.clone());
            }
        }

        let sequence = self.next_sequence;
        if self.unacked.keys().next().is_some_and(|first| sequence - first >= WINDOW_SEGMENTS) {
            return None;
        }
        let (kind, payload) = self.next_content(max_bytes)?;
        self.next_sequence += 1;
        self.sent_bytes += payload.len() as u64;
        self.announced_bytes = self.read_bytes;

        let packet =
            Packet { kind, sequence, progress: self.read_bytes, payload, ..Packet::default() };
        self.unacked.insert(sequence, packet.clone());
        Some(packet)
    }

    /// Returns whether this end sends so little that it need not wait for the congestion window.
    pub(super) fn is_sparse(&self) -> bool {
        self.lost.is_empty()
            && self.unacked.len() < SPARSE_SEGMENTS
            && self.unsent.len() <= SPARSE_BYTES
    }

    /// Returns whether the connection can be forgotten.
    pub(super) fn is_finished(&self) -> bool {
        // A writer at a closed window sends nothing, and so would never get its reset.
        let is_delivered = self.has_sent_end && self.unacked.is_empty() && !self.owes_update();
        !self.is_held && (is_delivered || self.error.is_some() || self.remote == 0)
    }

    const fn owes_update(&self) -> bool {
        self.read_bytes - self.announced_bytes >= WINDOW_BYTES / 4
    }

    fn next_content(&mut self, max_bytes: usize) -> Option<(Kind, Bytes)> {
        if self.next_sequence == 0 {
            return Some((Kind::Data, Bytes::new()));
        }
        if self.is_closing && self.unsent.is_empty() && !self.has_sent_end {
            self.has_sent_end = true;
            return Some((Kind::End, Bytes::new()));
        }

        let room = self.peer_read_bytes + WINDOW_BYTES - self.sent_bytes;
        let count = self.unsent.len().min(max_bytes).min(room.try_into().unwrap_or(usize::MAX));
        (count > 0 || self.owes_update())
            .then(|| (Kind::Data, self.unsent.split_to(count).freeze()))
    }

    /// Keeps the window open, or two dropped ends could wait for each other.
    fn discard_unread(&mut self) {
        self.read_bytes += std::mem::take(&mut self.unread).len() as u64;
    }
}

/// The most that is sent and not yet read. Both windows are part of the format.
const WINDOW_BYTES: u64 = 1 << 20;
const WINDOW_SEGMENTS: u64 = 1024;

/// Small, because urgent messages of the same stream wait after these bytes.
const UNSENT_BYTES_MAX: usize = 64 << 10;

/// Enough for the heartbeats of one round trip.
const SPARSE_SEGMENTS: usize = 4;
const SPARSE_BYTES: usize = 256;

/// The time without an acknowledgment after which a connection fails.
const PATIENCE: Duration = Duration::from_secs(120);
