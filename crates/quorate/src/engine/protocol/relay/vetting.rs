//! The conditions that a request must meet before it is proposed.
//!
//! | request | condition |
//! |---|---|
//! | a command | every member that runs another version can read it without loss |
//! | a removal or demotion | the remaining voters that answer are a majority |
//!
//! The first condition is the *compatibility check*, called `Trial` in names. The documentation of
//! `StateMachine` explains it to users.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::{Instant, NodeId};

use super::message::{Body, TrialResult};
use super::probes::Peer;
use super::{Content, Delivery, Relay};
use crate::engine::error::WriteError;
use crate::engine::protocol::entry::Member;
use crate::engine::protocol::requests::Request;

/// The progress of one request.
#[derive(Clone, Debug)]
pub(super) struct Vetting {
    began_at: Instant,
    /// Only replies to later probes count.
    after_probe: u64,
    /// The last compatibility check that was sent to each member.
    trials: BTreeMap<NodeId, SentTrial>,
    /// The members that have read the command without a loss.
    accepted: BTreeSet<NodeId>,
}

#[derive(Clone, Copy, Debug)]
struct SentTrial {
    at: Instant,
    after_probe: u64,
}

#[derive(Debug)]
enum Verdict {
    Pass,
    Wait,
    Refuse(WriteError),
}

/// Whether a member is known to read the commands of this node.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Reader {
    /// It has the same binary.
    Trusted,
    /// It has another binary.
    Different,
    /// Its binary will be known soon.
    Unknown,
    /// It is silent, and its last known binary is not trusted.
    Absent,
}

impl Content {
    /// Returns whether this request must be vetted before it is proposed.
    pub(super) const fn needs_vetting(&self, are_all_trusted: bool) -> bool {
        match self {
            // Some member may run another binary, so the command needs compatibility checks.
            Self::Command(_) | Self::Keyed(..) | Self::Batch(_) => !are_all_trusted,
            // A removal must leave a working majority, unless it is forced.
            Self::Member { member, is_forced } => !member.is_voter() && !*is_forced,
            Self::MaxClients(_) | Self::KeyLimits(_) => false,
        }
    }
}

impl Relay {
    /// Sends the answer of the state to [`Delivery::Trial`].
    pub(crate) fn answer_trial(&mut self, writer: NodeId, request: Request, result: TrialResult) {
        self.send(writer, Body::TrialReply { request, result });
    }

    /// Returns whether a command needs no compatibility check, because all members are trusted.
    pub(super) fn are_all_trusted(&self) -> bool {
        self.other_members().all(|node| self.reader(node) == Reader::Trusted)
    }

    /// Begins to vet the open `request`.
    pub(super) fn begin_vetting(&mut self, request: Request) {
        let vetting = Vetting {
            began_at: self.now,
            after_probe: self.probes.number,
            trials: BTreeMap::new(),
            accepted: BTreeSet::new(),
        };
        // A removal needs fresh replies of the remaining voters.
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

    /// Handles the reply of `reader` to a compatibility check, or the answer of the state to
    /// [`Delivery::Echo`].
    pub(crate) fn handle_trial_result(
        &mut self,
        reader: NodeId,
        request: Request,
        result: TrialResult,
    ) {
        let Some(vetting) = self.open.vetted.get_mut(&request) else { return };
        if !vetting.trials.contains_key(&reader) {
            return;
        }
        match result {
            TrialResult::Accepted => {
                vetting.accepted.insert(reader);
                self.vet(request);
            }
            TrialResult::Refused(reason) => {
                self.end(request, WriteError::NotUpgraded { node: reader, reason });
            }
            // The reader would write other bytes. Only this binary can compare the two values.
            TrialResult::Echo(echo) => {
                if let Some(command) = self.open.content(request).and_then(Content::sole_command) {
                    let command = command.clone();
                    self.deliver(Delivery::Echo { reader, request, command, echo });
                }
            }
        }
    }

    fn vet(&mut self, request: Request) {
        let Some(content) = self.open.content(request).cloned() else { return };
        let verdict = match &content {
            Content::Command(_) | Content::Keyed(..) | Content::Batch(_) => {
                self.vet_commands(request, &content)
            }
            Content::Member { member, .. } => self.vet_removal(request, member),
            Content::MaxClients(_) | Content::KeyLimits(_) => Verdict::Pass,
        };
        match verdict {
            Verdict::Pass => self.open.approve(request),
            Verdict::Wait => {}
            Verdict::Refuse(error) => self.end(request, error),
        }
    }

    /// Passes once all running members, and a majority, read `content`. Sends the missing
    /// compatibility checks.
    fn vet_commands(&mut self, request: Request, content: &Content) -> Verdict {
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
        let due: Vec<NodeId> =
            awaited.into_iter().filter(|node| self.is_trial_due(vetting, *node)).collect();
        for node in due {
            // Each command has its own outcome, so the client must send them one by one.
            let Some(command) = content.sole_command() else {
                let reason = "it runs another version, so each command needs a compatibility check"
                    .to_owned();
                return Verdict::Refuse(WriteError::NotUpgraded { node, reason });
            };
            self.send(node, Body::Trial { request, command: command.clone() });
            let trial = SentTrial { at: self.now, after_probe: self.probes.number };
            if let Some(vetting) = self.open.vetted.get_mut(&request) {
                vetting.trials.insert(node, trial);
            }
        }
        Verdict::Wait
    }

    fn is_trial_due(&self, vetting: &Vetting, node: NodeId) -> bool {
        if self.reader(node) != Reader::Different {
            return false;
        }
        let Some(trial) = vetting.trials.get(&node) else { return true };
        // The compatibility check counts as lost if it is old, and the member has answered a later
        // probe.
        self.now >= trial.at + self.config.election_timeout.start
            && self.peer_after(node, trial.after_probe).is_some()
    }

    fn reader(&self, node: NodeId) -> Reader {
        // A reply from before a restart of the peer may name the wrong binary.
        let peer = self.peer(node).filter(|peer| peer.is_current());
        if peer.is_some_and(|peer| peer.reply.program == self.program) {
            return Reader::Trusted;
        }
        if self.is_silent(node) {
            return Reader::Absent;
        }
        match peer {
            Some(_) => Reader::Different,
            None => Reader::Unknown,
        }
    }

    /// Passes if the voters that remain, and have answered since the request began, are a majority.
    fn vet_removal(&self, request: Request, removed: &Member) -> Verdict {
        let Some(vetting) = self.open.vetted.get(&request) else { return Verdict::Wait };
        let voters = &self.raft.membership().voters;
        let stays = |node: &NodeId| *node != removed.node && !self.members.stops_voting(*node);
        let remaining: Vec<NodeId> = voters.iter().copied().filter(stays).collect();
        let can_vote = |node: NodeId| {
            if node == self.config.node {
                return self.can_vote();
            }
            self.peer_after(node, vetting.after_probe).is_some_and(Peer::can_vote)
        };
        let absent: Vec<NodeId> = remaining.iter().copied().filter(|it| !can_vote(*it)).collect();
        // Removing a node that does not vote never costs the majority.
        if !voters.contains(&removed.node) || 2 * absent.len() < remaining.len() {
            Verdict::Pass
        } else if self.now < vetting.began_at + self.config.election_timeout.end {
            Verdict::Wait
        } else {
            Verdict::Refuse(WriteError::NoMajority { absent })
        }
    }
}
