//! The conditions that a request must meet before it is proposed.
//!
//! | request | condition |
//! |---|---|
//! | a command | every member with another program reads it without a loss: a *trial* |
//! | a form of version 2 | no member runs an older version of this crate |
//! | a removal | the remaining voters that answer are a majority |
//!
//! A silent member takes no part in a trial. Otherwise, restarting the last old node of a rolling
//! upgrade would stop all writes.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_core::{Instant, NodeId};

use super::message::{Body, TrialResult};
use super::{Content, Delivery, Event, Relay};
use crate::codec;
use crate::entry::Member;
use crate::error::WriteError;
use crate::identity::Identity;
use crate::requests::Request;

/// The progress of one request.
#[derive(Clone, Debug)]
pub(super) struct Vetting {
    began_at: Instant,
    /// Replies count if they answer a probe after this one.
    after: u64,
    /// The members that got a trial: when, and after which probe.
    asked: BTreeMap<NodeId, (Instant, u64)>,
    accepted: BTreeSet<NodeId>,
}

#[derive(Debug)]
enum Verdict {
    Pass,
    Wait,
    Refuse(WriteError),
}

/// How a member relates to the commands of this node.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Reader {
    /// It has the same program, or an older version of this crate, which knows no trials.
    Trusted,
    /// It has another program.
    Different,
    /// Its program will be known soon.
    Unknown,
    /// It is silent or empty, and its last known program is not trusted.
    Absent,
}

impl Relay {
    /// Sends the answer of the state to [`Delivery::Trial`].
    pub(crate) fn answer_trial(&mut self, writer: NodeId, request: Request, result: TrialResult) {
        self.send(writer, Body::TrialReply { request, result });
    }

    /// Notes once that all members read version 2 of the formats. Older programs cannot return
    /// afterwards.
    pub(super) fn check_upgrade(&mut self) {
        if self.is_upgraded || !self.is_identified() {
            return;
        }
        let is_random = self.identity.as_ref().is_some_and(Identity::is_random);
        // The members are only known once the node has caught up.
        if is_random || (self.reads.is_current && self.old_member().is_none()) {
            self.is_upgraded = true;
            self.notify(Event::Upgraded);
        }
    }

    /// Returns whether a command needs no trial, because all members are trusted.
    pub(super) fn are_all_trusted(&self) -> bool {
        self.other_members().all(|node| self.reader(node) == Reader::Trusted)
    }

    /// Returns whether `content` must be vetted before it is proposed.
    pub(super) fn needs_vetting(&self, content: &Content, are_all_trusted: bool) -> bool {
        match content {
            Content::Command(_) if !are_all_trusted => true,
            Content::Member { member, is_forced } => !member.is_added && !is_forced,
            Content::Command(_) | Content::MaxClients(_) => self.needs_upgrade(content),
        }
    }

    /// Begins to vet the open `request`.
    pub(super) fn begin_vetting(&mut self, request: Request) {
        let vetting = Vetting {
            began_at: self.now,
            after: self.probes.number,
            asked: BTreeMap::new(),
            accepted: BTreeSet::new(),
        };
        if matches!(self.open.content(request), Some(Content::Member { .. })) {
            self.probes.is_due = true;
        }
        self.open.begin_vetting(request, vetting);
        self.vet(request);
    }

    pub(super) fn vet_all(&mut self) {
        for request in self.open.vetted.keys().copied().collect::<Vec<_>>() {
            self.vet(request);
        }
    }

    /// Handles the reply of `reader` to a trial, or the answer of the state to [`Delivery::Echo`].
    pub(crate) fn handle_trial_result(
        &mut self,
        reader: NodeId,
        request: Request,
        result: TrialResult,
    ) {
        let vetting = self.open.vetted.get_mut(&request);
        let Some(vetting) = vetting.filter(|it| it.asked.contains_key(&reader)) else { return };
        match result {
            TrialResult::Accepted => {
                vetting.accepted.insert(reader);
                self.vet(request);
            }
            TrialResult::Refused(reason) => {
                self.end(request, WriteError::NotUpgraded { node: reader, reason });
            }
            TrialResult::Echo(echo) => {
                if let Some(Content::Command(command)) = self.open.content(request).cloned() {
                    self.deliver(Delivery::Echo { reader, request, command, echo });
                }
            }
        }
    }

