//! The bandwidth of one link, and the queue of messages that wait for it.

use std::collections::VecDeque;

/// The speed of a link in one direction, and the size of its queue. Pass it to
/// [`World::throttle`](crate::World::throttle) or [`Network::throttle`](crate::Network::throttle).
///
/// A throttled link transmits one message after the other. A needless repeat therefore delays all
/// later messages, heartbeats included. A clog stops the transmission for its duration, and a reset
/// empties the queue.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Bandwidth {
    bytes_per_second: u64,
    queue_bytes: u64,
}

impl Bandwidth {
    /// Makes a bandwidth with an unlimited queue, so that the link loses nothing.
    ///
    /// # Panics
    ///
    /// If `bytes_per_second` is 0.
    #[must_use]
    pub const fn new(bytes_per_second: u64) -> Self {
        assert!(bytes_per_second > 0, "a link carries at least one byte per second");
        Self { bytes_per_second, queue_bytes: u64::MAX }
    }

    /// Limits the queue. A message is dropped if the queue would then have more than `bytes`. An
    /// empty queue accepts any message. A [`ByteStream`](crate::ByteStream) drops nothing.
    #[must_use]
    pub const fn with_queue(self, bytes: u64) -> Self {
        Self { queue_bytes: bytes, ..self }
    }
}

/// The state of a throttled link. Times are nanoseconds since the start.
#[derive(Debug)]
pub(crate) struct Throttle {
    pub(crate) bandwidth: Bandwidth,
    /// The time at which everything in the queue is transmitted.
    free_at: u64,
    queue: VecDeque<Queued>,
    queued_bytes: u64,
}

#[derive(Debug)]
struct Queued {
    leaves_at: u64,
    bytes: u64,
}

impl Throttle {
    pub(crate) const fn new(bandwidth: Bandwidth) -> Self {
        Self { bandwidth, free_at: 0, queue: VecDeque::new(), queued_bytes: 0 }
    }

    /// Returns whether the queue accepts a message of `bytes` bytes.
    pub(crate) fn has_room(&mut self, now: u64, bytes: u64) -> bool {
        self.forget_transmitted(now);
        self.queue.is_empty()
            || self.queued_bytes.saturating_add(bytes) <= self.bandwidth.queue_bytes
    }

    /// Queues a message, and returns the time at which its last byte is transmitted.
    pub(crate) fn transmit(&mut self, now: u64, bytes: u64) -> u64 {
        self.forget_transmitted(now);
        let duration = bytes.saturating_mul(1_000_000_000) / self.bandwidth.bytes_per_second;
        self.free_at = self.free_at.max(now).saturating_add(duration);
        self.queue.push_back(Queued { leaves_at: self.free_at, bytes });
        self.queued_bytes += bytes;
        self.free_at
    }

    /// Delays all later messages by `duration`. Queued messages already have their arrival times.
    pub(crate) fn stall(&mut self, now: u64, duration: u64) {
        self.free_at = self.free_at.max(now).saturating_add(duration);
    }

    fn forget_transmitted(&mut self, now: u64) {
        while let Some(oldest) = self.queue.front()
            && oldest.leaves_at <= now
        {
            self.queued_bytes -= oldest.bytes;
            self.queue.pop_front();
        }
    }
}
