//! Detects that a node has lost its log. The documentation of the parent module has the method.

use std::collections::BTreeMap;

use quorate_core::{Instant, NodeId};

use super::wire::{Body, Entry, Message, NO_FINGERPRINT};
use super::{Event, Handled};
use crate::fingerprint::fingerprint;
use crate::{TransactionId, TwoPhaseCommit};

/// The first requests and votes of the first generation of a log. The log has no earlier ones, so
/// a message that contradicts them belongs to another log.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct FirstMessages {
    /// The fingerprint of the work, by the number of the transaction and the participant.
    asked: BTreeMap<(u64, NodeId), u64>,
    /// The transaction of each branch.
    voted: BTreeMap<u64, TransactionId>,
}

/// The log to which a number in a message belongs.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Origin {
    ThisLog,
    /// A former log with the same range, or a core that has replaced this one on the same log.
    SameRange,
    /// A former log with another range.
    OtherRange,
}

/// The state of a commit that names a vote which this log does not have.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum LostVote {
    /// The commit has arrived once, and may be meant for a successor of this core.
    Suspected,
    /// The event is out, and the node waits for its operator.
    Reported,
}

impl TwoPhaseCommit {
    /// Chooses the ranges of a log without records.
    pub(super) fn begin_log(&mut self) {
        let log = log_id(self.config.seed, self.now);
        self.last_id.generation = log * GENERATIONS_PER_LOG;
        self.counters.first_branch = log * BRANCHES_PER_LOG;
        self.counters.branch = self.counters.first_branch;
        self.first_messages = Some(FirstMessages::default());
    }

    pub(super) fn remember_requests(&mut self, id: TransactionId) {
        let Some(first_messages) = &mut self.first_messages else { return };
        if first_messages.asked.len() < REMEMBERED_MAX {
            for (node, work) in &self.transactions[&id].unvoted {
                first_messages.asked.insert((id.number, *node), fingerprint(0, work));
            }
        }
    }

    pub(super) fn remember_vote(&mut self, id: TransactionId, branch: u64) {
        if let Some(first_messages) = &mut self.first_messages
            && first_messages.voted.len() < REMEMBERED_MAX
        {
            first_messages.voted.insert(branch, id);
        }
    }

    /// Returns the log that has asked `from` for a yes vote on the work with `hash`.
    pub(super) fn origin_of_vote(&self, from: NodeId, id: TransactionId, hash: u64) -> Origin {
        let open = self.transactions.get(&id);
        if open.is_none() && id.generation.abs_diff(self.last_id.generation) >= GENERATIONS_PER_LOG
        {
            return Origin::OtherRange;
        }
        let is_own = if id > self.last_id {
            // This log has not used the id yet.
            false
        } else if let Some(work) = open.and_then(|open| open.unvoted.get(&from)) {
            // The vote is awaited, but it must be for the same work.
            hash == NO_FINGERPRINT || hash == fingerprint(0, work)
        } else {
            self.may_have_asked(from, id, hash)
        };
        if is_own { Origin::ThisLog } else { Origin::SameRange }
    }

    /// Returns `false` if the remembered requests prove that this log has not sent `from` the work
    /// with `hash` in `id`.
    fn may_have_asked(&self, from: NodeId, id: TransactionId, hash: u64) -> bool {
        let Some(FirstMessages { asked, .. }) = &self.first_messages else { return true };
        let Some(&(last_remembered, _)) = asked.keys().next_back() else { return true };
        if id.generation != self.last_id.generation || id.number > last_remembered {
            return true;
        }
        asked.get(&(id.number, from)).is_some_and(|own| hash == NO_FINGERPRINT || hash == *own)
    }

