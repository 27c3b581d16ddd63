//! Estimates how many bytes a link carries without a long queue.

use std::time::Duration;

use quorate_core::Instant;

/// Doubles in each round trip in which it is used, and halves when segments wait too long.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Window {
    /// The limit for repairs.
    pub(super) bytes: usize,
    /// The round trip without a queue.
    round_trip: Duration,
    max_queueing: Duration,
    halved_at: Instant,
}

/// A segment at the time when it was first sent.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Departure {
    pub(super) at: Instant,
    pub(super) bytes: usize,
    /// All bytes under way, including these.
    pub(super) unread_bytes: usize,
}

impl Window {
    pub(super) fn new(request_timeout: Duration) -> Self {
        Self {
            bytes: 2 * BYTES_MIN,
            round_trip: Duration::MAX,
            max_queueing: request_timeout / 16,
            halved_at: Instant::default(),
        }
    }

    pub(super) fn acknowledge(&mut self, now: Instant, departure: Departure) {
        let delay = now.saturating_duration_since(departure.at);
        let had_no_queue = departure.unread_bytes < BYTES_MIN / 4;
        if had_no_queue || delay < self.round_trip {
            self.round_trip = delay;
        }
        if delay - self.round_trip <= self.max_queueing {
            if departure.unread_bytes >= self.bytes / 2 {
                self.bytes = (self.bytes + departure.bytes).min(BYTES_MAX);
            }
        } else if departure.at >= self.halved_at {
            self.bytes = (self.bytes / 2).max(BYTES_MIN);
            self.halved_at = now;
        }
    }

    /// Returns the limit for requests. Repairs reach it only with a single large item.
    pub(super) const fn request_bytes(&self) -> usize {
        4 * self.bytes
    }
}

/// A fifth of a second at 20 kB/s.
pub(super) const BYTES_MIN: usize = 4 << 10;

const BYTES_MAX: usize = 1 << 20;
