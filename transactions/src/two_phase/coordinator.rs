//! The coordinator: collects votes, decides, and repeats a commit until all have acknowledged it.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::{Instant, NodeId, WriteId};

use super::wire::{ANY_BRANCH, Body, Entry, Message};
use super::{CommandError, CommitError, Config, Delivery, Event, Role, STARTED, Status};
use crate::{Decision, TransactionId as Id, TwoPhaseCommit};

/// An open transaction at its coordinator. It is committed if no vote is missing.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Transaction {
    /// The work of the participants that have not voted.
    pub(super) unvoted: BTreeMap<NodeId, Bytes>,
    /// The branches of the participants that have voted yes, and have not acknowledged.
    pub(super) branches: BTreeMap<NodeId, u64>,
    /// The write of the commit.
    pub(super) write: WriteId,
    pub(super) votes_until: Instant,
    /// How often the requests for votes, or later the commit, were sent.
    pub(super) attempts: u32,
}

impl Transaction {
    /// Returns the record of the commit, if no vote is missing.
    pub(super) fn entry(&self, id: Id) -> Option<Entry> {
        let (nodes, branches) = self.branches.iter().unzip();
        self.unvoted.is_empty().then_some(Entry::Committed(id, nodes, branches))
    }
}

impl TwoPhaseCommit {
    /// Begins a transaction with one piece of work for each participant. This node may be one of
    /// them. [`Delivery::Decided`] reports the end.
    ///
    /// After a crash, only commits are reported. A caller that has got no decision finds it in the
    /// data of a participant. If the crash comes before the first write of this core is durable,
    /// nothing was sent, and the next start uses the same ids.
    ///
    /// # Errors
    ///
    /// [`CommitError`] if the work is invalid or a limit is reached.
    pub fn commit(
        &mut self,
        now: Instant,
        work: impl IntoIterator<Item = (NodeId, Bytes)>,
    ) -> Result<Id, CommitError> {
        let unvoted = self.config.collect(work)?;
        let bytes = self.work_bytes + unvoted.values().map(Bytes::len).sum::<usize>();
        let Config { max_transactions, max_bytes, .. } = self.config;
        if max_transactions <= self.transactions.len() || max_bytes < bytes {
            return Err(CommitError::Full);
        }
        self.now = self.now.max(now);
        self.work_bytes = bytes;
        self.last_id.number += 1;
        let id = self.last_id;
        let votes_until = self.now + self.config.vote_timeout;
        self.transactions.insert(id, Transaction { unvoted, votes_until, ..Default::default() });
        self.send_round(id);
        Ok(id)
    }

    /// Aborts a transaction that this node coordinates, and that still lacks a vote.
    ///
    /// # Errors
    ///
    /// [`CommandError`] if the transaction is unknown, or its commit is written or being written.
    pub fn abort(&mut self, now: Instant, id: Id) -> Result<(), CommandError> {
        if self.transactions.get(&id).is_none_or(|it| it.unvoted.is_empty()) {
            return Err(CommandError::Status(id, self.transaction_status(id)));
        }
        self.now = self.now.max(now);
        self.end_without_record(id, Decision::Abort);
        Ok(())
    }

    /// Sends the messages that `id` has no answer to, or aborts it if its time for votes has ended.
    pub(super) fn send_round(&mut self, id: Id) {
        let Some(open) = self.transactions.get_mut(&id) else { return };
        open.attempts = open.attempts.saturating_add(1);
        let Transaction { unvoted, branches, write, votes_until, attempts } = open.clone();
        let mut repeat_at = self.repeat_at(id, attempts);
        if unvoted.is_empty() {
            for (node, branch) in branches {
                self.send(node, Message(id, Body::Decide(branch, Decision::Commit)), write);
            }
        } else if votes_until <= self.now {
            return self.end_without_record(id, Decision::Abort);
        } else {
            repeat_at = repeat_at.min(votes_until);
            for (node, work) in unvoted {
                self.send(node, Message(id, Body::Prepare(work)), STARTED);
            }
        }
        self.deadlines.set((id, Role::Coordinator), repeat_at);
    }

    pub(super) fn handle_vote(&mut self, from: NodeId, id: Id, vote: &Body) -> Option<()> {
        // A later start belongs to a core that has replaced this one, and may have committed.
        (id <= self.last_id).then_some(())?;
        let open = self.transactions.get(&id);
        if open.is_some_and(|it| !it.unvoted.is_empty()) {
            return self.count_vote(from, id, vote);
        }
        let &Body::Yes(branch) = vote else { return None };
        // While the commit is being written, a crash decides whether it counts.
        open.is_none_or(|it| self.outputs.is_durable(it.write)).then_some(())?;
        let is_committed = open.and_then(|it| it.branches.get(&from)) == Some(&branch);
        let decision = if is_committed { Decision::Commit } else { Decision::Abort };
        self.send(from, Message(id, Body::Decide(branch, decision)), STARTED);
        Some(())
    }

    pub(super) fn handle_acknowledge(&mut self, from: NodeId, id: Id, body: &Body) -> Option<()> {
        if self.transaction_status(id) == Status::Committed {
            let branches = &mut self.transactions.get_mut(&id)?.branches;
            branches.remove(&from)?;
            if branches.is_empty() {
                self.transactions.remove(&id);
                self.deadlines.remove((id, Role::Coordinator));
                self.ended.push(id);
            }
        } else if *body != Body::Mixed || self.transactions.contains_key(&id) {
            // An aborted transaction is forgotten at once, so its `Mixed` cannot be checked.
            return None;
        }
        if *body == Body::Mixed && from != self.config.node {
            self.outputs.event(Event::Mixed(id, from));
        }
        Some(())
    }

    pub(super) fn transaction_status(&self, id: Id) -> Status {
        let Some(open) = self.transactions.get(&id) else { return Status::Unknown };
        let is_committed = open.unvoted.is_empty() && self.outputs.is_durable(open.write);
        if is_committed { Status::Committed } else { Status::Active }
    }

    fn count_vote(&mut self, from: NodeId, id: Id, vote: &Body) -> Option<()> {
        let open = self.transactions.get_mut(&id)?;
        self.work_bytes -= open.unvoted.remove(&from)?.len();
        if let Body::Yes(branch) = vote {
            open.branches.insert(from, *branch);
        }
        if *vote == Body::No {
            self.end_without_record(id, Decision::Abort);
        } else if open.unvoted.is_empty() && open.branches.is_empty() {
            // All participants have only read, so none of them will ask for the decision.
            self.end_without_record(id, Decision::Commit);
        } else if let Some(entry) = open.entry(id) {
            self.write(entry);
            self.announce_commit(id);
        }
        Some(())
    }

    /// Tells the application and the participants, once the commit of `id` is durable.
    pub(super) fn announce_commit(&mut self, id: Id) {
        self.outputs.deliver_when_durable(Delivery::Decided { id, decision: Decision::Commit });
        self.send_round(id);
    }

    fn end_without_record(&mut self, id: Id, decision: Decision) {
        let open = self.transactions.remove(&id).expect("the caller has found the transaction");
        self.deadlines.remove((id, Role::Coordinator));
        self.work_bytes -= open.unvoted.values().map(Bytes::len).sum::<usize>();
        self.outputs.deliver(Delivery::Decided { id, decision });
        for node in open.unvoted.into_keys().chain(open.branches.into_keys()) {
            self.send(node, Message(id, Body::Decide(ANY_BRANCH, decision)), STARTED);
        }
    }
}
