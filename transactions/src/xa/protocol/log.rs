//! Writes, replays and rewrites the log.

use quorate_core::WriteId;

use super::record::Change;
use super::transaction::Transaction;
use super::{Core, Record, Refusal};
use crate::Decision;
use crate::xa::Xid;

/// A decision that holds once `write` is durable.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Remembered {
    pub(super) id: Xid,
    pub(super) decision: Decision,
    pub(super) write: WriteId,
}

impl Core {
    pub(super) fn replay(
        &mut self,
        records: impl IntoIterator<Item = Record>,
    ) -> Result<(), Refusal> {
        for record in records {
            self.journal.note_replayed(Some(record.position));
            self.apply(&record.change);
        }

        if self.config.accept_lost_records {
            self.doubt_undecided();
            self.rewrite();
        } else if let Some(sequence) = self.journal.missing() {
            return Err(Refusal::MissingRecord(sequence));
        } else if self.journal.record_count == 0 {
            self.rewrite();
        }
        Ok(())
    }

    pub(super) fn write(&mut self, change: Change) {
        let position = self.journal.next_position();
        self.apply(&change);
        self.outputs.persist(Record { position, change });
    }

    /// Notes that the log may lack decisions of former runs. The note outlasts a restart.
    pub(super) fn doubt_undecided(&mut self) {
        let mut changes = Vec::new();
        for (id, open) in &mut self.open {
            if open.is_recovered && open.decision.is_none() && !open.is_in_doubt {
                open.is_in_doubt = true;
                changes.push(open.to_change(*id));
            }
        }
        for change in changes {
            self.repeat(change);
        }
    }

    pub(super) fn rewrite_if_due(&mut self) {
        let needed = self.open.len() + self.remembered.len() + 1;
        if self.journal.record_count > self.config.rewrite_after + 2 * needed {
            self.rewrite();
        }
    }

    fn rewrite(&mut self) {
        let last_obsolete = self.journal.last_write;
        self.journal.record_count = 0;

        let mut changes: Vec<_> = self.open.iter().map(|(id, open)| open.to_change(*id)).collect();
        for Remembered { id, decision, .. } in &self.remembered {
            changes.push(Change::Ended { id: *id, remembered: Some(*decision) });
        }
        for change in changes {
            self.repeat(change);
        }

        self.journal.cut_with_next_write(last_obsolete);
        self.repeat(Change::Checkpoint { log: self.log });
    }

    /// Writes a change that the state has already.
    fn repeat(&mut self, change: Change) {
        self.outputs.persist(Record { position: self.journal.next_position(), change });
    }

    fn apply(&mut self, change: &Change) {
        match *change {
            Change::Open { id, ref branches, decision, is_in_doubt } => {
                let open =
                    Transaction { decision, is_in_doubt, ..Transaction::recovered(branches) };
                self.open.insert(id, open);
            }
            Change::Decided { id, decision } => {
                // A replay may begin among obsolete records, after the first one of a transaction.
                if let Some(open) = self.open.get_mut(&id) {
                    open.decision = Some(decision);
                }
            }
            Change::Ended { id, remembered } => {
                self.open.remove(&id);
                if let Some(decision) = remembered {
                    self.remember(id, decision);
                }
            }
            Change::Checkpoint { log } => self.log = log,
        }
    }

    fn remember(&mut self, id: Xid, decision: Decision) {
        self.remembered.retain(|known| known.id != id);
        self.remembered.push_back(Remembered { id, decision, write: self.journal.last_write });

        // The many aborts of an outage must not displace a commit.
        let is_alike = |known: &Remembered| known.decision == decision;
        if self.remembered.iter().filter(|it| is_alike(it)).count() > self.config.max_branches
            && let Some(oldest) = self.remembered.iter().position(is_alike)
        {
            self.remembered.remove(oldest);
        }
    }
}
