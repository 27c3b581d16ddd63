//! The state that a node keeps for each peer: its changes, open questions, transfers and timers.
//!
//! A *report* lists the dots (write ids) that a node has seen, either all of them (a *whole*
//! report) or those since its last report. A *question* is a numbered request for a report, and a
//! *generation* is one run of a node.

use std::time::Duration;

use quorate_core::{Instant, WriteId, exponential_backoff};

use super::Config;
use super::compare::Comparison;
use super::message::Generation;
use super::receive::Receiving;
use super::send::{FIRST_PART_BYTES, Sending};
use super::view::View;
use crate::ReplicaId;
use crate::dots::{self, Context};

pub(super) struct Peer {
    /// The id under which the peer writes. `None` before its first report.
    pub(super) replica: Option<ReplicaId>,
    /// The last known generation of the peer.
    pub(super) generation: Option<Generation>,
    /// `None` until this generation of the peer has sent a whole report.
    pub(super) view: Option<View>,
    pub(super) heard_at: Instant,
    /// Whether a reply is overdue, and no other message has arrived since.
    pub(super) is_silent: bool,

    /// The dots that are new since the last report to the peer. `None` if the next one is whole.
    pub(super) unreported: Option<Context>,
    pub(super) reports_sent: u64,
    /// When to send a report that the peer has not asked for.
    pub(super) report_at: Option<Instant>,

    /// The number of the last question to the peer.
    pub(super) last_asked: u64,
    /// The greatest question that the peer has answered.
    pub(super) last_answered: u64,
    /// Whether this generation of the peer has answered, and none of its reports was lost since.
    pub(super) is_current: bool,
    /// The number of the pending question that asks which entries the peer has.
    pub(super) live_question: Option<u64>,
    pub(super) probe: Probe,

    /// When to send what the peer lacks.
    pub(super) push_at: Option<Instant>,
    pub(super) sending: Option<Sending>,
    /// The size of the next part. It follows the speed of the link.
    pub(super) part_bytes: usize,
    pub(super) receiving: Option<Receiving>,
    /// The id of a transfer from the peer that is postponed, because a third node is sending some
    /// of the same changes.
    pub(super) deferred: Option<u64>,
    pub(super) comparison: Comparison,
}

/// When to ask a peer whose reply is overdue.
pub(super) struct Probe {
    /// `None` while no reply is awaited.
    pub(super) at: Option<Instant>,
    pub(super) timeout: Duration,
    /// The last message waits for this write. Until it is durable, a probe would wait as well.
    pub(super) after: WriteId,
}

impl Peer {
    pub(super) fn new(now: Instant, config: &Config) -> Self {
        Self {
            replica: None,
            generation: None,
            view: None,
            heard_at: now,
            is_silent: false,
            unreported: None,
            reports_sent: 0,
            report_at: None,
            last_asked: 0,
            last_answered: 0,
            is_current: false,
            live_question: None,
            probe: Probe { at: None, timeout: config.ack_timeout, after: WriteId::default() },
            push_at: None,
            sending: None,
            part_bytes: FIRST_PART_BYTES.min(config.part_bytes_max()),
            receiving: None,
            deferred: None,
            comparison: Comparison::default(),
        }
    }

    /// Forgets the state of the former generation of the peer. Its open questions count as
    /// answered.
    pub(super) fn restart(&mut self, now: Instant, config: &Config) {
        *self = Self {
            replica: self.replica,
            // A delayed first question reaches any generation. If the number of its report were
            // used again, the peer would apply the following report to the wrong view.
            reports_sent: self.reports_sent,
            last_asked: self.last_asked,
            last_answered: self.last_asked,
            comparison: self.comparison.after_restart(),
            ..Self::new(now, config)
        };
    }

    /// Notes that this node has seen the `new` dots.
    pub(super) fn add_own(&mut self, new: &Context) {
        if let Some(view) = &mut self.view {
            view.add_own(new);
        }
        if let Some(unreported) = &mut self.unreported {
            unreported.union(new);
        }
    }

    /// Schedules a transfer of the changes that the peer lacks, not later than `at`.
    pub(super) fn schedule_push(&mut self, at: Instant) {
        self.push_at = Some(self.push_at.map_or(at, |planned| planned.min(at)));
    }

    /// Schedules a report, not later than `at`.
    pub(super) fn schedule_report(&mut self, at: Instant) {
        self.report_at = Some(self.report_at.map_or(at, |planned| planned.min(at)));
    }

    /// Stops the probes if all replies have arrived.
    pub(super) fn end_probes(&mut self, config: &Config) {
        if self.last_answered >= self.last_asked
            && self.live_question.is_none()
            && self.sending.is_none()
        {
            self.probe.at = None;
            self.probe.timeout = config.ack_timeout;
        }
    }

    /// Returns whether the peer is known to have all of `dots`, which this node has.
    pub(super) fn has(&self, dots: &Context) -> bool {
        self.view.as_ref().is_some_and(|view| !dots::intersects(dots, &view.pending))
    }

    /// Returns whether the peer has yet to report, or has changes that this node lacks.
    pub(super) fn may_be_ahead(&self) -> bool {
        !self.is_current || self.view.as_ref().is_none_or(|view| !view.extra.is_empty())
    }

    pub(super) const fn is_responsive(&self) -> bool {
        self.is_current && !self.is_silent
    }

    /// Returns whether a transfer may begin. The next report of the peer plans it otherwise.
    pub(super) const fn can_push(&self) -> bool {
        self.is_responsive() && self.sending.is_none() && self.live_question.is_none()
    }

    /// Returns the time of the next question, if nothing else causes one.
    pub(super) fn question_at(&self, audit_interval: Duration) -> Instant {
        match self.probe.at {
            // A reply is awaited.
            Some(at) => at,
            // The peer is idle until the audit.
            None if self.is_current => self.heard_at + audit_interval,
            // The changes of the peer are unknown, so the question is due at once.
            None => Instant::default(),
        }
    }

    /// Returns when there is something to do for this peer.
    pub(super) fn due(&self, audit_interval: Duration) -> Instant {
        let mut due = self.question_at(audit_interval);
        if self.can_push()
            && let Some(push_at) = self.push_at
        {
            due = due.min(push_at);
        }
        if let Some(report_at) = self.report_at {
            due = due.min(report_at);
        }
        due
    }
}

impl Probe {
    /// Notes that a message needs a reply. The message waits for the write `after`.
    pub(super) fn expect_reply(&mut self, now: Instant, after: WriteId) {
        if self.at.is_none() {
            self.at = Some(now + self.timeout);
        }
        self.after = after;
    }

    /// Plans the next probe, with exponential backoff.
    pub(super) fn back_off(&mut self, now: Instant) {
        self.timeout = exponential_backoff(self.timeout, TIMEOUT_MAX, 1);
        self.at = Some(now + self.timeout);
    }
}

/// The longest pause between two probes, so that a peer that returns is noticed soon.
const TIMEOUT_MAX: Duration = Duration::from_secs(10);
