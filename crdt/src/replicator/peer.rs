//! What a node knows about a peer, and what is under way between them.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_core::{Instant, WriteId};

use crate::ReplicaId;
use crate::store::Context;

pub(super) struct Peer {
    /// The id under which the peer writes.
    pub(super) replica: Option<ReplicaId>,
    /// The dots that the peer has reported. A wrong report costs a message, never data.
    pub(super) seen: Option<Context>,
    /// Its last report of which this node has seen everything.
    pub(super) covered: Option<Context>,
    /// A later report, which names changes that are still on their way to this node.
    pub(super) uncovered: Option<Context>,
    pub(super) heard_at: Instant,
    /// The last start of the peer that is known.
    pub(super) run: u64,
    /// Whether the peer has answered a question of this start of the node.
    pub(super) has_answered: bool,
    /// The unanswered question.
    pub(super) question: Option<Question>,
    /// The changes that are under way to the peer.
    pub(super) sending: Option<Sending>,
    /// The parts that have arrived from it.
    pub(super) receiving: Option<Receiving>,
    /// When to send what the peer lacks.
    pub(super) push_at: Option<Instant>,
    /// When to tell the peer what this node has.
    pub(super) report_at: Option<Instant>,
}

pub(super) struct Question {
    pub(super) wants_live: bool,
    pub(super) repeat: Repeat,
}

/// Changes that are under way, in parts of one state of the value.
pub(super) struct Sending {
    pub(super) transfer: u64,
    /// The number of the next part, and the bytes from there on.
    pub(super) part: u64,
    pub(super) rest: Bytes,
    /// The dots that the peer had, and those that it will have.
    pub(super) base: Context,
    pub(super) target: Context,
    pub(super) repeat: Repeat,
}

pub(super) struct Receiving {
    transfer: u64,
    next_part: u64,
    bytes: BytesMut,
}

/// When to repeat a message.
#[derive(Clone, Copy)]
pub(super) struct Repeat {
    pub(super) at: Instant,
    timeout: Duration,
    /// The message waits for this write. Until it is durable, a repetition would wait as well.
    pub(super) after: WriteId,
}

impl Peer {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            replica: None,
            seen: None,
            covered: None,
            uncovered: None,
            heard_at: now,
            run: 0,
            has_answered: false,
            question: None,
            sending: None,
            receiving: None,
            push_at: None,
            report_at: None,
        }
    }

    /// Updates `covered` for a node that has seen `own`. Returns whether it is new.
    pub(super) fn cover(&mut self, report: &Context, own: &Context) -> bool {
        let is_covered = |report: &Context| report.difference(own).is_empty();
        let newest = if is_covered(report) {
            self.uncovered = None;
            Some(report.clone())
        } else {
            // If the peer keeps writing, none of its reports is covered when it arrives.
            let earlier = self.uncovered.take_if(|earlier| is_covered(earlier));
            self.uncovered.get_or_insert_with(|| report.clone());
            earlier
        };
        let is_new = newest.is_some() && newest != self.covered;
        if is_new {
            self.covered = newest;
        }
        is_new
    }

    /// Returns when there is something to do for this peer.
    pub(super) fn due(&self, audit_interval: Duration) -> Instant {
        let due = match (&self.question, &self.sending) {
            (Some(question), _) => question.repeat.at,
            (None, Some(sending)) => sending.repeat.at,
            (None, None) if !self.has_answered => Instant::default(),
            (None, None) => {
                let audit_at = self.heard_at + audit_interval;
                self.push_at.map_or(audit_at, |at| at.min(audit_at))
            }
        };
        self.report_at.map_or(due, |at| at.min(due))
    }

    /// Adds a part. The changes are merged together, because some of them alone would break the
    /// causal order.
    pub(super) fn receive(
        &mut self,
        transfer: u64,
        part: u64,
        is_last: bool,
        bytes: &[u8],
    ) -> Received {
        match &mut self.receiving {
            _ if part == 0 => {
                let bytes = BytesMut::from(bytes);
                self.receiving = Some(Receiving { transfer, next_part: 1, bytes });
            }
            Some(receiving) if receiving.transfer == transfer && receiving.next_part == part => {
                receiving.next_part += 1;
                receiving.bytes.extend_from_slice(bytes);
            }
            // A repeated part is confirmed again, and not added.
            Some(receiving) if receiving.transfer == transfer && part < receiving.next_part => {
                return Received::Part;
            }
            _ => return Received::Rest,
        }
        if !is_last {
            return Received::Part;
        }
        self.receiving.take().map_or(Received::Rest, |it| Received::All(it.bytes.freeze()))
    }
}

/// The result of a part.
pub(super) enum Received {
    /// All changes of the transfer, after the last part.
    All(Bytes),
    /// Other parts follow.
    Part,
    /// This node lacks the first parts.
    Rest,
}

impl Repeat {
    pub(super) fn new(now: Instant, timeout: Duration, after: WriteId) -> Self {
        Self { at: now + timeout, timeout, after }
    }

    /// Plans the next repetition.
    pub(super) fn back_off(&mut self, now: Instant) {
        self.timeout = self.timeout.saturating_mul(2).min(TIMEOUT_MAX);
        self.at = now + self.timeout;
    }
}

const TIMEOUT_MAX: Duration = Duration::from_secs(10);
