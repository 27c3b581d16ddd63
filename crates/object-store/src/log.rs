//! The handle that writes a log. `takeover.rs`, `writer.rs` and `collector.rs` have its rules.

pub(crate) mod collector;
pub(crate) mod cursor;
pub(crate) mod keys;
pub(crate) mod objects;
mod reader;
pub(crate) mod records;
mod storage;
pub(crate) mod takeover;
pub(crate) mod writer;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use quorate_clocks::Generation;
use quorate_core::{Reply, RequestId, system};
use tokio::sync::{mpsc, oneshot};

use self::collector::Collector;
use self::keys::Keys;
use self::objects::Head;
use self::takeover::Takeover;
use self::writer::{Change, Writer, cost_of};
use crate::driver::{self, Driver, TASK_RUNS};
use crate::{Bucket, Error};

pub use self::reader::{Entry, Reader};
pub use self::storage::LogStorage;

/// The writer of a write-ahead log on a bucket. It is a handle, and its clones share their commits.
///
/// One object, the manifest, names the writer and has the newest records. A commit replaces it with
/// one conditional PUT, which fails once another writer has opened the log. When the records in the
/// manifest reach [`segment_bytes`](crate::Config::segment_bytes), the commit first moves them to a
/// segment.
///
/// ```text
/// segment 1..=700    segment 701..=1400    manifest: epoch 3, mark 900, records 1401..=1410
///    collected             ^ low-water mark
/// ```
///
/// # Invariants
///
/// Only a compare-and-set of the manifest commits records. A segment is part of the log only if the
/// manifest names its writer. The fencing token in the manifest never falls.
///
/// # Limits
///
/// An idle writer does not notice that it has been fenced until its next append, so its process may
/// serve stale reads. [`Lock::lost`](crate::Lock::lost) tells it sooner.
///
/// The manifest lists every writer that has a segment above the low-water mark. If you never
/// truncate the log, each such takeover adds about 11 bytes to all later commits.
///
/// Running writers and readers detect a manifest that was rolled back, unless two writers have
/// continued it in the meantime. A new writer detects it only if a segment is two commits newer.
///
/// # Requests
///
/// | operation | requests to the store |
/// |---|---|
/// | opening a log | 2 GET, 1 LIST, 2 PUT; more while the previous writer is busy |
/// | committing all waiting appends | 1 PUT, and 1 DELETE with versioning; 2 GET per second |
/// | a segment, at least every 64 KiB by default | 1 PUT, and 1 GET per reader |
/// | a reader waiting at the end of the log | 4 GET per second |
/// | raising the low-water mark | a commit, and 1 LIST and 1 DELETE per 1,000 segments |
///
/// Some versions of MinIO accept a conditional write to a deleted object. There, a commit after a
/// pause begins with a GET.
///
/// # Examples
///
/// ```
/// use quorate_object_store::{Bucket, Error, Generation};
///
/// # #[tokio::main]
/// # async fn main() -> Result<(), Error> {
/// let bucket = Bucket::from_url("memory://").await?;
/// let former = bucket.log("orders", Generation(1)).await?;
/// assert_eq!(former.append("order 16").await, Ok(1));
///
/// let log = bucket.log("orders", Generation(2)).await?;
/// assert_eq!(former.append("too late").await, Err(Error::Fenced));
/// assert_eq!(bucket.log("orders", Generation(1)).await.unwrap_err(), Error::Fenced);
/// assert_eq!(log.append("order 17").await, Ok(2));
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
#[doc(alias = "wal")]
pub struct Log(Arc<Shared>);

struct Shared {
    bucket: Bucket,
    keys: Keys,
    /// The manifest of the takeover.
    opened: Head,
    /// The task ends when this is dropped.
    commands: mpsc::Sender<Command>,
}

struct Command {
    change: Change,
    caller: oneshot::Sender<Result<u64, Error>>,
}

impl Log {
    #[expect(clippy::disallowed_methods, reason = "the handles run in real time")]
    pub(crate) async fn open(bucket: Bucket, name: &str, token: Generation) -> Result<Self, Error> {
        let keys = Keys::new(name)?;
        let give_up_at = system::now() + bucket.config.timeout;
        let takeover = Takeover::new(keys.clone(), token, system::random(), give_up_at);
        let opened = bucket.drive(takeover)?.next().await?;

        let writer =
            Writer::new(system::now(), keys.clone(), bucket.config.clone(), opened.clone());
        let (commands, received) = mpsc::channel(COMMANDS_MAX);
        driver::runtime()?.spawn(run(bucket.drive(writer)?, received));
        Ok(Self(Arc::new(Shared { bucket, keys, opened, commands })))
    }

