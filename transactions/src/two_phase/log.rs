//! Records, recovery and checkpoints. A running core and recovery apply records by the same code.
//!
//! ```text
//! log   .. commit 6, commit 7 | the open transactions | commit 8, "applied up to 7" ..
//!                             ^ first_needed, once the last of these records is durable
//! ```
//!
//! A replay may begin anywhere before `first_needed`, and may repeat records.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use quorate_core::{Instant, Outputs, WriteId};

use super::coordinator::Transaction;
use super::wire::{Branch, Counters, Entry, Phase, Record};
use super::{CommandError, Config, ConfigError, Delivery, Stats};
use crate::journal::Journal;
use crate::retry::Deadlines;
use crate::{Decision, TransactionId, TwoPhaseCommit};

/// A commit of this participant. It is delivered once its write is durable.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Commit {
    number: u64,
    id: TransactionId,
    /// The redo, until it is delivered.
    redo: Bytes,
    write: WriteId,
}

impl TwoPhaseCommit {
    /// Starts the core of a node from all `records` of its log, which are none at the first start.
    /// Takes O(records) time.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if a time is 0, or the records are incomplete or not those of this node.
    pub fn new(
        config: Config,
        records: impl IntoIterator<Item = Record>,
        now: Instant,
    ) -> Result<Self, ConfigError> {
        if config.vote_timeout.min(config.min_pause).is_zero() {
            return Err(ConfigError::ZeroTime);
        }
        let mut core = Self {
            config,
            counters: Counters::default(),
            last_id: TransactionId { coordinator: config.node, start: 0, number: 0 },
            transactions: BTreeMap::new(),
            work_bytes: 0,
            ended: Vec::new(),
            branches: BTreeMap::new(),
            redo_bytes: 0,
            commits: VecDeque::new(),
            delivered: 0,
            rewritten_after: None,
            deadlines: Deadlines::new(),
            journal: Journal::new(),
            outputs: Outputs::default(),
            stats: Stats::default(),
            now,
        };
        core.replay(records)?;
        core.last_id.start = core.last_id.start.saturating_add(1);
        core.persist(Entry::Started(config.node, core.counters));
        for (id, open) in core.branches.clone() {
            if open.branch.phase == Phase::Prepared {
                core.outputs.deliver(Delivery::InDoubt { id, redo: open.branch.redo });
            }
            core.report(id);
        }
        core.transactions.clone().into_keys().for_each(|id| core.announce_commit(id));
        Ok(core)
    }

    /// Notes that the application has made each [`Commit`](Delivery::Commit) up to that of `last`
    /// durable. Restarts no longer deliver them, and the storage drops their records. Without
    /// checkpoints, the log of a participant keeps all commits.
    ///
    /// A crash can take a checkpoint back. To apply each commit once, store `last` with the data,
    /// and call this method again directly after [`new`](Self::new). An error then means that the
    /// checkpoint had survived.
    ///
    /// # Errors
    ///
    /// [`CommandError`] if `last` is none of the newest `max_transactions` commits of this node, or
    /// an earlier checkpoint covers it.
    pub fn checkpoint(&mut self, last: TransactionId) -> Result<(), CommandError> {
        let error = CommandError::Status(last, self.branch_status(last));
        let is_last = |it: &&Commit| it.id == last && self.outputs.is_durable(it.write);
        let applied = self.commits.iter().find(is_last).ok_or(error)?.number;
        self.write(Entry::Started(self.config.node, Counters { applied, ..self.counters }));
        self.rewrite(0);
        Ok(())
    }

    /// Writes a record, and applies it.
    pub(super) fn write(&mut self, entry: Entry) {
        self.persist(entry.clone());
        self.apply(entry);
    }

    /// Returns the next commit to deliver, if it is durable.
    pub(super) fn next_commit(&mut self) -> Option<Delivery> {
        let next = self.commits.get_mut(self.delivered)?;
        self.outputs.is_durable(next.write).then_some(())?;
        let delivery = Delivery::Commit { id: next.id, redo: std::mem::take(&mut next.redo) };
        if self.delivered < self.config.max_transactions {
            self.delivered += 1;
        } else {
            self.commits.pop_front();
        }
        Some(delivery)
    }

