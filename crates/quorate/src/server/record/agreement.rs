//! Decides the next version of the record by one instance of Paxos. This module performs no I/O.
//!
//! Each host stores one `Agreement` in its catalog, and merges those of its peers into it. A stored
//! state is therefore also the only message: it is a promise, a vote, and news of a decision.
//!
//! ```text
//! proposer   prepare            -> a majority shows its ballot as `promised`
//!            propose            -> a majority shows its `proposal`, and no later promise
//!            decide             -> the other hosts copy the new `record`
//! ```
//!
//! The voters of one version decide the next, so any change of the voters is safe. Unlike a Raft
//! group, this needs no log, thread, directory or heartbeat, and changes of members are rare.
//!
//! Source: Lamport, "Paxos Made Simple" (2001), sections 2 and 3.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::NodeId;

use super::Record;

/// # Invariants
///
/// - Only a voter proposes, and it stores each step before any peer sees it. A host that has heard
///   from all voters therefore knows each ballot for which it may have voted.
/// - A proposal below `promised` is only knowledge, and counts as no vote.
#[derive(Clone, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct Agreement {
    /// The last decided version that this host knows.
    pub(crate) record: Record,
    /// The highest known ballot for the next version.
    pub(super) promised: Ballot,
    /// The known proposal with the highest ballot.
    pub(super) proposal: Option<Proposal>,
    /// Whether this host has started empty, and may have forgotten its votes.
    pub(crate) abstains: bool,
}

#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Ballot {
    pub(super) round: u64,
    /// Random, because a host that has lost its directory may use a round again.
    pub(super) nonce: u64,
}

#[derive(Clone, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Proposal {
    pub(super) ballot: Ballot,
    pub(super) record: Record,
}

/// The states that other hosts have reported during this run. An empty host has the default.
pub(crate) type Answers = BTreeMap<NodeId, Agreement>;

impl Agreement {
    pub(crate) fn merge(&mut self, other: &Self) {
        if other.record.version > self.record.version {
            *self = Self { abstains: self.abstains, ..other.clone() };
            return;
        }
        if other.record.version < self.record.version {
            return;
        }

        self.promised = self.promised.max(other.promised);
        self.proposal = self.proposal.take().max(other.proposal.clone());
        if self.record.version.number > 0 {
            // They differ only after two recoveries, or after a directory has gone back unnoticed.
            self.record = self.record.clone().max(other.record.clone());
            return;
        }

        // Each host with old data has listed the members that it knew.
        for (node, theirs) in &other.record.hosts {
            if self.record.hosts.get(node).is_none_or(|own| theirs > own) {
                self.record.hosts.insert(*node, theirs.clone());
            }
        }
    }

    /// Ends the abstention of `node` once the `answers` include all that it may have forgotten.
    pub(crate) fn catch_up(&mut self, node: NodeId, answers: &Answers) {
        self.merge_all(answers);

        // The proposal may be decided, and its voters may have gone on without the present ones.
        let mut voters = self.record.voters();
        voters.extend(self.proposal.iter().flat_map(|proposal| proposal.record.voters()));
        let has_heard_all = voters.iter().all(|it| *it == node || answers.contains_key(it));

        // Without a later version, a host that does not vote now has nothing to remember.
        let has_no_vote = !voters.contains(&node)
            && self.proposal.is_none()
            && self.has_majority(node, answers, |_| true);
        if has_heard_all || has_no_vote {
            self.abstains = false;
        }
    }

    /// Replaces the record without a majority.
    pub(crate) fn overrule(&mut self, edit: impl FnOnce(&mut Record)) {
        let mut record = std::mem::take(&mut self.record);
        edit(&mut record);
        *self = Self { record, ..Self::default() };
    }

    /// Begins a ballot at a host that [may propose](Self::may_propose).
    pub(super) const fn prepare(&mut self, nonce: u64) -> Ballot {
        self.promised = Ballot { round: self.promised.round.saturating_add(1), nonce };
        self.promised
    }

    /// Proposes `wanted`, or else an earlier proposal that may be decided. Changes only what the
    /// `answers` teach, unless a majority has promised `ballot`.
    pub(super) fn propose(
        &mut self,
        node: NodeId,
        ballot: Ballot,
        wanted: &Record,
        answers: &Answers,
    ) {
        self.merge_all(answers);
        if self.promised == ballot && self.has_majority(node, answers, |it| it.promised == ballot) {
            let record = self.proposal.take().map_or_else(|| wanted.clone(), |it| it.record);
            self.proposal = Some(Proposal { ballot, record });
        }
    }

    /// Makes the proposal of `ballot` the record, if a majority has voted for it.
    pub(super) fn decide(&mut self, node: NodeId, ballot: Ballot, answers: &Answers) {
        if self.has_majority(node, answers, |it| it.votes_for(ballot))
            && let Some(proposal) = self.proposal.take_if(|it| it.ballot == ballot)
        {
            *self = Self { record: proposal.record, ..Self::default() };
        }
        self.merge_all(answers);
    }

    pub(crate) fn may_propose(&self, node: NodeId) -> bool {
        !self.abstains && self.record.voters().contains(&node)
    }

    /// Returns whether a proposer may have died in the middle of a ballot.
    pub(crate) const fn has_proposal(&self) -> bool {
        self.proposal.is_some()
    }

    pub(super) fn votes_for(&self, ballot: Ballot) -> bool {
        self.promised == ballot && self.proposal.as_ref().is_some_and(|it| it.ballot == ballot)
    }

    /// Returns whether a majority of the voters has this record, and `agrees`. This state is that
    /// of `node`.
    pub(super) fn has_majority(
        &self,
        node: NodeId,
        answers: &Answers,
        agrees: impl Fn(&Self) -> bool,
    ) -> bool {
        2 * self.supporters(node, answers, agrees).len() > self.record.voters().len()
    }

    pub(super) fn supporters(
        &self,
        node: NodeId,
        answers: &Answers,
        agrees: impl Fn(&Self) -> bool,
    ) -> BTreeSet<NodeId> {
        let mut voters = self.record.voters();
        voters.retain(|voter| {
            let state = if *voter == node { Some(self) } else { answers.get(voter) };
            state.is_some_and(|it| !it.abstains && it.record == self.record && agrees(it))
        });
        voters
    }

    pub(super) fn merge_all(&mut self, answers: &Answers) {
        for answer in answers.values() {
            self.merge(answer);
        }
    }
}
