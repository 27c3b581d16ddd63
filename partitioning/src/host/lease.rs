//! The lease of a host: the time for which it may serve after it last heard from the mover.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_core::{Instant, SplitMix64};

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Lease {
    duration: Duration,
    /// The end of the lease. `None`: there was no lease yet.
    pub(super) until: Option<Instant>,
    /// The number and the time of each unanswered request, the oldest first.
    requests: VecDeque<(u64, Instant)>,
    /// Numbers begin at a random one after each start. A late answer to an earlier run then matches
    /// no request.
    next_number: u64,
}

impl Lease {
    pub(super) fn new(duration: Duration, seed: u64) -> Self {
        let next_number = SplitMix64::new(seed).next_u64();
        Self { duration, until: None, requests: VecDeque::new(), next_number }
    }

    /// Adds a request, and returns its number.
    pub(super) fn request(&mut self, now: Instant) -> u64 {
        let number = self.next_number;
        self.next_number = number.wrapping_add(1);
        if self.requests.len() == REQUESTS_MAX {
            self.requests.pop_front();
        }
        self.requests.push_back((number, now));
        number
    }

    /// Handles the answer to the request `number`. Returns whether there is such a request.
    pub(super) fn renew(&mut self, number: u64) -> bool {
        let Some(index) = self.requests.iter().position(|(known, _)| *known == number) else {
            return false;
        };
        let (_, at) = self.requests[index];
        self.requests.drain(..=index);
        self.until = self.until.max(Some(at + self.duration));
        true
    }
}

/// The requests of two leases. The lease that an older request asks for has expired.
const REQUESTS_MAX: usize = 8;
