//! Compaction by key of a hosted replica.

use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use quorate_core::{RequestError, StorageError};
use quorate_replication::primary::Index;
use quorate_wal::Compaction;
use quorate_wal::maintenance::{Compacted, CompactionError, Keying};
use tokio::sync::oneshot;

use super::Replica;

impl Replica {
    /// Keeps only the newest committed entry of each key in this replica, and removes old
    /// tombstones. Call it from time to time at every replica, with the same `keying`.
    ///
    /// Indexes stay, and readers get an empty entry for each run of removed ones. Read the log with
    /// a [`cursor`](Self::cursor), which misses no deletion. The
    /// [manual](quorate_replication::primary#compaction-by-key) has the details. Each call begins a
    /// new segment and reads the whole log, on a thread that delays no append. A replica that has
    /// not heard from the primary yet removes nothing.
    ///
    /// # Errors
    ///
    /// [`RequestError::Refused`] if the disk is full or corrupt, or another compaction is running.
    /// The next call continues the work. A compaction needs room for one segment.
    ///
    /// # Panics
    ///
    /// If `keying` panics. The replica keeps running.
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate::host::RequestError;
    /// use quorate::replication::Replica;
    /// use quorate::replication::quorate_wal::{Compaction, Keyed};
    ///
    /// /// An entry is `name=value`, or only `name` to delete the value.
    /// fn key_of(entry: &[u8]) -> Keyed<'_> {
    ///     match entry.iter().position(|byte| *byte == b'=') {
    ///         Some(at) => Keyed::Value(entry[..at].into()),
    ///         None => Keyed::Tombstone(entry.into()),
    ///     }
    /// }
    ///
    /// async fn clean(replica: &Replica) -> Result<u64, RequestError> {
    ///     Ok(replica.compact_by_key(Compaction::default(), key_of).await?.removed)
    /// }
    /// ```
    #[doc(alias = "log compaction")]
    pub async fn compact_by_key(
        &self,
        policy: Compaction,
        mut keying: impl Keying + Send + 'static,
    ) -> Result<Compacted, RequestError> {
        let log = self.log.clone();
        let end = Index(u64::MAX);
        let asking = self.command(move |core, _, _| log.compaction_by_key(&mut core.replica, end));
        let Some(mut compaction) = asking.await? else { return Ok(Compacted::default()) };
        if let Some(last_read) = self.cursors.slowest() {
            compaction.keep_tombstones_after(last_read);
        }

        let log = self.log.clone();
        let wall_ms = self.running.runtime().wall_millis();
        let compact = move || {
            log.roll().map_err(|error| refusal(&error, matches!(error, StorageError::Full)))?;
            let outcome = compaction.run(&policy, wall_ms, &mut keying);
            outcome.map_err(|error| refusal(&error, matches!(error, CompactionError::DiskFull)))
        };

        let (sender, outcome) = oneshot::channel();
        self.running.spawn(move |running| async move {
            let compacting = running.runtime().blocking(|| catch_unwind(AssertUnwindSafe(compact)));
            // The caller may have dropped its future.
            _ = sender.send(compacting.await);
        });
        let finished = outcome.await.map_err(|_| RequestError::Stopped)?;
        finished.map_err(RequestError::refused)?.unwrap_or_else(|panic| resume_unwind(panic))
    }
}

fn refusal(error: &dyn Display, is_disk_full: bool) -> RequestError {
    if is_disk_full { RequestError::refused(NO_ROOM) } else { RequestError::refused(error) }
}

const NO_ROOM: &str = "a compaction needs room for one segment: enlarge the disk, or compact the \
                       other replicas and restart this one with an empty directory";
