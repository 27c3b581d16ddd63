//! A queue of requests, with a congestion window that limits their bytes in flight.
//!
//! The replies of a follower share a connection with its requests. If too many requests were in
//! flight, the replies would be late, and the leader would take the follower for failed. The window
//! therefore shrinks when the delay of the requests grows.

use std::collections::VecDeque;
use std::time::Duration;

use crate::engine::protocol::requests::Request;

/// The short requests of a node, or the long ones.
#[derive(Clone, Debug)]
pub(super) struct Lane {
    /// The requests to send next. Those that are no longer queued are dropped at the front.
    pub(super) queue: VecDeque<Request>,
    /// The size of the requests that are being vetted, or were sent and are not committed.
    pub(super) in_flight_bytes: usize,
    /// The limit of `in_flight_bytes` while this node follows.
    window_bytes: usize,
    /// The shortest round trip to the present leader. Any further delay is spent in queues.
    min_delay: Duration,
}

/// A request that was sent to the leader, and has come back as a committed entry.
#[derive(Clone, Copy, Debug)]
pub(super) struct RoundTrip {
    pub(super) bytes: usize,
    pub(super) delay: Duration,
}

impl Lane {
    /// Forgets the measurements, because there is another leader.
    pub(super) const fn reset_window(&mut self) {
        self.window_bytes = WINDOW_BYTES_MIN;
        self.min_delay = Duration::MAX;
    }

    /// Resizes the window, up to `max_bytes`, so that queues delay a message by less than half of
    /// the election timeout.
    pub(super) fn adapt_window(
        &mut self,
        trip: RoundTrip,
        election_timeout: Duration,
        max_bytes: usize,
    ) {
        self.min_delay = self.min_delay.min(trip.delay);
        let queue_delay = trip.delay - self.min_delay;
        if queue_delay > election_timeout / 2 {
            // The link is congested: the window halves with each round trip.
            self.window_bytes =
                self.window_bytes.saturating_sub(trip.bytes / 2).max(WINDOW_BYTES_MIN);
        } else if queue_delay < election_timeout / 4 && !self.queue.is_empty() {
            // The link is fast, and requests wait: the window doubles with each round trip.
            self.window_bytes = (self.window_bytes + trip.bytes).min(max_bytes);
        }
    }

    /// Returns whether another request may leave. A leader sends none, so it ignores the window.
    pub(super) const fn has_room(&self, max_bytes: usize, is_leader: bool) -> bool {
        self.in_flight_bytes < max_bytes && (is_leader || self.in_flight_bytes < self.window_bytes)
    }
}

impl Default for Lane {
    fn default() -> Self {
        Self {
            queue: VecDeque::new(),
            in_flight_bytes: 0,
            window_bytes: WINDOW_BYTES_MIN,
            min_delay: Duration::MAX,
        }
    }
}

/// The first window of a follower, and its smallest. A longer request is sent alone.
const WINDOW_BYTES_MIN: usize = 16 << 10;
