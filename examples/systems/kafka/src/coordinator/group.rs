//! The membership of one group, without any I/O.
//!
//! ```text
//!          join                      all have joined                     the leader syncs
//! Empty --------> PreparingRebalance ---------------> CompletingRebalance ---------------> Stable
//!   ^               |      ^                                  |                              |
//!   +-- no member --+      +------- a member joins, leaves or expires -----------------------+
//! ```
//!
//! Replies wait until the roster that they depend on is in the catalog.

mod joining;

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use bytes::Bytes;
use quorate::quorate_core::{Deadlines, Instant};
use tokio::sync::oneshot;

use self::joining::Joining;
pub(crate) use self::joining::{Join, Joined};
use crate::catalog::{Caller, Roster};
use crate::errors::{Error, Result};

pub(crate) struct Group {
    roster: Roster,
    phase: Phase,
    /// The ids that were handed out with `MemberIdRequired`, and have not joined yet.
    promised: BTreeSet<String>,
    /// For promised ids, and for members that do not wait for a reply.
    sessions: Deadlines<String>,
    joining: BTreeMap<String, Joining>,
    syncing: BTreeMap<String, Reply<Bytes>>,
    is_unsaved: bool,
    replies: Vec<HeldReply>,
}

pub(crate) type Reply<T> = oneshot::Sender<Result<T>>;

/// Takes the outcome of saving the roster.
type HeldReply = Box<dyn FnOnce(Result<()>) + Send>;

#[derive(Clone, Copy, PartialEq)]
enum Phase {
    Empty,
    Preparing { until: Instant },
    Completing { until: Instant },
    Stable,
}

impl Group {
    /// Continues a stored generation. Each member gets a whole session to find this coordinator.
    pub(super) fn new(roster: Roster, now: Instant) -> Self {
        let mut sessions = Deadlines::new();
        for (id, member) in &roster.members {
            sessions.set(id.clone(), now + member.session_timeout);
        }
        let phase = if roster.members.is_empty() {
            Phase::Empty
        } else if roster.is_assigned {
            Phase::Stable
        } else {
            Phase::Preparing { until: rebalance_deadline(&roster, now) }
        };
        Self {
            roster,
            phase,
            promised: BTreeSet::new(),
            sessions,
            joining: BTreeMap::new(),
            syncing: BTreeMap::new(),
            is_unsaved: false,
            replies: Vec::new(),
        }
    }

    pub(crate) fn sync(
        &mut self,
        now: Instant,
        caller: Caller,
        mut assignments: BTreeMap<String, Bytes>,
        reply: Reply<Bytes>,
    ) {
        if let Err(error) = self.heartbeat(now, &caller) {
            return self.reply(reply, Err(error));
        }
        if !self.roster.is_assigned && caller.member == self.roster.leader {
            for (id, member) in &mut self.roster.members {
                member.assignment = assignments.remove(id).unwrap_or_default();
            }
            self.roster.is_assigned = true;
            self.is_unsaved = true;
            self.phase = Phase::Stable;
        }
        self.sessions.remove(&caller.member);
        if let Some(earlier) = self.syncing.insert(caller.member, reply) {
            self.reply(earlier, Err(Error::RebalanceInProgress));
        }
        if self.phase == Phase::Stable {
            for (id, reply) in take(&mut self.syncing) {
                self.renew_session(now, &id);
                self.reply(reply, Ok(self.roster.members[&id].assignment.clone()));
            }
        }
    }

    pub(crate) fn heartbeat(&mut self, now: Instant, caller: &Caller) -> Result<()> {
        self.roster.check(caller)?;
        self.renew_session(now, &caller.member);
        match self.phase {
            Phase::Preparing { .. } => Err(Error::RebalanceInProgress),
            _ => Ok(()),
        }
    }

    pub(crate) fn leave(&mut self, now: Instant, id: &String) -> Result<()> {
        if self.promised.remove(id) {
            self.sessions.remove(id);
            return Ok(());
        }
        if !self.roster.members.contains_key(id) {
            return Err(Error::UnknownMemberId);
        }
        self.remove(id, Error::UnknownMemberId);
        self.rebalance(now);
        Ok(())
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) {
        let mut late = Vec::new();
        while let Some(id) = self.sessions.pop_due(now) {
            let was_only_promised = self.promised.remove(&id);
            if !was_only_promised {
                late.push(id);
            }
        }
        if self.phase_deadline().is_some_and(|until| until <= now) {
            late.extend(self.roster.members.keys().filter(|id| !self.is_waiting(id)).cloned());
        }
        for id in &late {
            self.remove(id, Error::UnknownMemberId);
        }
        if !late.is_empty() {
            self.rebalance(now);
        }
    }

    /// Holds a reply until [`send_replies`](Self::send_replies).
    pub(crate) fn reply<T: Send + 'static>(&mut self, reply: Reply<T>, result: Result<T>) {
        // The member may have closed its connection.
        self.replies.push(Box::new(move |saved| _ = reply.send(saved.and(result))));
    }

    pub(super) fn take_unsaved(&mut self) -> Option<Roster> {
        take(&mut self.is_unsaved).then(|| self.roster.clone())
    }

    pub(super) fn send_replies(&mut self, saved: Result<()>) {
        for reply in self.replies.drain(..) {
            reply(saved);
        }
    }

    /// Returns `None` only for a group without members and promised ids.
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.sessions.earliest().into_iter().chain(self.phase_deadline()).min()
    }

    pub(crate) const fn roster(&self) -> &Roster {
        &self.roster
    }

    pub(crate) const fn state(&self) -> &'static str {
        match self.phase {
            Phase::Empty => "Empty",
            Phase::Preparing { .. } => "PreparingRebalance",
            Phase::Completing { .. } => "CompletingRebalance",
            Phase::Stable => "Stable",
        }
    }

    /// Begins a rebalance unless one is under way, and ends its first phase if all have joined.
    fn rebalance(&mut self, now: Instant) {
        if !matches!(self.phase, Phase::Preparing { .. }) {
            self.phase = Phase::Preparing { until: rebalance_deadline(&self.roster, now) };
        }
        for (id, reply) in take(&mut self.syncing) {
            self.renew_session(now, &id);
            self.reply(reply, Err(Error::RebalanceInProgress));
        }
        if self.joining.len() == self.roster.members.len() {
            self.begin_generation(now);
        }
    }

    /// Removes a member, and ends its waiting request with `error`.
    fn remove(&mut self, id: &String, error: Error) {
        self.roster.members.remove(id);
        self.sessions.remove(id);
        if let Some(joining) = self.joining.remove(id) {
            self.reply(joining.reply, Err(error));
        }
        if let Some(reply) = self.syncing.remove(id) {
            self.reply(reply, Err(error));
        }
    }

    fn renew_session(&mut self, now: Instant, id: &str) {
        if !self.is_waiting(id) {
            self.sessions.set(id.to_owned(), now + self.roster.members[id].session_timeout);
        }
    }

    fn is_waiting(&self, id: &str) -> bool {
        self.joining.contains_key(id) || self.syncing.contains_key(id)
    }

    const fn phase_deadline(&self) -> Option<Instant> {
        match self.phase {
            Phase::Preparing { until } | Phase::Completing { until } => Some(until),
            Phase::Empty | Phase::Stable => None,
        }
    }
}

fn rebalance_deadline(roster: &Roster, now: Instant) -> Instant {
    now + roster.members.values().map(|member| member.rebalance_timeout).max().unwrap_or_default()
}
