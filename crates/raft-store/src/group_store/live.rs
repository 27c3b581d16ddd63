//! The records of one replica that no later record has replaced.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;
use quorate_consensus::raft::{HardState, Record, SnapshotMeta};
use quorate_consensus::{Entry, Index, LogId, Payload, Term};

pub(super) type Position = quorate_wal::Index;

/// The log may lack any prefix of the records, so no method assumes an earlier one.
#[derive(Debug, Default)]
pub(super) struct Live {
    pub(super) hard_state: HardState,
    hard_state_at: Option<Position>,
    pub(super) snapshot: Option<Snapshot>,
    pub(super) unfinished: Option<Snapshot>,
    /// Without gaps. Their positions do not decrease.
    runs: VecDeque<Run>,
    /// The entries after the snapshot that change the members.
    memberships: BTreeMap<Index, Payload>,
}

#[derive(Debug)]
pub(super) struct Snapshot {
    pub(super) meta: SnapshotMeta,
    /// The offset and the position of each chunk.
    pub(super) pieces: Vec<(u64, Position)>,
}

/// Entries of one term in one record.
#[derive(Clone, Debug)]
pub(super) struct Run {
    pub(super) indexes: Range<Index>,
    term: Term,
    pub(super) position: Position,
}

impl Live {
    pub(super) fn push(&mut self, record: &Record, position: Position) {
        match record {
            Record::HardState(state) => {
                self.hard_state = *state;
                self.hard_state_at = Some(position);
            }
            Record::Entries(entries) => self.push_entries(entries, position),
            Record::Compact { first_index } => {
                let count = self.runs.partition_point(|run| run.indexes.end < *first_index);
                self.runs.drain(..count);
            }
            Record::SnapshotChunk { meta, offset, last, .. } => {
                if *offset == 0 {
                    self.unfinished = Some(Snapshot { meta: meta.clone(), pieces: Vec::new() });
                }
                if let Some(snapshot) = &mut self.unfinished {
                    snapshot.pieces.push((*offset, position));
                }
                if *last {
                    self.snapshot = self.unfinished.take();
                    self.memberships.retain(|index, _| meta.last.index < *index);
                }
            }
        }
    }

    /// Drops the entry `from`, and all later ones.
    pub(super) fn truncate(&mut self, from: Index) {
        while self.runs.back().is_some_and(|run| from <= run.indexes.start) {
            self.runs.pop_back();
        }
        if let Some(run) = self.runs.back_mut() {
            run.indexes.end = run.indexes.end.min(from);
        }
        self.memberships.split_off(&from);
    }

    /// Drops the entries before `cut` that the snapshot contains. Returns whether other records
    /// before `cut` are still needed.
    pub(super) fn release(&mut self, cut: Position) -> bool {
        let needed = self.first_needed();
        let count =
            self.runs.partition_point(|run| run.position < cut && run.indexes.end <= needed);
        self.runs.drain(..count);
        self.runs.shrink_to(2 * self.runs.len());
        let first_run = self.runs.front().map(|run| run.position);
        self.pieces().chain(first_run).chain(self.hard_state_at).any(|position| position < cut)
    }

    /// Returns the first entry that the snapshot lacks.
    pub(super) fn first_needed(&self) -> Index {
        Index(self.snapshot.as_ref().map_or(0, |it| it.meta.last.index.0).saturating_add(1))
    }

    /// Returns the positions of the snapshot, and then those of an unfinished one.
    pub(super) fn pieces(&self) -> impl Iterator<Item = Position> {
        self.snapshot
            .iter()
            .chain(&self.unfinished)
            .flat_map(|it| &it.pieces)
            .map(|(_, position)| *position)
    }

    /// Returns the entries from `first` on, or nothing if that one is missing.
    pub(super) fn runs_from(&self, first: Index) -> impl Iterator<Item = Run> {
        let at = self.runs.partition_point(|run| run.indexes.end <= first);
        let has_first = self.runs.get(at).is_some_and(|run| run.indexes.contains(&first));
        self.runs
            .range(at..)
            .take_while(move |_| has_first)
            .map(move |run| Run { indexes: run.indexes.start.max(first)..run.indexes.end, ..*run })
    }

    pub(super) fn contains(&self, id: LogId) -> bool {
        self.runs_from(id.index).next().is_some_and(|run| run.term == id.term)
    }

    /// Returns the records without their payloads. They restore a core that caches no entries.
    pub(super) fn outline(&self) -> impl Iterator<Item = Record> {
        let mut snapshot = self.snapshot.as_ref().map(|it| Record::SnapshotChunk {
            meta: it.meta.clone(),
            offset: 0,
            data: Bytes::new(),
            last: true,
        });
        let overlaps = self.runs.front().is_some_and(|run| run.indexes.start < self.first_needed());
        let leading_snapshot = snapshot.take_if(|_| !overlaps);
        let entries = self.runs.iter().map(|run| {
            let entry = |index| Entry {
                index,
                term: run.term,
                payload: self.memberships.get(&index).cloned().unwrap_or(Payload::Blank),
            };
            Record::Entries(
                (run.indexes.start.0..run.indexes.end.0).map(Index).map(entry).collect(),
            )
        });
        [Record::HardState(self.hard_state)]
            .into_iter()
            .chain(leading_snapshot)
            .chain(entries)
            .chain(snapshot)
    }

    fn push_entries(&mut self, entries: &[Entry], position: Position) {
        let Some(first) = entries.first() else { return };
        self.truncate(first.index);
        for of_term in entries.chunk_by(|one, next| one.term == next.term) {
            let indexes = of_term[0].index..of_term[of_term.len() - 1].index.next();
            self.runs.push_back(Run { indexes, term: of_term[0].term, position });
        }
        for entry in entries.iter().filter(|entry| matches!(entry.payload, Payload::Membership(_)))
        {
            self.memberships.insert(entry.index, entry.payload.clone());
        }
    }
}

impl Run {
    /// Returns the entries of this run, given the record at its position.
    pub(super) fn entries_in(&self, record: Record) -> Vec<Entry> {
        let Record::Entries(mut entries) = record else { return Vec::new() };
        entries.retain(|entry| self.indexes.contains(&entry.index));
        entries
    }
}
