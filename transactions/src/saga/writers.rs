//! Decides which records count if several executors have written one log. The documentation of
//! `Executor` has the rule. An *owner* is the fencing token from the `Config`, and a *writer* is
//! the id of one generation of an executor.

use std::collections::BTreeMap;

use super::record::{Entry, Header, Record};

/// The writers of the records so far.
#[derive(Debug, Default)]
pub(super) struct Writers {
    /// The greatest owner.
    pub(super) owner: u64,
    /// The greatest `sequence` and `first_needed` in the records that count.
    pub(super) last_sequence: u64,
    pub(super) first_needed: u64,
    /// The writers since the last valid claim, each with its last sequence number.
    current: BTreeMap<u64, u64>,
    /// The writers that have lost the log, each with its last sequence number that counts.
    replaced: BTreeMap<u64, u64>,
}

/// The judgment of a record.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Verdict {
    /// The record is part of the state.
    Counts,
    /// A greater owner has taken the log over.
    Fenced,
    /// Another writer of this owner has the log. `has_acted` is set if the record shows that its
    /// writer has not stopped at an earlier late record.
    Late { writer: u64, has_acted: bool },
}

impl Writers {
    /// Judges the next record of the log.
    pub(super) fn judge(&mut self, record: &Record) -> Verdict {
        if record.owner < self.owner {
            return Verdict::Fenced;
        }
        // A greater owner always wins, whatever its sequence numbers are.
        let is_takeover = record.owner > self.owner;
        if is_takeover {
            self.owner = record.owner;
            self.current.clear();
            self.replaced.clear();
        }
        // A record of format version 1 does not name its writer.
        let Some(Header { position, writer, confirmed }) = record.header else {
            return Verdict::Counts;
        };
        let sequence = position.sequence;
        let is_new = !self.current.contains_key(&writer) && !self.replaced.contains_key(&writer);
        if is_new && !is_takeover {
            let is_claim = record.entry == Entry::Owner;
            if is_claim && sequence > self.last_sequence {
                // The writer has read all records before its claim.
                self.replaced.extend(std::mem::take(&mut self.current));
            } else if is_claim || sequence < self.first_needed {
                // The writer has missed records, or was idle until its own ones were compacted.
                self.replaced.insert(writer, sequence - 1);
            }
        }
        match self.replaced.get(&writer) {
            // The writer has appended this record after it lost the log.
            Some(&end) if sequence > end => Verdict::Late { writer, has_acted: confirmed > end },
            // The storage repeats a record.
            Some(_) => Verdict::Counts,
            // The writer has the log.
            None => {
                let end = self.current.entry(writer).or_default();
                *end = sequence.max(*end);
                self.last_sequence = self.last_sequence.max(sequence);
                self.first_needed = self.first_needed.max(position.first_needed);
                Verdict::Counts
            }
        }
    }

    /// Returns whether another writer of the same owner has taken the log from `writer`.
    #[cfg(feature = "driver")]
    pub(super) fn is_replaced(&self, writer: u64) -> bool {
        self.replaced.contains_key(&writer)
    }
}
