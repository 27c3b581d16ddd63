//! The state of a leader, which includes uncommitted entries and ends with its generation.

use quorate_replication::primary::{AppendError, Index, Replica};
use quorate_replication::{Copies, Instant};
use quorate_transactions::Decision;
use quorate_transactions::streams::Serial;

use super::Producer;
use crate::batch::{Batch, Checked};
use crate::clock::wall_millis;
use crate::errors::{Error, Result};
use crate::partition::entry::{Abort, Content, Entry, Mark};
use crate::partition::producers::Verdict;
use crate::partition::summary::{Open, Summary};
use crate::partition::{View, leader_epoch};

pub(in crate::partition) struct Leader {
    epoch: i32,
    last: Mark,
    last_checkpoint: Mark,
    /// The last marker that this leader has appended, or 0.
    last_marker: Index,
    summary: Summary,
}

/// The log to append to.
pub(in crate::partition) struct Output<'a> {
    pub(super) replica: &'a mut Replica,
    pub(super) now: Instant,
    pub(super) resume_at: Index,
}

/// The producer gets `offset` once the entry `index` has its copies.
pub(super) struct Accepted {
    pub(super) index: Index,
    pub(super) offset: i64,
}

impl Leader {
    pub(super) fn new(view: &View, summary: Summary) -> Self {
        Self {
            epoch: leader_epoch(view.generation),
            last: view.committed,
            last_checkpoint: view.checkpoint,
            last_marker: Index(0),
            summary,
        }
    }

    pub(super) fn append_batch(
        &mut self,
        output: &mut Output<'_>,
        Checked { batch, greatest_time }: &Checked,
        producer: &Producer,
    ) -> Result<Accepted> {
        let copies = producer.copies;
        let verdict = match self.summary.producers.check(batch, producer.serial) {
            Err(Error::UnknownProducerId) if producer.may_continue => Verdict::New,
            checked => checked?,
        };
        if self.is_checkpoint_due() {
            self.append_checkpoint(output)?;
        }

        if let Verdict::Duplicate { offset } = verdict {
            // The original may still lack the copies that this request asks for.
            self.append(output, self.next_mark(output), Content::Barrier, copies)?;
            return Ok(Accepted { index: self.last.index, offset });
        }

        let mut mark = self.next_mark(output);
        mark.greatest_time = mark.greatest_time.max(*greatest_time);
        let content = match producer.serial {
            Some(serial) => Content::Transactional { serial, batch: batch.clone() },
            None => Content::Batch(batch.clone()),
        };
        self.append(output, mark, content, copies)?;
        Ok(Accepted { index: self.last.index, offset: mark.offset })
    }

    /// Ends those of the transactions that are open. Returns the index of the last marker so far.
    pub(in crate::partition) fn append_markers(
        &mut self,
        output: &mut Output<'_>,
        decisions: &[(Serial, Decision)],
    ) -> Result<Index> {
        for &(serial, decision) in decisions {
            let Some(&Open { producer, start }) = self.summary.open.get(&serial) else { continue };
            let is_commit = decision == Decision::Commit;
            let abort = Abort { first_offset: start.offset, previous: self.summary.last_abort };

            let mark = self.next_mark(output);
            let batch = Batch::marker(producer.id, producer.epoch, is_commit, mark.appended_at);
            let content = Content::Marker { serial, abort: (!is_commit).then_some(abort), batch };
            self.append(output, mark, content, Copies::One)?;
            self.last_marker = self.last.index;
        }
        Ok(self.last_marker)
    }

    /// Hides the records before `offset`. Returns the index of the entry that says so.
    pub(in crate::partition) fn delete_before(
        &mut self,
        output: &mut Output<'_>,
        offset: i64,
    ) -> Result<Index> {
        let mut summary = self.summary.clone();
        summary.deleted_before = summary.deleted_before.max(offset.min(self.end_offset()));
        let content = Content::Checkpoint(summary.encode());
        self.append(output, self.next_mark(output), content, Copies::All)?;

        self.summary = summary;
        self.last_checkpoint = self.last;
        Ok(self.last.index)
    }

    /// Does nothing if the last entry is a checkpoint that is not committed yet.
    pub(super) fn append_checkpoint(&mut self, output: &mut Output<'_>) -> Result<()> {
        if self.last.index > self.last_checkpoint.index || self.last.index == output.resume_at {
            let content = Content::Checkpoint(self.summary.encode());
            self.append(output, self.next_mark(output), content, Copies::One)?;
            self.last_checkpoint = self.last;
        }
        Ok(())
    }

    pub(in crate::partition) fn open_transactions(&self) -> Vec<Serial> {
        self.summary.open.keys().copied().collect()
    }

    pub(super) const fn end_offset(&self) -> i64 {
        self.last.end_offset
    }

    fn append(
        &mut self,
        output: &mut Output<'_>,
        mut mark: Mark,
        content: Content,
        copies: Copies,
    ) -> Result<()> {
        if let Some(batch) = content.batch() {
            let count = batch.offsets().into();
            mark.end_offset = mark.offset.checked_add(count).ok_or(Error::InvalidRecord)?;
            mark.total_bytes += batch.bytes().len() as u64;
        }

        let mut entry = Entry { mark, content };
        let appended = output.replica.append(output.now, entry.encode(self.epoch), copies);
        entry.mark.index = appended.map_err(|error| match error {
            AppendError::TooFewInSync { .. } | AppendError::Impossible { .. } => {
                Error::NotEnoughReplicas
            }
            AppendError::DiskFull => Error::KafkaStorageError,
            AppendError::Full => Error::RequestTimedOut,
            AppendError::TooLarge { .. } => Error::MessageTooLarge,
            _ => Error::NotLeaderOrFollower,
        })?;

        // Only after the append, because the repeat of a refused batch is no duplicate.
        self.summary.apply(&entry);
        self.last = entry.mark;
        Ok(())
    }

    /// Returns the mark for a next entry without records. The append sets its index.
    fn next_mark(&self, output: &Output<'_>) -> Mark {
        Mark {
            offset: self.last.end_offset,
            appended_at: self.last.appended_at.max(wall_millis()),
            resume_at: output.resume_at,
            ..self.last
        }
    }

    const fn is_checkpoint_due(&self) -> bool {
        self.last.total_bytes >= self.last_checkpoint.total_bytes + CHECKPOINT_BYTES
            || self.last.index.0 >= self.last_checkpoint.index.0 + CHECKPOINT_ENTRIES
    }
}

/// The distance between checkpoints, which a restart reads again.
const CHECKPOINT_BYTES: u64 = 4 << 20;
const CHECKPOINT_ENTRIES: u64 = 16_384;
