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
use quorate_core::{Deadlines, Instant, Outputs, WriteId};

use super::coordinator::Transaction;
use super::links::Links;
use super::wire::{Branch, Counters, Entry, Phase, Record};
use super::{CommandError, Config, ConfigError, Delivery, Stats};
use crate::journal::Journal;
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

/// The state of the log just before the open transactions were written anew.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Rewrite {
    /// The records up to this write are obsolete once the application has applied `last_commit`.
    last_write: WriteId,
    last_commit: u64,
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
        config.check()?;
        let mut core = Self {
            config,
            counters: Counters::default(),
            last_id: TransactionId { coordinator: config.node, generation: 0, number: 0 },
            generation_write: WriteId(1),
            undecided_from: 0,
            first_messages: None,
            lost_votes: BTreeMap::new(),
            transactions: BTreeMap::new(),
            work_bytes: 0,
            ended: Vec::new(),
            branches: BTreeMap::new(),
            redo_bytes: 0,
            commits: VecDeque::new(),
            delivered: 0,
            pending_rewrite: None,
            deadlines: Deadlines::new(),
            links: Links::default(),
            journal: Journal::new(),
            outputs: Outputs::default(),
            stats: Stats::default(),
            now,
        };
        core.replay(records)?;
        if core.journal.record_count == 0 {
            core.begin_log();
        }
        // A new generation, so that no transaction id is used twice.
        core.last_id.generation = core.last_id.generation.saturating_add(1);
        core.persist(Entry::Started(config.node, core.counters));
        // As a participant, take the locks again, and ask for missing decisions.
        for (id, open) in core.branches.clone() {
            if open.branch.phase == Phase::Prepared {
                core.outputs.deliver(Delivery::InDoubt { id, redo: open.branch.redo });
            }
            core.report_phase(id);
        }
        // As a coordinator, complete the commits. All other transactions are presumed aborted.
        for id in Vec::from_iter(core.transactions.keys().copied()) {
            core.announce_commit(id);
        }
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
        self.persist_ended();
        self.cut_if_applied(applied);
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
        if !self.outputs.is_durable(next.write) {
            return None;
        }
        let delivery = Delivery::Commit { id: next.id, redo: std::mem::take(&mut next.redo) };
        if self.delivered < self.config.max_transactions {
            self.delivered += 1;
        } else {
            // Only the newest commits are kept for `checkpoint`, which bounds the memory.
            self.commits.pop_front();
        }
        Some(delivery)
    }

    /// Writes the open transactions anew, if more than `min_records` records have been written
    /// since the last time, and if that costs less than these records did.
    pub(super) fn rewrite(&mut self, min_records: usize) {
        let cost = self.transactions.len() + self.branches.len() + self.redo_bytes / RECORD_BYTES;
        if self.pending_rewrite.is_some() || self.journal.record_count <= cost.max(min_records) {
            return;
        }
        self.persist_ended();
        self.pending_rewrite = Some(Rewrite {
            last_write: self.journal.last_write,
            last_commit: self.counters.commit,
        });
        let mut entries = vec![Entry::Started(self.config.node, self.counters)];
        entries.extend(self.transactions.iter().filter_map(|(id, open)| open.commit_entry(*id)));
        for (id, open) in &self.branches {
            if OPEN_PHASES.contains(&open.branch.phase) {
                entries.push(Entry::Branch { id: *id, branch: open.branch.clone(), commit: 0 });
            }
        }
        let count = entries.len();
        for (position, entry) in (1..).zip(entries) {
            if position == count {
                // Only the last record of the rewrite may declare the older records obsolete.
                self.cut_if_applied(self.counters.applied);
            }
            self.persist(entry);
        }
        self.journal.record_count = 0;
    }

    /// Makes the next record declare the records before the last rewrite obsolete, if the
    /// application has `applied` all commits among them.
    fn cut_if_applied(&mut self, applied: u64) {
        if let Some(rewrite) = self.pending_rewrite
            && rewrite.last_commit <= applied
        {
            self.pending_rewrite = None;
            self.journal.cut_with_next_write(rewrite.last_write);
        }
    }

    fn persist(&mut self, entry: Entry) {
        self.persist_ended();
        self.append(entry);
    }

    /// The end of a transaction only saves messages after a restart, so it is written only in front
    /// of another record.
    fn persist_ended(&mut self) {
        if !self.ended.is_empty() {
            let ids = std::mem::take(&mut self.ended);
            self.append(Entry::Ended(ids));
        }
    }

    fn append(&mut self, entry: Entry) {
        let position = Some(self.journal.next_position());
        self.outputs.persist(Record { start: self.last_id.generation, position, entry });
    }

    /// Restores the state from the records of former generations.
    fn replay(&mut self, records: impl IntoIterator<Item = Record>) -> Result<(), ConfigError> {
        let mut phases = BTreeMap::<u64, Phase>::new();
        for Record { start, position, entry } in records {
            if let Entry::Started(node, _) = entry
                && node != self.config.node
            {
                return Err(ConfigError::OtherNode(node));
            }
            // A core that was replaced has written this record late.
            if start < self.last_id.generation {
                self.journal.note_replayed(None);
                continue;
            }
            self.journal.note_replayed(position);
            if let Entry::Branch { branch, .. } = &entry {
                // Phases only advance, so a record that does not advance its branch is a repeat.
                if phases.get(&branch.number).is_some_and(|last| branch.phase <= *last) {
                    continue;
                }
                phases.insert(branch.number, branch.phase);
            }
            self.last_id.generation = start;
            self.apply(entry);
            self.remove_finished_branches(WriteId(0));
        }
        // Each commit after the last checkpoint must have been found, together with its redo.
        let unapplied = self.counters.commit.checked_sub(self.counters.applied);
        if self.journal.missing().is_some() || unapplied != Some(self.commits.len() as u64) {
            return Err(ConfigError::Incomplete);
        }
        Ok(())
    }

    /// Changes the state as the last record says.
    fn apply(&mut self, entry: Entry) {
        let write = self.journal.last_write;
        let counters = &mut self.counters;
        match entry {
            // A new generation or a checkpoint. Records may be repeated, so counters only rise.
            Entry::Started(_, Counters { first_branch, branch, commit, applied }) => {
                counters.first_branch = counters.first_branch.max(first_branch);
                counters.branch = counters.branch.max(branch);
                counters.commit = counters.commit.max(commit);
                counters.applied = counters.applied.max(applied);
                let covered = self.commits.partition_point(|it| it.number <= applied);
                self.commits.drain(..covered);
                self.delivered = self.delivered.saturating_sub(covered);
            }
            // The coordinator keeps a commit until all participants have acknowledged it.
            Entry::Committed { id, nodes, branches } => {
                let branches = nodes.into_iter().zip(branches).collect();
                self.transactions.insert(id, Transaction { branches, write, ..Default::default() });
            }
            Entry::Ended(ids) => {
                for id in ids {
                    self.transactions.remove(&id);
                }
            }
            // A branch of this participant has a new phase.
            Entry::Branch { id, branch, commit: number } => {
                counters.branch = counters.branch.max(branch.number);
                counters.commit = counters.commit.max(number);
                let is_commit = number > counters.applied;
                if !OPEN_PHASES.contains(&branch.phase) {
                    // The branch is finished, and is removed once this record is durable.
                    self.journal.after_write(id);
                }
                let old = self.put_branch(id, branch);
                // The record of a commit has no redo. The redo is that of the yes vote.
                if is_commit && let Some(Branch { phase: Phase::Prepared, redo, .. }) = old {
                    self.commits.push_back(Commit { number, id, redo, write });
                }
            }
        }
    }
}

/// The phases that a restart needs: `Prepared`, `Resolved` and `Mixed`.
pub(super) const OPEN_PHASES: std::ops::Range<Phase> =
    Phase::Prepared..Phase::Decided(Decision::Abort);

/// The length of redo whose write costs about as much as one more record.
pub(super) const RECORD_BYTES: usize = 1024;
