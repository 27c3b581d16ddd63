//! Delay-based congestion control for a session. It limits the bytes in flight, so that background
//! repairs on a slow link do not make requests time out.

use std::time::Duration;

use quorate_core::Instant;

/// The congestion window. It doubles in each round trip in which it is fully used, and halves when
/// segments are queued for too long.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Window {
    /// The limit on bytes in flight for repairs (hints and anti-entropy).
    pub(super) bytes: usize,
    /// The estimated round-trip time of the idle link.
    round_trip: Duration,
    max_queueing: Duration,
    halved_at: Instant,
}

/// A segment at the time when it was first sent.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Departure {
    pub(super) at: Instant,
    pub(super) bytes: usize,
    /// All bytes in flight at that time, including this segment.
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
            // The queue is short. Grow, but only if the window was actually in use.
            if departure.unread_bytes >= self.bytes / 2 {
                self.bytes = (self.bytes + departure.bytes).min(BYTES_MAX);
            }
        } else if departure.at >= self.halved_at {
            // The queue is too long. Segments sent before the last halving do not count again.
            self.bytes = (self.bytes / 2).max(BYTES_MIN);
            self.halved_at = now;
        }
    }

    /// Returns the limit on bytes in flight for requests. It is higher than that for repairs, which
    /// can use it up only with a single large item.
    pub(super) const fn max_in_flight_bytes(&self) -> usize {
        4 * self.bytes
    }
}

/// A fifth of a second at 20 kB/s.
pub(super) const BYTES_MIN: usize = 4 << 10;

const BYTES_MAX: usize = 1 << 20;