    /// Writes the open transactions anew, if more than `min_records` records have been written
    /// since the last time, and if that costs less than these records did.
    pub(super) fn rewrite(&mut self, min_records: usize) {
        self.cut_if_applied();
        let cost = self.transactions.len() + self.branches.len() + self.redo_bytes / RECORD_BYTES;
        if self.rewritten_after.is_some() || self.journal.record_count <= cost.max(min_records) {
            return;
        }
        self.rewritten_after = Some((self.journal.last_write, self.counters.commit));
        let mut entries = vec![Entry::Started(self.config.node, self.counters)];
        entries.extend(self.transactions.iter().filter_map(|(id, open)| open.entry(*id)));
        let open = self.branches.iter().filter(|(_, it)| OPEN.contains(&it.branch.phase));
        entries.extend(open.map(|(id, it)| Entry::Branch(*id, it.branch.clone(), 0)));
        entries.into_iter().for_each(|entry| self.persist(entry));
        self.journal.record_count = 0;
        self.cut_if_applied();
    }

    fn cut_if_applied(&mut self) {
        if let Some((last, _)) = self.rewritten_after.take_if(|it| it.1 <= self.counters.applied) {
            self.journal.cut_after(last);
        }
    }

    fn persist(&mut self, entry: Entry) {
        // The end of a transaction only saves messages after a restart, so it is not written alone.
        let ended = (!self.ended.is_empty()).then(|| Entry::Ended(std::mem::take(&mut self.ended)));
        for entry in ended.into_iter().chain([entry]) {
            self.journal.last_write = self.outputs.persist(Record(self.last_id.start, entry));
            self.journal.record_count += 1;
        }
    }

    fn replay(&mut self, records: impl IntoIterator<Item = Record>) -> Result<(), ConfigError> {
        let mut phases = BTreeMap::new();
        for Record(start, entry) in records {
            self.journal.record_count += 1;
            match &entry {
                _ if start < self.last_id.start => continue,
                Entry::Started(node, _) if *node != self.config.node => {
                    return Err(ConfigError::OtherNode(*node));
                }
                // `None`, for a branch without a record so far, is less than each phase.
                Entry::Branch(_, it, _) if Some(&it.phase) <= phases.get(&it.number) => continue,
                Entry::Branch(_, it, _) => _ = phases.insert(it.number, it.phase),
                _ => {}
            }
            self.last_id.start = start;
            self.apply(entry);
            self.journal.take_ready(WriteId(0)).for_each(|id| _ = self.remove_branch(id));
        }
        let unapplied = self.counters.commit.checked_sub(self.counters.applied);
        (unapplied == Some(self.commits.len() as u64)).then_some(()).ok_or(ConfigError::Incomplete)
    }

    /// Changes the state as the last record says.
    fn apply(&mut self, entry: Entry) {
        let (write, counters) = (self.journal.last_write, &mut self.counters);
        match entry {
            Entry::Started(_, Counters { branch, commit, applied }) => {
                counters.branch = counters.branch.max(branch);
                counters.commit = counters.commit.max(commit);
                counters.applied = counters.applied.max(applied);
                let covered = self.commits.partition_point(|it| it.number <= applied);
                self.commits.drain(..covered);
                self.delivered = self.delivered.saturating_sub(covered);
            }
            Entry::Committed(id, nodes, branches) => {
                let branches = nodes.into_iter().zip(branches).collect();
                self.transactions.insert(id, Transaction { branches, write, ..Default::default() });
            }
            Entry::Ended(ids) => ids.iter().for_each(|id| _ = self.transactions.remove(id)),
            Entry::Branch(id, branch, number) => {
                counters.branch = counters.branch.max(branch.number);
                counters.commit = counters.commit.max(number);
                let is_commit = counters.applied < number;
                if !OPEN.contains(&branch.phase) {
                    self.journal.after_write(id);
                }
                let old = self.put_branch(id, branch).filter(|old| old.phase == Phase::Prepared);
                if let Some(Branch { redo, .. }) = old.filter(|_| is_commit) {
                    self.commits.push_back(Commit { number, id, redo, write });
                }
            }
        }
    }
}

/// The phases that a restart needs.
const OPEN: std::ops::Range<Phase> = Phase::Prepared..Phase::Decided(Decision::Abort);

/// The length of redo whose write costs about as much as one more record.
const RECORD_BYTES: usize = 1024;
