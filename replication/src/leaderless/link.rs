//! Ordered sessions with one peer, over a network that loses, repeats and delays messages.
//!
//! Each end offers a random number, and uses it for one session. A message that returns the offer
//! was made after the last session began, so an old message never starts one.

mod receiver;
mod sender;
mod window;

use std::time::Duration;

use quorate_core::{Instant, SplitMix64, exponential_backoff};

use self::receiver::Receiver;
use self::sender::Sender;
use super::Config;
use super::body::Body;
use super::message::{Kind, Message};

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Link {
    random: SplitMix64,
    replicas_hash: u64,
    /// All times of a link are fractions of this one.
    request_timeout: Duration,
    /// The own number for the next session.
    offer: u64,
    session: Option<Numbers>,
    pub(super) sender: Sender,
    receiver: Receiver,
    /// The time of the next `Open` or `Probe`, and their count since the last progress.
    retry_at: Option<Instant>,
    retries: u32,
    ack_at: Option<Instant>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct Numbers {
    own: u64,
    theirs: u64,
}

/// A message that no correct peer sends.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Invalid;

impl Link {
    pub(super) fn new(config: &Config, seed: u64, now: Instant) -> Self {
        let mut random = SplitMix64::new(seed);
        let ids = config.replicas.iter();
        Self {
            replicas_hash: ids.fold(0, |hash, id| SplitMix64::new(hash ^ id.0).next_u64()),
            request_timeout: config.request_timeout,
            offer: random.next_u64(),
            random,
            session: None,
            sender: Sender::new(config.request_timeout),
            receiver: Receiver::default(),
            retry_at: Some(now),
            retries: 0,
            ack_at: None,
        }
    }

    /// Returns the reply. May begin or end a [session](Self::session).
    pub(super) fn handle(
        &mut self,
        now: Instant,
        message: Message,
    ) -> Result<Option<Message>, Invalid> {
        let Message { from, to, read, kind } = message;
        let numbers = Numbers { own: to, theirs: from };
        let reply = |own, kind| Ok(Some(Message { from: own, to: from, read: 0, kind }));
        match kind {
            Kind::Open { replicas_hash } if replicas_hash != self.replicas_hash => {
                return Err(Invalid);
            }
            // The message may be old, so the present session stays.
            Kind::Open { .. } => return reply(self.offer, Kind::Opened),
            // The peer has restarted.
            Kind::Unknown if self.session == Some(numbers) => {
                self.close(now);
                return Ok(None);
            }
            Kind::Unknown => return Ok(None),
            _ if self.session == Some(numbers) => {}
            // The peer has seen the present offer, so its session is newer than the own one.
            _ if to == self.offer => {
                self.close(now);
                self.session = Some(numbers);
                self.offer = self.random.next_u64();
                self.retry_at = None;
            }
            // The answer to an old `Open`.
            Kind::Opened => return Ok(None),
            _ => return reply(to, Kind::Unknown),
        }
        let reply = self.handle_in_session(now, read, kind)?;
        Ok(reply.map(|kind| self.wrap(numbers, kind)))
    }

    /// Drops the session with all its bodies, and opens another one.
    pub(super) fn close(&mut self, now: Instant) {
        self.session = None;
        self.sender = Sender::new(self.request_timeout);
        self.receiver = Receiver::default();
        self.retry_at = Some(now);
        self.retries = 0;
        self.ack_at = None;
    }

    /// Returns the bodies that the next segment completes, or `None` if it has not arrived.
    pub(super) fn read(&mut self, now: Instant) -> Result<Option<Vec<Body>>, Invalid> {
        let bodies = self.receiver.read()?;
        if self.receiver.unacknowledged_bytes >= window::BYTES_MIN / 2 {
            self.ack_at = Some(now);
        } else if bodies.is_some() && self.ack_at.is_none() {
            // An answer usually carries the acknowledgement before that.
            self.ack_at = Some(now + self.request_timeout / ACK_DIVISOR);
        }
        Ok(bodies)
    }

    pub(super) fn poll_message(&mut self, now: Instant) -> Option<Message> {
        let is_due = |time: Option<Instant>| time.is_some_and(|time| time <= now);
        let Some(numbers) = self.session else {
            if !is_due(self.retry_at) {
                return None;
            }
            self.schedule_retry(now);
            let kind = Kind::Open { replicas_hash: self.replicas_hash };
            return Some(Message { from: self.offer, to: 0, read: 0, kind });
        };
        let kind = if let Some(segment) = self.sender.poll_segment(now) {
            if self.retry_at.is_none() {
                self.schedule_retry(now);
            }
            segment
        } else if is_due(self.retry_at) {
            self.schedule_retry(now);
            self.sender.probe()
        } else if is_due(self.ack_at) {
            Kind::Ack
        } else {
            return None;
        };
        Some(self.wrap(numbers, kind))
    }

    /// Returns a number that differs for each session.
    pub(super) fn session(&self) -> Option<u64> {
        self.session.map(|numbers| numbers.own)
    }

    pub(super) const fn is_stalled(&self) -> bool {
        self.retries > STALLED_PROBES
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.retry_at.into_iter().chain(self.ack_at).min()
    }

    fn handle_in_session(
        &mut self,
        now: Instant,
        read: u64,
        kind: Kind,
    ) -> Result<Option<Kind>, Invalid> {
        let mut has_progress = self.sender.acknowledge(now, read)?;
        let mut reply = None;
        match kind {
            Kind::Segment { sequence, segment } => self.receiver.insert(sequence, segment)?,
            Kind::Probe { number, sent } => {
                reply = Some(Kind::Report { number, missing: self.receiver.missing(sent) });
            }
            Kind::Report { number, missing } => {
                has_progress |= self.sender.note_losses(number, &missing);
            }
            Kind::Open { .. } | Kind::Opened | Kind::Unknown | Kind::Ack => {}
        }
        if has_progress {
            self.retries = 0;
            self.retry_at = None;
            if self.sender.has_unread() {
                self.schedule_retry(now);
            }
        }
        Ok(reply)
    }

    fn schedule_retry(&mut self, now: Instant) {
        let first = self.request_timeout / FIRST_RETRY_DIVISOR;
        // A link that has healed is found within the time of one request.
        let longest = self.request_timeout / 2;
        self.retry_at = Some(now + exponential_backoff(first, longest, self.retries));
        self.retries = self.retries.saturating_add(1);
    }

    const fn wrap(&mut self, numbers: Numbers, kind: Kind) -> Message {
        self.ack_at = None;
        self.receiver.unacknowledged_bytes = 0;
        Message { from: numbers.own, to: numbers.theirs, read: self.receiver.next, kind }
    }
}

/// 20 ms with the default timeout: longer than most syncs, and far below the first retry.
const ACK_DIVISOR: u32 = 100;

/// 100 ms with the default timeout. An early probe costs only its own bytes.
const FIRST_RETRY_DIVISOR: u32 = 20;

/// These take three quarters of the timeout.
const STALLED_PROBES: u32 = 4;

#[cfg(test)]
mod tests {
    use quorate_core::NodeId;

    use super::*;

    /// Replicas of different versions compare it.
    #[test]
    fn the_hash_of_the_replicas_never_changes() {
        let link = Link::new(&Config::new(NodeId(1), [1, 2].map(NodeId)), 0, Instant::default());
        assert_eq!(link.replicas_hash, 0xbcd9_dbb4_9673_066b);
    }
}