    /// Handles a vote that another log has asked for. It stays undecided, and both nodes report it.
    pub(super) fn handle_orphan(&mut self, from: NodeId, id: TransactionId, origin: Origin) {
        if origin == Origin::SameRange {
            self.abort_without(id, from);
            self.change_range();
        }
        self.stats.lost_logs += 1;
        self.outputs.event(Event::Orphaned { id, participant: from });
        self.send(from, Message { id, body: Body::Orphaned }, self.generation_write);
    }

    /// Returns the log that has voted for `id` with `branch`.
    pub(super) fn origin_of_branch(&self, id: TransactionId, branch: u64) -> Origin {
        let last = self.counters.branch;
        if branch <= self.counters.first_branch || branch.saturating_sub(last) >= BRANCHES_PER_LOG {
            return Origin::OtherRange;
        }
        let voted = self
            .first_messages
            .as_ref()
            .and_then(|first_messages| first_messages.voted.get(&branch));
        // This log has not used the number yet, or has used it for another transaction, or has
        // found the vote missing before.
        let is_foreign = branch > last
            || voted.is_some_and(|own| *own != id)
            || self.lost_votes.contains_key(&id);
        if is_foreign { Origin::SameRange } else { Origin::ThisLog }
    }

    /// Handles a commit that names the vote of another log. Without an acknowledgement, the
    /// coordinator keeps the commit, and can still complete it if that log comes back.
    pub(super) fn handle_lost_vote(&mut self, id: TransactionId, origin: Origin) -> Handled {
        let known = self.lost_votes.get(&id).copied();
        if known.is_none() && self.lost_votes.len() >= self.config.max_transactions {
            self.stats.dropped_over_limit += 1;
            return Handled::Accepted;
        }
        if known.is_none() && origin == Origin::SameRange {
            // The commit may be meant for a successor of this core. A repeat shows that none
            // answers.
            self.lost_votes.insert(id, LostVote::Suspected);
            return Handled::Ignored;
        }
        self.lost_votes.insert(id, LostVote::Reported);
        if known != Some(LostVote::Reported) {
            self.stats.lost_logs += 1;
            self.outputs.event(Event::LostVote { id, participant: self.config.node });
        }
        self.send(id.coordinator, Message { id, body: Body::LostVote }, self.generation_write);
        Handled::Accepted
    }

    /// Continues in a later range, so that no id of the present one is used again or presumed to be
    /// aborted, also after a restart.
    #[doc(hidden)]
    pub fn change_range(&mut self) {
        // At least two ranges, so that `origin_of_vote` finds each old id a whole range away.
        let distance = 2 + log_id(self.last_id.generation, self.now);
        let log = self.last_id.generation / GENERATIONS_PER_LOG + distance;
        self.last_id.generation = log.saturating_mul(GENERATIONS_PER_LOG).saturating_add(1);
        self.last_id.number = 0;
        self.undecided_from = 0;
        if let Some(first_messages) = &mut self.first_messages {
            first_messages.asked.clear();
        }
        self.write(Entry::Started(self.config.node, self.counters));
        self.generation_write = self.journal.last_write;
    }
}

/// Returns the first generation of a node that starts at `now` without a log.
pub(crate) fn first_generation(seed: u64, now: Instant) -> u64 {
    log_id(seed, now) * GENERATIONS_PER_LOG + 1
}

/// Returns the number of the range of a new log.
fn log_id(seed: u64, now: Instant) -> u64 {
    if seed == 0 && now.as_nanos() == 0 {
        // Short ids for tests and examples.
        return 0;
    }
    fingerprint(seed, &now.as_nanos().to_le_bytes()) % LOGS
}

/// The number of ranges, and their sizes. They are powers of ten, so that printed ids are readable.
/// A log that outgrows its range of branches only risks sharing numbers with another log.
const LOGS: u64 = 1_000_000_000;
const GENERATIONS_PER_LOG: u64 = 1_000_000;
const BRANCHES_PER_LOG: u64 = 1_000_000_000;

/// The number of requests, and of votes, that the first generation remembers.
const REMEMBERED_MAX: usize = 1024;
