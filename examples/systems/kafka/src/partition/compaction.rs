//! Decides when a replica of a topic with `cleanup.policy=compact` is compacted, and how far.
//!
//! Each replica compacts its own files. It stops at the last checkpoint, which must stay, and at
//! the oldest open transaction, whose records may still be aborted.

mod keys;

use std::convert::Infallible;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_replication::primary::Index;
use quorate_replication::quorate_wal::Compaction;
use quorate_replication::quorate_wal::maintenance::CompactionError;
use quorate_systems::{Failure, with_causes};
use tokio::sync::Semaphore;

use self::keys::Keys;
use super::{Isolation, Partition, View};
use crate::broker::Broker;
use crate::catalog::Settings;
use crate::clock::wall_millis;
use crate::errors::Error;

/// Sizes count all batches since the log began, as in `Mark::total_bytes`.
struct Cleaner<'a> {
    broker: &'a Broker,
    partition: &'a Partition,
    /// The size of the log when its last segment was sealed for its age.
    sealed_bytes: u64,
    /// About the time of the first batch after that.
    unsealed_since: Option<i64>,
    /// The size of the log at the last entry that a compaction has read.
    clean_bytes: u64,
    compacted_at: i64,
    /// The duration of the last compaction.
    compacting_millis: i64,
}

pub(super) async fn run(broker: &Broker, partition: &Partition) -> Infallible {
    let mut cleaner = Cleaner {
        broker,
        partition,
        sealed_bytes: 0,
        unsealed_since: partition.view().first.map(|first| first.appended_at),
        clean_bytes: 0,
        compacted_at: 0,
        compacting_millis: 0,
    };
    loop {
        broker.next_tick().await;
        let failure = cleaner.tick().await.err();
        let failure = failure.map(|it| format!("cannot compact the log: {}", with_causes(&*it)));
        partition.compaction_failure.lock().clone_from(&failure);
        if failure.is_some() {
            tokio::time::sleep(broker.options.settling_time()).await;
        }
    }
}

impl Cleaner<'_> {
    async fn tick(&mut self) -> Result<(), Failure> {
        let settings = self.partition.settings(self.broker);
        let view = self.partition.view();
        if !settings.is_compacted() || !view.is_exact {
            return Ok(());
        }

        self.seal_if_old(&settings, &view).await?;

        // The leader writes a checkpoint after each sealed segment, so that it can be compacted.
        let checkpoint_bytes = view.checkpoint.total_bytes;
        if checkpoint_bytes < self.sealed_bytes
            || view.committed.total_bytes >= checkpoint_bytes + u64::from(settings.segment_bytes)
        {
            self.partition.call(|replica, sequencer, now| sequencer.checkpoint(replica, now)).await;
        }

        if self.is_due(&settings, &view).await? {
            let _turn = TURN.acquire().await?;
            self.compact().await?;
        }
        Ok(())
    }

    /// Seals the last segment after `segment.ms`, because only sealed segments are compacted.
    async fn seal_if_old(&mut self, settings: &Settings, view: &View) -> Result<(), Failure> {
        if view.committed.total_bytes <= self.sealed_bytes {
            return Ok(());
        }
        let since = *self.unsealed_since.get_or_insert(view.committed.appended_at);
        let max_age = settings.segment_millis().min(settings.max_compaction_lag_millis());
        if wall_millis().saturating_sub(since) < max_age {
            return Ok(());
        }

        let store = self.partition.reader.store.clone();
        self.broker.offload_files(move || store.roll()).await??;
        self.sealed_bytes = view.committed.total_bytes;
        self.unsealed_since = None;
        Ok(())
    }

    /// A compaction reads the whole log, so it waits until a large enough share of it is new.
    async fn is_due(&self, settings: &Settings, view: &View) -> Result<bool, Failure> {
        // Tombstones expire without any new record. Short limits must not keep the disk busy.
        let max_pause = settings.max_compaction_lag_millis().min(settings.tombstone_millis()) / 2;
        if wall_millis().saturating_sub(self.compacted_at)
            >= max_pause.max(4 * self.compacting_millis)
        {
            return Ok(true);
        }

        let dirty_bytes = view.checkpoint.total_bytes.saturating_sub(self.clean_bytes);
        if dirty_bytes == 0 {
            return Ok(false);
        }
        let directory = self.broker.directory_of(self.partition.log.id);
        let stored_bytes = self.broker.offload_files(move || stored_bytes(&directory)).await?;
        Ok(dirty_bytes * 100 >= stored_bytes * settings.min_dirty_percent())
    }

    async fn compact(&mut self) -> Result<(), Failure> {
        // Both may have changed during the wait for the turn.
        let settings = self.partition.settings(self.broker);
        let view = self.partition.view();
        let Some(first) = view.first.filter(|_| settings.is_compacted() && view.is_exact) else {
            return Ok(());
        };

        let now = wall_millis();
        let reader = Arc::clone(&self.partition.reader);
        let preparing = self.broker.offload(move || {
            let limit = view.checkpoint.index.min(view.end(Isolation::ReadCommitted).index);
            let end = match settings.min_compaction_lag_millis() {
                0 => limit,
                lag => reader.search(first.index..limit, |mark| mark.appended_at > now - lag)?,
            };
            reader.aborts(&view, Index(1)).map(|aborts| (end, aborts))
        });
        let (end, aborts) = match preparing.await? {
            Ok(prepared) => prepared,
            Err(Error::KafkaStorageError) => return Err("an entry is corrupt or lost".into()),
            // Retention or another leader has changed the log. The next tick tries again.
            Err(_) => return Ok(()),
        };

        // Record the start offset now, because compaction may remove the first entry.
        if first.offset > view.deleted_before {
            _ = self
                .partition
                .lead(move |leader, out| leader.delete_before(out, first.offset))
                .await;
        }

        let store = self.partition.reader.store.clone();
        let asking =
            self.partition.call(move |replica, _, _| store.compaction_by_key(replica, end));
        let Some(Some(compaction)) = asking.await else { return Ok(()) };

        let compacting = self.broker.offload_files(move || {
            let mut keys = Keys::new(aborts, view.high_water_mark());
            compaction.run(&policy(&settings), now.cast_unsigned(), &mut keys)?;
            Ok(keys.total_bytes)
        });
        match compacting.await? {
            Ok(total_bytes) => self.clean_bytes = self.clean_bytes.max(total_bytes),
            Err(CompactionError::Overtaken) => return Ok(()),
            Err(error) => return Err(error.into()),
        }
        self.compacted_at = now;
        self.compacting_millis = wall_millis() - now;
        Ok(())
    }
}

fn policy(settings: &Settings) -> Compaction {
    // A tombstone must outlast the values that it deletes, and these stay for the minimum lag.
    let millis = settings.tombstone_millis().saturating_add(settings.min_compaction_lag_millis());
    let tombstone_age = Duration::from_millis(millis.cast_unsigned());
    Compaction { tombstone_age, ..Compaction::default() }
}

/// Returns about the size of the entries in a directory.
fn stored_bytes(directory: &Path) -> u64 {
    let files = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let bytes: u64 = files.filter_map(|file| file.metadata().ok()).map(|it| it.len()).sum();
    bytes.saturating_sub(EMPTY_LOG_BYTES)
}

/// One compaction runs at a time in a process, which limits the memory for keys.
static TURN: Semaphore = Semaphore::const_new(1);

/// The preallocated space, and the files without entries.
const EMPTY_LOG_BYTES: u64 = 256 << 10;
