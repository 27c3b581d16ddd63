//! Rebuilds an abort marker whose only copy was corrupt, because readers need the whole chain.
//!
//! The marker has ended the transaction that was open before it, is closed at the next checkpoint,
//! and has no other marker in between.

use std::ops::Range;

use quorate_replication::primary::Index;

use super::{Reader, SCAN_BYTES, committed};
use crate::errors::{Error, Result};
use crate::partition::View;
use crate::partition::aborts::Link;
use crate::partition::entry::{Content, Entry};
use crate::partition::summary::Summary;

enum Step {
    Entry(Entry),
    /// Compaction has been here, so no aborted batch remains before this place.
    Gap,
}

impl Reader {
    /// Fails until a checkpoint follows the marker. The inspection asks for one.
    pub(super) fn rebuild_abort(&self, view: &View, lost: Index) -> Result<Link> {
        let all = committed(view);
        let mut unread = lost.next()..all.end;
        let next = self.first_readable(unread.clone())?.ok_or(Error::KafkaStorageError)?;

        let has_checkpoint = (all.start..lost).contains(&next.resume_at)
            && self.first_readable(next.resume_at..next.resume_at.next())?.is_some();
        let start = if has_checkpoint { next.resume_at } else { all.start };
        let Summary { mut open, last_abort: previous, .. } = self.summarize(start..lost)?;

        while !unread.is_empty() {
            for step in self.steps(&mut unread)? {
                let Step::Entry(entry) = step else {
                    return Ok(Link { previous, ..Link::default() });
                };
                match entry.content {
                    Content::Marker { serial, abort: None, .. } => {
                        open.remove(&serial);
                    }
                    Content::Checkpoint(data) => {
                        let later = Summary::decode(data).ok_or(Error::KafkaStorageError)?.open;
                        // A late batch may have opened the aborted transaction again.
                        open.retain(|id, _| later.get(id).is_none_or(|it| it.start.index > lost));
                        let aborted = open.iter().map(|(id, it)| (*id, it.start.offset)).collect();
                        return Ok(Link { offset: next.offset - 1, aborted, previous });
                    }
                    // A transaction with a later abort marker may count as aborted here too.
                    _ => {}
                }
            }
        }
        Err(Error::KafkaStorageError)
    }

    fn summarize(&self, mut unread: Range<Index>) -> Result<Summary> {
        let mut summary = Summary::new();
        while !unread.is_empty() {
            for step in self.steps(&mut unread)? {
                match step {
                    Step::Entry(Entry { content: Content::Checkpoint(data), .. }) => {
                        summary = Summary::decode(data).ok_or(Error::KafkaStorageError)?;
                    }
                    Step::Entry(entry) => summary.apply(&entry),
                    Step::Gap => summary.open.clear(),
                }
            }
        }
        Ok(summary)
    }

    /// Takes some entries from the start of `unread`, and passes lost ones.
    fn steps(&self, unread: &mut Range<Index>) -> Result<Vec<Step>> {
        let start = unread.start;
        let read = self.entries(unread, SCAN_BYTES);
        let mut steps = Vec::new();
        if unread.start > start {
            steps.push(Step::Gap);
        }

        match read {
            Err(_) if self.is_lost(unread.start) => unread.start = unread.start.next(),
            // Retention has passed the scan. The consumer's own offset may still be in range.
            Err(Error::OffsetOutOfRange) => return Err(Error::NotLeaderOrFollower),
            entries => {
                for entry in entries? {
                    if entry.mark.index > unread.start {
                        steps.push(Step::Gap);
                    }
                    unread.start = entry.mark.index.next();
                    steps.push(Step::Entry(entry));
                }
            }
        }
        Ok(steps)
    }
}
