//! Keeps the sessions of active clients alive, and never lets a client trust a session too long.
//!
//! ```text
//! age of the last committed renewal, from the time at which it was sent
//! 0        1/6        1/3                   2/3                   1 timeout
//! |---------|----------|---------------------|---------------------|
//!        renew, if   say nothing       close, if the next       the session
//!        active      further           renewal is overdue       may expire
//! ```
//!
//! The Java client gives up after two thirds of the timeout in silence, and kazoo no later. So a
//! client knows of a loss before its session can expire, even if no packet reaches it any more.

use std::time::Duration;

use quorate_core::Instant;

use super::Server;
use super::connection::{Connection, Phase};
use crate::state::Holder;

/// The facts about a session that its connection has.
pub(super) struct Lease {
    /// Whether the client has shown a sign of life since the last renewal was sent.
    pub(super) is_active: bool,
    timeout: Duration,
    /// When the last committed renewal was sent.
    confirmed_at: Instant,
    last_sent_at: Instant,
    /// When the first renewal after the committed one was sent.
    waiting_since: Option<Instant>,
}

impl Lease {
    /// The command that connects also renews, and is sent no earlier than `now`.
    pub(super) const fn new(now: Instant, timeout: Duration) -> Self {
        Self {
            is_active: false,
            timeout,
            confirmed_at: now,
            last_sent_at: now,
            waiting_since: None,
        }
    }

    pub(super) fn confirm(&mut self, sent_at: Instant) {
        self.confirmed_at = self.confirmed_at.max(sent_at);
        self.waiting_since = (self.last_sent_at > sent_at).then_some(self.last_sent_at);
    }

    fn is_due(&self, now: Instant) -> bool {
        now >= self.last_sent_at + self.timeout / 6
    }

    /// Returns whether the client should try another server, or is gone.
    fn is_hopeless(&self, now: Instant) -> bool {
        let age = now.saturating_duration_since(self.confirmed_at);
        match self.waiting_since {
            Some(since) => age > self.timeout * 2 / 3 && now > since + self.timeout / 6,
            None => age > self.timeout && !self.is_active,
        }
    }
}

impl Connection {
    pub(super) fn may_speak(&self, now: Instant) -> bool {
        self.phase == Phase::Ended || now < self.lease.confirmed_at + self.lease.timeout / 3
    }

    /// Returns whether a response is held back, and no recent renewal is under way. Pongs wait for
    /// the next tick, so that idle clients share their commands.
    pub(super) fn awaits_renewal(&self, now: Instant) -> bool {
        self.has_response && self.lease.is_due(now)
    }

    pub(super) fn begin_renewal(&mut self, now: Instant) -> Holder {
        self.lease.is_active = false;
        self.lease.last_sent_at = now;
        self.lease.waiting_since.get_or_insert(now);
        self.holder
    }
}

impl Server {
    /// Renews the sessions that are due, and closes the connections that have lost theirs.
    pub(crate) fn tick(&mut self, now: Instant) {
        let mut hopeless = Vec::new();
        for (id, connection) in &mut self.connections {
            let lease = &mut connection.lease;
            lease.is_active &= connection.phase == Phase::Open;
            if lease.is_hopeless(now) {
                hopeless.push(*id);
            } else if lease.is_active && lease.is_due(now) {
                self.renewals.push(connection.begin_renewal(now));
                self.signals.command.notify_one();
            }
        }
        for id in hopeless {
            self.close(id);
        }
    }
}