    /// Appends a record of at most 16 MiB, and returns its index once it is durable. Concurrent
    /// appends share one PUT. If the future is dropped, the record may still be appended.
    ///
    /// # Errors
    ///
    /// After [`Error::Unknown`], the record may be in the log. After all other errors, it is not.
    /// The handle outlasts an outage, but [`Error::Fenced`] is final.
    pub async fn append(&self, record: impl AsRef<[u8]>) -> Result<u64, Error> {
        Error::check_length(record.as_ref().len(), APPEND_BYTES_MAX)?;
        self.submit(Change::Append(vec![Bytes::copy_from_slice(record.as_ref())])).await
    }

    /// Appends all `records` in a row, or none of them, and returns the index of the last one. They
    /// have at most 16 MiB together, where each record counts 32 bytes more than its length.
    ///
    /// Without records, the call confirms that this writer is not fenced, and returns the last
    /// index of the log.
    ///
    /// # Errors
    ///
    /// The errors of [`append`](Self::append).
    pub async fn append_all(
        &self,
        records: impl IntoIterator<Item = impl AsRef<[u8]>>,
    ) -> Result<u64, Error> {
        let mut copies = Vec::new();
        let mut bytes = 0;
        for record in records {
            bytes += cost_of(record.as_ref());
            Error::check_length(bytes, APPEND_BYTES_MAX)?;
            copies.push(Bytes::copy_from_slice(record.as_ref()));
        }
        self.submit(Change::Append(copies)).await
    }

    /// Raises the low-water mark to `index`, and deletes the segments below it. Readers that are
    /// further behind get [`Error::Truncated`]. A lower `index` leaves the mark as it is.
    ///
    /// # Errors
    ///
    /// [`Error::Invalid`] if `index` is more than one after the last record, and the errors of
    /// [`append`](Self::append). The mark may have risen despite an error. A retry is safe.
    #[doc(alias("compact", "trim", "low-water mark"))]
    pub async fn truncate_prefix(&self, index: u64) -> Result<(), Error> {
        self.submit(Change::TruncatePrefix(index)).await?;
        self.collect(index).await
    }

    async fn submit(&self, change: Change) -> Result<u64, Error> {
        let (caller, outcome) = oneshot::channel();
        self.0.commands.send(Command { change, caller }).await.expect(TASK_RUNS);
        outcome.await.expect(TASK_RUNS)
    }

    async fn collect(&self, low_water_mark: u64) -> Result<(), Error> {
        let Shared { bucket, keys, opened, .. } = &*self.0;
        bucket.drive(Collector::new(keys.clone(), opened, low_water_mark))?.next().await
    }
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let manifest = self.0.keys.manifest();
        let epoch = self.0.opened.manifest.epoch;
        f.debug_struct("Log").field("manifest", &manifest).field("epoch", &epoch).finish()
    }
}

/// Passes commands to the writer and outcomes to the callers, until all handles are dropped.
async fn run(mut driver: Driver<Writer>, mut commands: mpsc::Receiver<Command>) {
    let mut callers = BTreeMap::new();
    let mut last_id = RequestId(0);
    let mut received = Vec::new();

    loop {
        tokio::select! {
            biased;
            Reply { request: id, outcome } = driver.next() => {
                let caller: oneshot::Sender<_> = callers.remove(&id).expect("one outcome for each");
                // The caller may have dropped its future.
                _ = caller.send(outcome);
            }
            count = commands.recv_many(&mut received, COMMANDS_MAX) => {
                if count == 0 {
                    return;
                }
                driver.command(|writer, link| {
                    for Command { change, caller } in received.drain(..) {
                        last_id.0 += 1;
                        callers.insert(last_id, caller);
                        writer.submit(link, last_id, change);
                    }
                });
            }
        }
    }
}

/// The largest record of a saga fits.
const APPEND_BYTES_MAX: usize = 16 << 20;

/// The task empties its channel at once, so `max_queued_bytes` is the limit that callers meet.
const COMMANDS_MAX: usize = 1024;
