//! Continues a log that lacks some records, after an operator has accepted the loss.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use quorate_core::{NodeId, WriteId};

use super::log::OPEN_PHASES;
use super::wire::{Branch, Counters, Entry, Phase, Record};
use crate::journal::{Journal, Position};
use crate::{Decision, TransactionId};

/// The content of a log that may have gaps.
pub(crate) struct Remains {
    /// The redo of each commit that still has both its records, by the number of the commit.
    pub(crate) redos: BTreeMap<u64, Bytes>,
    pub(crate) last_commit: u64,
    open: BTreeMap<TransactionId, OpenBranch>,
    journal: Journal<()>,
    first_needed: u64,
    generation: u64,
}

/// A branch whose end is not in the log.
struct OpenBranch {
    branch: Branch,
    /// The place of its last record.
    position: Option<Position>,
}

impl OpenBranch {
    fn is_before(&self, sequence: u64) -> bool {
        self.position.is_some_and(|position| position.sequence < sequence)
    }

    /// A repeated decision would apply the work twice.
    fn close(&mut self) {
        self.branch.phase = Phase::Forgotten(Decision::Commit);
        self.branch.redo = Bytes::new();
    }
}

impl Remains {
    pub(crate) fn of(records: &[Record]) -> Self {
        let mut remains = Self {
            redos: BTreeMap::new(),
            last_commit: 0,
            open: BTreeMap::new(),
            journal: Journal::new(),
            first_needed: 0,
            generation: 0,
        };
        for record in records {
            remains.note(record);
        }
        remains.infer_commit(records);
        remains
    }

    /// Returns the records that make the log complete again. They are a checkpoint, so the caller
    /// must first store the effect of the first `commits` commits.
    pub(crate) fn into_checkpoint(mut self, node: NodeId, commits: u64) -> Vec<Record> {
        let counters = Counters { commit: commits, applied: commits, ..Counters::default() };
        let mut entries = vec![Entry::Started(node, counters)];

        let has_whole_rewrite = self.journal.missing().is_none();
        for (id, mut open) in self.open {
            // The last rewrite has left this branch out, so only the record of its end is lost.
            if has_whole_rewrite && open.is_before(self.first_needed) {
                open.close();
            }
            entries.push(Entry::Branch { id, branch: open.branch, commit: 0 });
        }

        let mut records = Vec::new();
        let count = entries.len();
        for entry in entries {
            if records.len() + 1 == count {
                // Only the last record may declare the gaps harmless.
                self.journal.cut_with_next_write(WriteId(0));
            }
            let position = Some(self.journal.next_position());
            records.push(Record { start: self.generation, position, entry });
        }
        records
    }

    /// Makes up for a single lost record, if it was a commit that only one branch can have caused.
    fn infer_commit(&mut self, records: &[Record]) {
        let sequences = records.iter().filter_map(|record| record.position);
        let Some(sequence) =
            only_gap(sequences.map(|it| it.sequence..it.sequence.saturating_add(1)))
        else {
            return;
        };
        let commits = records.iter().filter_map(|record| match record.entry {
            Entry::Branch { commit, .. } if commit > 0 => Some(commit..commit.saturating_add(1)),
            Entry::Started(_, counters) => {
                let next = counters.commit.saturating_add(1);
                Some(next..next)
            }
            _ => None,
        });
        let Some(number) = only_gap(commits) else { return };

        let prepared = self.open.values_mut().filter(|it| it.branch.phase == Phase::Prepared);
        let mut candidates: Vec<_> = prepared.filter(|open| open.is_before(sequence)).collect();
        if let [only] = &mut candidates[..] {
            self.redos.insert(number, only.branch.redo.clone());
            only.close();
        }
    }

    fn note(&mut self, Record { start, position, entry }: &Record) {
        self.generation = self.generation.max(*start);
        self.journal.note_replayed(*position);
        self.first_needed = self.first_needed.max(position.map_or(0, |it| it.first_needed));

        match entry {
            Entry::Started(_, counters) => self.last_commit = self.last_commit.max(counters.commit),
            Entry::Branch { id, branch, commit } => {
                self.last_commit = self.last_commit.max(*commit);
                let former = self.open.remove(id).map(|open| open.branch);
                if *commit > 0
                    && let Some(Branch { phase: Phase::Prepared, redo, .. }) = former
                {
                    self.redos.insert(*commit, redo);
                }
                if OPEN_PHASES.contains(&branch.phase) {
                    self.open
                        .insert(*id, OpenBranch { branch: branch.clone(), position: *position });
                }
            }
            // The storage keeps the decisions of the coordinator until the core rewrites them.
            Entry::Committed { .. } | Entry::Ended(_) => {}
        }
    }
}

/// Returns the number that is missing between the ascending `ranges`, if it is exactly one.
fn only_gap(mut ranges: impl Iterator<Item = Range<u64>>) -> Option<u64> {
    let mut next = ranges.next()?.end;
    let mut gap = None;
    for range in ranges {
        match range.start.saturating_sub(next) {
            0 => {}
            1 if gap.is_none() => gap = Some(next),
            _ => return None,
        }
        next = next.max(range.end);
    }
    gap
}