    fn vet(&mut self, request: Request) {
        let Some(content) = self.open.content(request).cloned() else { return };
        let verdict = match &content {
            _ if self.needs_upgrade(&content) => self.vet_upgrade(),
            Content::Command(command) => self.vet_command(request, command),
            Content::Member { member, .. } => self.vet_removal(request, member),
            Content::MaxClients(_) => Verdict::Pass,
        };
        match verdict {
            Verdict::Pass => self.open.approve(request),
            Verdict::Wait => {}
            Verdict::Refuse(error) => self.end(request, error),
        }
    }

    fn needs_upgrade(&self, content: &Content) -> bool {
        match content {
            _ if self.is_upgraded => false,
            Content::Command(command) => codec::has_prefix(command),
            Content::Member { .. } => false,
            Content::MaxClients(_) => true,
        }
    }

    /// Returns a member that has not shown that it reads version 2 of the formats.
    fn old_member(&self) -> Option<NodeId> {
        self.other_members().find(|node| self.peer(*node).is_none_or(|it| it.program().is_none()))
    }

    fn vet_upgrade(&self) -> Verdict {
        let Some(node) = self.old_member() else { return Verdict::Wait };
        let reason = match self.peer(node) {
            Some(_) => "it runs an older version of quorate",
            None if self.is_silent(node) => "it is silent, and may run an older version of quorate",
            None => return Verdict::Wait,
        };
        Verdict::Refuse(WriteError::NotUpgraded { node, reason: reason.to_owned() })
    }

    /// Sends the trials that are due.
    fn vet_command(&mut self, request: Request, command: &Bytes) -> Verdict {
        let Some(vetting) = self.open.vetted.get(&request) else { return Verdict::Wait };
        let accepts = |node| {
            node == self.config.node
                || vetting.accepted.contains(&node)
                || self.reader(node) == Reader::Trusted
        };
        let is_awaited = |node: &NodeId| !accepts(*node) && self.reader(*node) != Reader::Absent;
        let awaited: Vec<NodeId> = self.other_members().filter(is_awaited).collect();
        if awaited.is_empty() && self.is_majority(accepts) {
            return Verdict::Pass;
        }
        // A trial is lost if the member has answered a later probe some time ago.
        let is_due = |node: &NodeId| match vetting.asked.get(node) {
            _ if self.reader(*node) != Reader::Different => false,
            Some((at, probe)) => {
                self.now >= *at + self.config.election_timeout.start
                    && self.peer_after(*node, *probe).is_some()
            }
            None => true,
        };
        for node in awaited.into_iter().filter(is_due).collect::<Vec<_>>() {
            self.send(node, Body::Trial { request, command: command.clone() });
            if let Some(vetting) = self.open.vetted.get_mut(&request) {
                vetting.asked.insert(node, (self.now, self.probes.number));
            }
        }
        Verdict::Wait
    }

    fn reader(&self, node: NodeId) -> Reader {
        let peer = self.peer(node);
        let is_trusted = peer.is_some_and(|it| it.program().is_none_or(|it| it == self.program));
        match peer {
            Some(peer) if is_trusted && peer.is_current() => Reader::Trusted,
            _ if self.is_silent(node) => Reader::Absent,
            Some(peer) if peer.is_current() && peer.identity.is_none() => Reader::Absent,
            Some(peer) if peer.is_current() => Reader::Different,
            _ => Reader::Unknown,
        }
    }

    /// Passes if the voters that remain, and have answered since the request began, are a majority.
    fn vet_removal(&self, request: Request, removed: &Member) -> Verdict {
        let Some(vetting) = self.open.vetted.get(&request) else { return Verdict::Wait };
        let voters = &self.raft.membership().voters;
        let stays = |node: &NodeId| *node != removed.node && !self.members.is_leaving(*node);
        let remaining: Vec<NodeId> = voters.iter().copied().filter(stays).collect();
        let can_vote = |node: NodeId| match self.peer_after(node, vetting.after) {
            _ if node == self.config.node => self.can_vote(),
            Some(peer) => {
                peer.has_entries() && peer.reply.details.as_ref().is_none_or(|it| it.can_vote)
            }
            None => false,
        };
        let absent: Vec<NodeId> = remaining.iter().copied().filter(|it| !can_vote(*it)).collect();
        if !voters.contains(&removed.node) || 2 * absent.len() < remaining.len() {
            Verdict::Pass
        } else if self.now < vetting.began_at + self.config.election_timeout.end {
            Verdict::Wait
        } else {
            Verdict::Refuse(WriteError::NoMajority { absent })
        }
    }
}
