//! Reliable, ordered sessions with one peer, over a network that loses, duplicates and delays
//! messages. Protocol requests (*bodies*) are packed into numbered segments. If acknowledgments
//! stop, the sender sends a `Probe`, and retransmits the segments that the `Report` lists.
//!
//! A session is identified by two nonces, one from each end. Each end *offers* a nonce for the next
//! session, and draws a new one as soon as it is used. Only a message that echoes the current offer
//! starts a session, so a delayed message can never revive an old one.

mod receiver;
mod sender;
mod window;

use std::time::Duration;

use quorate_core::{Instant, SplitMix64, exponential_backoff};

use self::receiver::Receiver;
use self::sender::Sender;
use super::Config;
use super::body::Body;
use super::layout::LayoutId;
use super::message::{Kind, Message};

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Link {
    random: SplitMix64,
    /// A hash of the founders. Peers with other founders or another layout are rejected.
    replicas_hash: u64,
    layout: LayoutId,
    /// All timers of a link are fractions of this timeout.
    request_timeout: Duration,
    /// This end's nonce for the next session.
    offer: u64,
    session: Option<Nonces>,
    pub(super) sender: Sender,
    receiver: Receiver,
    /// When to send the next `Open` or `Probe`.
    retry_at: Option<Instant>,
    /// The number of retries scheduled since the last progress.
    retries: u32,
    /// When to send an `Ack`, unless another message carries the acknowledgment first.
    ack_at: Option<Instant>,
}

/// The nonces that identify a session.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct Nonces {
    local: u64,
    remote: u64,
}

/// A message that no correct peer sends.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Invalid;

impl Link {
    pub(super) fn new(config: &Config, layout: LayoutId, seed: u64, now: Instant) -> Self {
        let mut random = SplitMix64::new(seed);
        Self {
            replicas_hash: config.replicas_hash(),
            layout,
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

    /// Handles a message, and returns the reply if there is one. May begin or end a
    /// [session](Self::session).
    pub(super) fn handle(
        &mut self,
        now: Instant,
        message: Message,
    ) -> Result<Option<Message>, Invalid> {
        let Message { from, to, read, kind } = message;
        let nonces = Nonces { local: to, remote: from };
        let reply = |local, kind| Ok(Some(Message { from: local, to: from, read: 0, kind }));

        match kind {
            Kind::Open { .. } if kind != self.open() => return Err(Invalid),
            // The store handles all layouts but those of other founders.
            Kind::Layout { .. } => return Err(Invalid),
            // The `Open` may be a delayed duplicate, so make an offer but keep the current session.
            Kind::Open { .. } => return reply(self.offer, Kind::Opened),
            // The peer has restarted.
            Kind::Unknown if self.session == Some(nonces) => {
                self.close(now);
                return Ok(None);
            }
            // The rejected session has already ended here.
            Kind::Unknown => return Ok(None),
            // The usual case: a message in the current session.
            _ if self.session == Some(nonces) => {}
            // The peer echoes the current offer, so this session is newer than the existing one.
            _ if to == self.offer => {
                self.close(now);
                self.session = Some(nonces);
                self.offer = self.random.next_u64();
                self.retry_at = None;
            }
            // The answer to an old `Open`.
            Kind::Opened => return Ok(None),
            // The peer is using a session that has ended here. Tell it to open a new one.
            _ => return reply(to, Kind::Unknown),
        }

        let reply = self.handle_in_session(now, read, kind)?;
        Ok(reply.map(|kind| self.wrap(nonces, kind)))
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

    /// Consumes the next segment, and returns the bodies that it completes. Returns `None` if the
    /// segment has not arrived.
    pub(super) fn read(&mut self, now: Instant) -> Result<Option<Vec<Body>>, Invalid> {
        let bodies = self.receiver.read()?;
        if self.receiver.unacknowledged_bytes >= window::BYTES_MIN / 2 {
            // Acknowledge now, before the sender's window fills up.
            self.ack_at = Some(now);
        } else if bodies.is_some() && self.ack_at.is_none() {
            // Delay the acknowledgment, since it can usually ride on a response.
            self.ack_at = Some(now + self.request_timeout / ACK_DIVISOR);
        }
        Ok(bodies)
    }

    /// Returns the next message that is due: `Open` if there is no session, and otherwise a
    /// segment, a probe or an acknowledgment, in this order of priority.
    pub(super) fn poll_message(&mut self, now: Instant) -> Option<Message> {
        let is_due = |time: Option<Instant>| time.is_some_and(|time| time <= now);
        let Some(nonces) = self.session else {
            if !is_due(self.retry_at) {
                return None;
            }
            self.schedule_retry(now);
            return Some(Message { from: self.offer, to: 0, read: 0, kind: self.open() });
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
        Some(self.wrap(nonces, kind))
    }

    /// Returns a number that differs for each session.
    pub(super) fn session(&self) -> Option<u64> {
        self.session.map(|nonces| nonces.local)
    }

    pub(super) const fn is_stalled(&self) -> bool {
        self.retries > STALLED_PROBES
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.retry_at.into_iter().chain(self.ack_at).min()
    }

    const fn open(&self) -> Kind {
        Kind::Open { replicas_hash: self.replicas_hash, layout: self.layout }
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
            // These carry nothing but the acknowledgment that was handled above.
            Kind::Open { .. } | Kind::Layout { .. } | Kind::Opened | Kind::Unknown | Kind::Ack => {}
        }

        // The peer is responding, so reset the backoff.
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
        // Cap the backoff, so that a recovered link is noticed before a request times out.
        let longest = self.request_timeout / 2;
        self.retry_at = Some(now + exponential_backoff(first, longest, self.retries));
        self.retries = self.retries.saturating_add(1);
    }

    /// Adds the session header, which acknowledges all segments read so far.
    const fn wrap(&mut self, nonces: Nonces, kind: Kind) -> Message {
        self.ack_at = None;
        self.receiver.unacknowledged_bytes = 0;
        Message { from: nonces.local, to: nonces.remote, read: self.receiver.next, kind }
    }
}

/// Delays acknowledgments by 20 ms with the default timeout. That is longer than most syncs, and
/// well below the first retry.
const ACK_DIVISOR: u32 = 100;

/// Sends the first probe after 100 ms with the default timeout. An unnecessary probe is cheap.
const FIRST_RETRY_DIVISOR: u32 = 20;

/// A link is stalled after this many unanswered probes, which take three quarters of the timeout.
const STALLED_PROBES: u32 = 4;

#[cfg(test)]
mod tests {
    use quorate_core::NodeId;

    use super::*;

    /// Replicas of different versions compare this hash.
    #[test]
    fn the_hash_of_the_replicas_never_changes() {
        let config = Config::new(NodeId(1), [1, 2].map(NodeId));
        let link = Link::new(&config, LayoutId::default(), 0, Instant::default());
        assert_eq!(link.replicas_hash, 0xbcd9_dbb4_9673_066b);
    }
}
