//! The congestion window: how many unacknowledged bytes a leader sends to one follower.
//!
//! See "Slow links" in `manual.md`.

use std::time::Duration;

use quorate_core::Instant;

use crate::raft::Config;

/// The congestion window for one follower.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Window {
    bytes: usize,
    /// The fastest round trip of a heartbeat, which is the delay of the link without a queue.
    min_round_trip: Option<Duration>,
}

/// The size of a message, and the time at which it was sent.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Sent {
    pub(super) bytes: usize,
    pub(super) at: Instant,
}

impl Window {
    pub(super) const fn new() -> Self {
        Self { bytes: FIRST_BYTES, min_round_trip: None }
    }

    /// Handles the acknowledgement of `acked`, which is a part of `inflight_bytes`. On a fast link,
    /// the window doubles with each round trip.
    pub(super) fn handle_ack(
        &mut self,
        config: &Config,
        now: Instant,
        acked: Sent,
        inflight_bytes: usize,
    ) {
        let round_trip = now.saturating_duration_since(acked.at);
        // A window that is hardly used says nothing about the link.
        let is_used = inflight_bytes >= self.message_bytes() / 2;
        if is_used && self.queue_delay(round_trip) <= max_queue_delay(config) / 2 {
            let max_bytes = inflight_bytes.saturating_mul(2 * MESSAGES);
            self.bytes = self.bytes.max(self.bytes.saturating_add(acked.bytes).min(max_bytes));
        }
    }

    /// Handles the reply to a heartbeat that was sent while `inflight_bytes` were unacknowledged.
    pub(super) fn handle_heartbeat_reply(
        &mut self,
        config: &Config,
        round_trip: Duration,
        inflight_bytes: usize,
    ) {
        let fastest = self.min_round_trip.map_or(round_trip, |fastest| fastest.min(round_trip));
        self.min_round_trip = Some(fastest);
        let allowed = fastest.saturating_add(max_queue_delay(config));
        if round_trip > allowed && inflight_bytes >= MIN_BYTES {
            let carried = scale(inflight_bytes, allowed, round_trip);
            self.bytes = self.bytes.min(carried).max(MIN_BYTES);
        }
    }

    /// Grows the window to what the link has shown that it carries. The messages in `arrived`,
    /// newest first, were sent before a heartbeat that is answered `now`, but are not acknowledged.
    ///
    /// Behind a slow disk, only this shows that the link has room.
    pub(super) fn handle_arrived(
        &mut self,
        config: &Config,
        now: Instant,
        arrived: impl Iterator<Item = Sent>,
    ) {
        let mut arrived_bytes: usize = 0;
        let mut carried = 0;
        for Sent { bytes, at } in arrived {
            arrived_bytes = arrived_bytes.saturating_add(bytes);
            let duration = self.queue_delay(now.saturating_duration_since(at));
            carried = carried.max(scale(arrived_bytes, max_queue_delay(config), duration));
        }
        self.bytes = self.bytes.max(carried.min(arrived_bytes.saturating_mul(2 * MESSAGES)));
    }

    /// Halves the window, because a full queue or a full disk may have caused the loss.
    pub(super) fn handle_loss(&mut self) {
        self.bytes = (self.bytes / 2).max(MIN_BYTES);
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the greatest size of one message.
    pub(super) const fn message_bytes(&self) -> usize {
        self.bytes / MESSAGES
    }

    fn queue_delay(&self, round_trip: Duration) -> Duration {
        round_trip.saturating_sub(self.min_round_trip.unwrap_or_default())
    }
}

/// Returns the bytes that a link carries in `time`, if it has carried `bytes` in `measured`.
fn scale(bytes: usize, time: Duration, measured: Duration) -> usize {
    let scaled = (bytes as u128).saturating_mul(time.as_nanos()) / measured.as_nanos().max(1);
    usize::try_from(scaled).unwrap_or(usize::MAX)
}

fn max_queue_delay(config: &Config) -> Duration {
    config.election_timeout.start / 4
}

/// The window before anything is known about the link. It takes half a second at 128 kbit/s.
const FIRST_BYTES: usize = 8 << 10;

/// With less, headers would be a large part of each message.
const MIN_BYTES: usize = 4 << 10;

/// The number of messages of the greatest size that fill the window.
const MESSAGES: usize = 4;
