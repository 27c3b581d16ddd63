//! The leases that a mover grants: when it may renew one, and when a lease has expired for certain.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_core::{Instant, NodeId, WriteId};

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Leases {
    duration: Duration,
    /// The time at which this mover was made.
    started_at: Instant,
    renewed_at: BTreeMap<NodeId, Instant>,
    /// The requests that arrived after the pending write began. They need another write.
    new_requests: BTreeMap<NodeId, u64>,
    /// The pending write, and the requests that can be answered when it is durable.
    covered_requests: Option<(WriteId, BTreeMap<NodeId, u64>)>,
    /// The time of the next greeting, on which all hosts request a new lease.
    pub(super) greet_at: Instant,
}

impl Leases {
    pub(super) const fn new(duration: Duration, now: Instant) -> Self {
        Self {
            duration,
            started_at: now,
            renewed_at: BTreeMap::new(),
            new_requests: BTreeMap::new(),
            covered_requests: None,
            greet_at: now,
        }
    }

    /// Returns the time at which the lease of `node` has expired for certain, if it is not renewed.
    pub(super) fn end(&self, node: NodeId) -> Instant {
        let renewed_at = self.renewed_at.get(&node).copied().unwrap_or(self.started_at);
        let last = renewed_at.max(self.started_at);
        last + self.duration + self.duration / 10
    }

    /// Adds a request. Returns whether a write must begin.
    pub(super) fn request(&mut self, node: NodeId, number: u64) -> bool {
        self.new_requests.insert(node, number);
        self.covered_requests.is_none()
    }

    /// Handles the start of a write, which covers all requests that have arrived.
    pub(super) fn begin(&mut self, write: WriteId) {
        self.covered_requests = Some((write, std::mem::take(&mut self.new_requests)));
    }

    /// Returns the requests that can be answered once all writes up to `write` are durable.
    pub(super) fn persisted(&mut self, write: WriteId) -> BTreeMap<NodeId, u64> {
        let covered = self.covered_requests.take_if(|(covering, _)| *covering <= write);
        covered.map(|(_, requests)| requests).unwrap_or_default()
    }

    /// Returns whether a new write must begin for requests that are waiting.
    pub(super) fn has_new_requests(&self) -> bool {
        self.covered_requests.is_none() && !self.new_requests.is_empty()
    }

    pub(super) fn renew(&mut self, now: Instant, node: NodeId) {
        self.renewed_at.insert(node, now);
    }

    /// Returns whether it is time for a greeting, and schedules the next one after a quarter of a
    /// lease. A host can therefore miss some greetings without losing its lease.
    pub(super) fn take_greeting(&mut self, now: Instant) -> bool {
        let is_due = self.greet_at <= now;
        if is_due {
            self.greet_at = now + (self.duration / 4).max(Duration::from_millis(1));
        }
        is_due
    }
}
