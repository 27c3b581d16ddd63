//! Removes the oldest entries of a replica, by size, by time, and after a `DeleteRecords`.
//!
//! The last committed checkpoint always stays. A replica that is refilled from the remaining
//! entries therefore learns the next offset and all producers, even if no batch is left.

use std::sync::Arc;

use quorate_replication::primary::Index;

use super::entry::Mark;
use super::{Partition, View};
use crate::broker::Broker;
use crate::catalog::Settings;
use crate::clock::wall_millis;

#[derive(Default)]
pub(super) struct Retention {
    /// The total size of the batches when the last segment was closed.
    rolled_at_bytes: u64,
    /// `None` before the first time.
    ticks_since_roll: Option<u32>,
}

impl Retention {
    pub(super) async fn tick(&mut self, broker: &Broker, partition: &Partition) {
        let view = partition.view();
        if view.start_offset() < view.high_water_mark() {
            remove_batches(broker, partition, view).await;
        } else {
            self.free_last_segment(broker, partition, view).await;
        }
    }

    /// The checkpoint of a log without batches keeps a whole segment. Each replica therefore begins
    /// a new one, into which the leader writes the checkpoint again.
    async fn free_last_segment(&mut self, broker: &Broker, partition: &Partition, view: View) {
        if view.committed.total_bytes >= self.rolled_at_bytes + WASTED_BYTES_MAX {
            let store = partition.reader.store.clone();
            if let Ok(Ok(())) = broker.offload_files(move || store.roll()).await {
                self.rolled_at_bytes = view.committed.total_bytes;
                self.ticks_since_roll = Some(0);
            }
        }
        if let Some(ticks) = self.ticks_since_roll {
            if CHECKPOINT_TICKS.contains(&ticks) {
                partition.call(|replica, sequencer, now| sequencer.checkpoint(replica, now)).await;
            }
            self.ticks_since_roll = ticks.checked_add(1);
        }
        let checkpoint = view.checkpoint;
        if view.first.is_some_and(|first| first.index < checkpoint.index) {
            partition.call(move |replica, it, now| it.compact(replica, now, checkpoint)).await;
        }
    }
}

async fn remove_batches(broker: &Broker, partition: &Partition, view: View) {
    let limits = Limits {
        settings: partition.settings(broker),
        deleted_before: view.deleted_before,
        last: view.committed,
        now: wall_millis(),
    };
    let Some(first) = view.first else { return };
    if limits.keep(&first) {
        return;
    }
    let reader = Arc::clone(&partition.reader);
    let searching = broker.offload(move || {
        let kept = reader.search(first.index..view.checkpoint.index, |mark| limits.keep(mark))?;
        // An unreadable entry may be mended yet, so it stays as long as the next readable one.
        let removed = reader.first_readable(first.index.max(Index(kept.0 - 1))..kept)?;
        reader.start_at(kept, removed.map_or(first.offset, |last| last.end_offset))
    });
    // The reader keeps the cause of a failure for the upkeep.
    let Ok(Ok(first)) = searching.await else { return };
    let is_held_by_checkpoint = first.offset < view.high_water_mark() && !limits.keep(&first);
    let compacting = partition.call(move |replica, sequencer, now| {
        sequencer.compact(replica, now, first);
        if is_held_by_checkpoint {
            sequencer.checkpoint(replica, now);
        }
    });
    compacting.await;
}

#[derive(Clone, Copy)]
struct Limits {
    settings: Settings,
    deleted_before: i64,
    last: Mark,
    now: i64,
}

impl Limits {
    /// As in Kafka, at least `retention.bytes` remain.
    fn keep(&self, mark: &Mark) -> bool {
        if self.deleted_before > 0 && mark.end_offset <= self.deleted_before {
            return false;
        }
        if !self.settings.is_deleted_by_retention() {
            return true;
        }

        let Settings { retention_bytes, retention_millis, .. } = self.settings;
        let later_bytes = self.last.total_bytes.saturating_sub(mark.total_bytes);
        let is_surplus = u64::try_from(retention_bytes).is_ok_and(|limit| later_bytes >= limit);
        let age = self.now.saturating_sub(mark.appended_at);
        let is_expired = retention_millis >= 0 && age > retention_millis;
        !is_surplus && !is_expired
    }
}

/// Less space is not worth the syncs of a new segment.
const WASTED_BYTES_MAX: u64 = 256 << 10;

/// Most replicas have their new segment at the first of these ticks, and slow ones at the second.
const CHECKPOINT_TICKS: [u32; 2] = [3, 60];
