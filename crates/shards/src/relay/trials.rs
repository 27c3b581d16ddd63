//! The compatibility check of a command, before its node sends it to a leader.
//!
//! The rules and the code that reads the command are those of `Node`: see `StateMachine`. Replicas
//! move, so all members count, and not only those of the range. Members with the same binary give
//! the same answer, so one of them is asked. A silent member takes no part.
//!
//! Each replica also decodes its state of the key, which a newer binary may have written. The write
//! would halt that replica, while a refusal concerns only the key.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate::internal::TrialResult;
use quorate::{ClientError, NodeId};
use quorate_core::{Instant, exponential_backoff};

use super::Relay;
use crate::message::Note;
use crate::request::Requester;
use crate::state::Work;
use crate::vitals::Condition;

/// The progress of one command.
#[derive(Debug, Default)]
pub(super) struct Trial {
    /// The programs that have read the command without a loss.
    accepted: BTreeSet<u64>,
    /// The nodes that have accepted, and so also read their state of the key.
    accepted_by: BTreeSet<u32>,
    attempts: u32,
    repeat_at: Instant,
}

/// A member that was asked.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reader {
    pub(super) node: u32,
    pub(super) program: u64,
}

impl Relay {
    pub(crate) const fn needs_trials(&self) -> bool {
        !self.are_all_trusted
    }

    /// Returns whether all running binaries read `command`. Sends the questions that are due.
    pub(super) fn continue_trial(
        &mut self,
        id: u64,
        key: &Bytes,
        command: &Bytes,
        trial: &mut Trial,
    ) -> bool {
        if !self.needs_trials() {
            return true;
        }
        let Some(mut readers) = self.readers() else { return false };
        readers.retain(|program, _| !trial.accepted.contains(program));

        let replicas = self.catalog.locate(key).into_iter().flat_map(|listing| listing.replicas());
        let mut awaited = BTreeSet::from_iter(replicas.map(|replica| replica.node));
        awaited.retain(|node| self.answers_trials(*node) && !trial.accepted_by.contains(node));
        for nodes in readers.into_values() {
            if !nodes.iter().any(|node| awaited.contains(node)) {
                awaited.insert(nodes[trial.attempts as usize % nodes.len()]);
            }
        }
        if awaited.is_empty() {
            return true;
        }

        if self.now >= trial.repeat_at {
            for node in awaited {
                self.send(node, Note::Trial { id, key: key.clone(), command: command.clone() });
            }
            let first_pause = self.election_timeout() / 2;
            trial.repeat_at =
                self.now + exponential_backoff(first_pause, first_pause * 8, trial.attempts);
            trial.attempts += 1;
        }
        false
    }

    pub(super) fn handle_trial(&mut self, requester: Requester, key: Bytes, command: Bytes) {
        // The writer repeats its question, at another node if there is one.
        if !self.is_overloaded() {
            self.queue_work(Work::Trial { requester, key, command });
        }
    }

    pub(super) fn answer_trial(&mut self, requester: Requester, result: TrialResult) {
        let program = self.setup.program();
        self.send(requester.node, Note::TrialReply { id: requester.id, program, result });
    }

    pub(super) fn handle_verdict(&mut self, reader: Reader, id: u64, result: TrialResult) {
        let Some((command, trial)) = self.asking.trial_of(id) else { return };
        match result {
            TrialResult::Accepted => {
                trial.accepted.insert(reader.program);
                trial.accepted_by.insert(reader.node);
                self.asking.is_review_due = true;
            }
            TrialResult::Refused(reason) => {
                let node = NodeId(reader.node.into());
                self.end_request(id, Err(ClientError::NotUpgraded { node, reason }));
            }
            // The reader would write other bytes. Only this binary can compare the two values.
            TrialResult::Echo(echo) => {
                self.queue_work(Work::CompareEcho { reader, id, command, echo });
            }
        }
    }

    /// Returns the members that must read each command, by their binaries. Returns `None` while
    /// this node has not had the time to hear all members.
    pub(super) fn readers(&self) -> Option<BTreeMap<u64, Vec<u32>>> {
        if self.catalog.members.is_empty() {
            return None;
        }
        let has_listened = self.now >= self.listens_since() + self.election_timeout();

        let mut readers = BTreeMap::<u64, Vec<u32>>::new();
        for node in self.catalog.joined() {
            let Some(program) = self.program_of(node) else {
                if has_listened {
                    continue;
                }
                return None;
            };
            if program != self.setup.program() && self.answers_trials(node) {
                readers.entry(program).or_default().push(node);
            }
        }
        Some(readers)
    }

    /// Decides again whether commands need compatibility checks.
    pub(super) fn review_programs(&mut self) {
        // A silent member counts too: it may be the last step of a rollback.
        let has_unreadable_states =
            self.all_vitals().any(|(_, vitals)| vitals.has_unreadable_states);
        self.are_all_trusted =
            self.readers().is_some() && !self.is_upgrading() && !has_unreadable_states;
    }

    /// Returns whether a member has last run another binary than this node.
    pub(super) fn is_upgrading(&self) -> bool {
        self.catalog.joined().any(|node| self.has_other_program(node))
    }

    /// Makes all nodes check each write from now on, until this node is restarted.
    pub(super) const fn handle_unreadable_state(&mut self) {
        self.health.is_news |= !self.health.own.has_unreadable_states;
        self.health.own.has_unreadable_states = true;
    }

    /// A state that hangs or stops answers no compatibility check.
    fn answers_trials(&self, node: u32) -> bool {
        self.is_reachable(node) && self.condition_of(node) == Condition::Working
    }
}
