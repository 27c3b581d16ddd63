//! The packets in flight to one peer: round trips, losses and the congestion window.
//!
//! The timeout follows RFC 6298. The window shrinks at a loss, and also when round trips grow,
//! because a transport may queue without limit, and heartbeats wait in that queue.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_core::Instant;

use super::packet::{HEADER_BYTES, PAYLOAD_BYTES_MAX, Packet};

#[derive(Debug)]
pub(super) struct Congestion {
    flight: BTreeMap<u64, Sent>,
    flight_bytes: usize,
    next_number: u64,
    window_bytes: usize,
    /// Below this size, the window doubles in each round trip.
    threshold_bytes: usize,
    /// Earlier packets were sent before the window last shrank, and do not change it again.
    recovery_number: u64,
    round_trip: Option<Duration>,
    deviation: Duration,
    shortest_trip: Duration,
    acked_at: Instant,
    timeouts: u32,
    /// The bytes that were acknowledged late, in a row.
    delayed_bytes: usize,
}

#[derive(Debug)]
pub(super) struct Sent {
    pub(super) connection: u64,
    pub(super) sequence: u64,
    at: Instant,
    bytes: usize,
}

impl Congestion {
    /// Gives `packet` its number and its time.
    pub(super) fn send(&mut self, now: Instant, packet: &mut Packet) {
        packet.number = self.next_number;
        packet.sent_at = now;
        self.next_number += 1;

        let bytes = HEADER_BYTES + packet.payload.len();
        let sent = Sent { connection: packet.from, sequence: packet.sequence, at: now, bytes };
        self.flight.insert(packet.number, sent);
        self.flight_bytes += bytes;
    }

    /// Returns the packets that count as lost, because a clearly later one has arrived.
    pub(super) fn handle_ack(&mut self, now: Instant, ack: &Packet) -> Vec<Sent> {
        let sample = now.saturating_duration_since(ack.sent_at).min(ROUND_TRIP_MAX);
        let mean = self.round_trip.unwrap_or(sample);
        self.deviation = (self.deviation * 3 + mean.abs_diff(sample)) / 4;
        self.round_trip = Some((mean * 7 + sample) / 8);
        self.shortest_trip = self.shortest_trip.min(sample);
        self.acked_at = now;
        self.timeouts = 0;

        let Some(acked) = self.flight.remove(&ack.number) else { return Vec::new() };
        if ack.number >= self.recovery_number {
            self.adapt(sample, acked.bytes);
        }
        self.flight_bytes -= acked.bytes;

        let mut lost = Vec::new();
        while let Some(first) = self.flight.first_entry()
            && first.get().at + mean / 4 + self.deviation < acked.at
        {
            let (number, sent) = first.remove_entry();
            if number >= self.recovery_number {
                self.shrink();
            }
            self.flight_bytes -= sent.bytes;
            lost.push(sent);
        }
        lost
    }

    /// Returns all packets in flight as lost, if the deadline has passed.
    pub(super) fn handle_time(&mut self, now: Instant) -> Vec<Sent> {
        if self.deadline().is_none_or(|at| now < at) {
            return Vec::new();
        }
        // A timeout of the smallest window, as in an opening, says nothing about the bandwidth.
        if self.window_bytes > WINDOW_BYTES_MIN {
            self.shrink();
        }
        self.window_bytes = WINDOW_BYTES_MIN;
        self.timeouts = self.timeouts.saturating_add(1);
        self.flight_bytes = 0;
        std::mem::take(&mut self.flight).into_values().collect()
    }

    /// Frees the part of the window that an ended connection has used.
    pub(super) fn forget(&mut self, connection: u64) {
        self.flight.retain(|_, sent| sent.connection != connection);
        self.flight_bytes = self.flight.values().map(|sent| sent.bytes).sum();
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let oldest = self.flight.values().next()?;
        let timeout = self.round_trip.unwrap_or(FIRST_GUESS) + (self.deviation * 4).max(MARGIN);
        let doubled = timeout.saturating_mul(2_u32.saturating_pow(self.timeouts));
        Some(oldest.at.max(self.acked_at) + doubled.min(BACKOFF_MAX).max(timeout))
    }

    pub(super) const fn is_full(&self) -> bool {
        self.flight_bytes >= self.window_bytes
    }

    /// Returns the size of the next segment. Slow links get short turns.
    pub(super) fn segment_bytes(&self) -> usize {
        (self.window_bytes / 16).clamp(WINDOW_BYTES_MIN / 4, PAYLOAD_BYTES_MAX)
    }

    fn adapt(&mut self, sample: Duration, acked_bytes: usize) {
        let is_delayed = sample > self.shortest_trip + QUEUE_DELAY_MAX;
        self.delayed_bytes = if is_delayed { self.delayed_bytes + acked_bytes } else { 0 };

        // The end of a burst is late even on an idle link, so only a lasting queue counts.
        if self.delayed_bytes > self.window_bytes / 2 {
            if self.window_bytes == WINDOW_BYTES_MIN {
                // The smallest window causes no queue, so the path has become longer.
                self.shortest_trip += QUEUE_DELAY_MAX / 4;
            }
            self.shrink();
        } else if !is_delayed && self.flight_bytes * 2 >= self.window_bytes {
            // Samples are a round trip old, so the doubling ends at the first sign of a queue.
            let is_starting = self.window_bytes < self.threshold_bytes
                && sample < self.shortest_trip + QUEUE_DELAY_MAX / 2;
            let step = if is_starting { acked_bytes } else { acked_bytes / 8 };
            self.window_bytes = (self.window_bytes + step).min(WINDOW_BYTES_MAX);
        }
    }

    fn shrink(&mut self) {
        self.window_bytes = (self.window_bytes * 4 / 5).max(WINDOW_BYTES_MIN);
        self.threshold_bytes = self.window_bytes;
        self.recovery_number = self.next_number;
        self.delayed_bytes = 0;
    }
}

impl Default for Congestion {
    fn default() -> Self {
        Self {
            flight: BTreeMap::new(),
            flight_bytes: 0,
            next_number: 0,
            window_bytes: WINDOW_BYTES_MIN,
            threshold_bytes: WINDOW_BYTES_MAX,
            recovery_number: 0,
            round_trip: None,
            deviation: Duration::ZERO,
            shortest_trip: ROUND_TRIP_MAX,
            acked_at: Instant::default(),
            timeouts: 0,
            delayed_bytes: 0,
        }
    }
}

const WINDOW_BYTES_MIN: usize = 4 << 10;
const WINDOW_BYTES_MAX: usize = 4 << 20;

/// Well below the timeouts of elections.
const QUEUE_DELAY_MAX: Duration = Duration::from_millis(40);

/// The round trip before the first measurement.
const FIRST_GUESS: Duration = Duration::from_millis(150);

/// A pause of a process must not delay retransmissions for long.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(10);

/// The time that a busy peer may take to answer.
const MARGIN: Duration = Duration::from_millis(30);

/// A mended link is in use again after this time.
const BACKOFF_MAX: Duration = Duration::from_secs(1);
