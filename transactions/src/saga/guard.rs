//! Stops [`Sagas`](super::Sagas) if another process has taken over its log. This is for
//! storages that do not refuse a second writer. `Sagas::over` describes the check.

use std::convert::Infallible;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use quorate_core::{Instant, Storage, StorageError, Timer, WriteId};
use thiserror::Error;

use super::record::{Entry, Record};
use super::writers::Writers;

/// A storage whose syncs fail once another executor has its log.
pub(super) struct Guarded<'a, S, T> {
    storage: S,
    timer: &'a T,
    identity: Identity,
    /// `None` if the log is not read again.
    budget: Mutex<Option<Budget>>,
}

/// The values by which an executor recognizes its own records in the log.
#[derive(Clone, Copy)]
pub(super) struct Identity {
    pub(super) owner: u64,
    /// The id of its generation.
    pub(super) writer: u64,
}

/// The cause of the storage error with which a replaced executor ends.
#[derive(Debug, Error)]
#[error("another process has taken over the log of the sagas: run one process for each log")]
struct Replaced;

impl<'a, S, T> Guarded<'a, S, T>
where
    S: Storage<Record, Query = Infallible, Answer = Infallible>,
    T: Timer,
{
    pub(super) fn new(storage: S, timer: &'a T, identity: Identity, rereads_log: bool) -> Self {
        let budget = Budget { cost: 0, credit: 0, since: timer.now(), has_seen_own_record: false };
        Self { storage, timer, identity, budget: Mutex::new(rereads_log.then_some(budget)) }
    }

    /// Reads the log if the budget allows it. Returns whether this executor is replaced.
    fn is_replaced(&self) -> bool {
        let mut guard = self.budget.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(budget) = &mut *guard else { return false };
        if !budget.spend(self.timer.now()) {
            return false;
        }
        // A storage may panic at a second replay. That counts as a replay without records.
        let replay = catch_unwind(AssertUnwindSafe(|| self.read())).unwrap_or_default();
        budget.cost = replay.cost;
        budget.has_seen_own_record |= replay.has_own_record;
        if !budget.has_seen_own_record {
            // The replay does not show new records, so it will never show those of another process.
            *guard = None;
            return false;
        }
        replay.is_replaced
    }

    /// Replays the log, and looks for a process that has replaced this executor.
    fn read(&self) -> Replay {
        let Identity { owner, writer } = self.identity;
        let mut replay = Replay::default();
        let mut writers = Writers::default();
        // After an error, for example during a compaction, the records so far are still valid.
        for record in self.storage.replay().map_while(Result::ok) {
            replay.cost += cost(&record);
            let last_sequence = writers.last_sequence;
            writers.judge(&record);
            if let Some(header) = record.header.filter(|header| header.writer == writer) {
                // Records were appended between the restore and the claim of this executor. It
                // must start again to read them, even if it is the greater owner.
                let is_claim = record.entry == Entry::Owner && !replay.has_own_record;
                if is_claim && header.position.sequence <= last_sequence {
                    replay.is_replaced = true;
                }
                replay.has_own_record = true;
            }
        }
        replay.is_replaced |= writers.owner > owner || writers.is_replaced(writer);
        replay
    }
}

impl<S, T> Storage<Record> for Guarded<'_, S, T>
where
    S: Storage<Record, Query = Infallible, Answer = Infallible>,
    T: Timer,
{
    type Query = Infallible;
    type Answer = Infallible;

    fn replay(&self) -> impl Iterator<Item = Result<Record, StorageError>> {
        self.storage.replay()
    }

    fn append(&self, write: WriteId, record: Record) -> Result<(), StorageError> {
        self.storage.append(write, record)
    }

    fn sync(&self) -> impl Future<Output = Result<WriteId, StorageError>> + Send {
        let synced = self.storage.sync();
        async move {
            let durable = synced.await?;
            if self.is_replaced() { Err(StorageError::failed(Replaced)) } else { Ok(durable) }
        }
    }

    async fn fetch(&self, query: Infallible) -> Result<Infallible, StorageError> {
        match query {}
    }

    fn compact(&self, before: WriteId) -> impl Future<Output = Result<(), StorageError>> + Send {
        self.storage.compact(before)
    }

    fn is_in_doubt(&self) -> bool {
        self.storage.is_in_doubt()
    }

    fn end_doubt(&self) {
        self.storage.end_doubt();
    }

    fn save_mark(&self) -> impl Future<Output = Result<(), StorageError>> + Send {
        self.storage.save_mark()
    }
}

/// Spreads the cost of replays over syncs and time.
struct Budget {
    /// The cost of the last replay.
    cost: u64,
    /// The credit from the syncs since then.
    credit: u64,
    /// The time of the last replay.
    since: Instant,
    /// Whether any replay has shown a record of this executor.
    has_seen_own_record: bool,
}

impl Budget {
    /// Notes a sync, and returns whether a replay may follow it.
    fn spend(&mut self, now: Instant) -> bool {
        self.credit += CREDIT_PER_SYNC;
        let elapsed = now.saturating_duration_since(self.since);
        let time_credit = elapsed.as_nanos() / TIME_PER_CREDIT.as_nanos();
        if u128::from(self.credit) + time_credit < u128::from(self.cost) {
            return false;
        }
        self.credit = 0;
        self.since = now;
        true
    }
}

/// The result of one replay of the log.
#[derive(Default)]
struct Replay {
    cost: u64,
    has_own_record: bool,
    is_replaced: bool,
}

/// Returns the cost of reading `record`: 1, and 1 for each 4 KiB of its payload.
fn cost(record: &Record) -> u64 {
    let bytes = match &record.entry {
        Entry::Change { change, .. } => change.bytes(),
        Entry::Finished(finished) => finished.bytes(),
        Entry::Owner | Entry::Uptime(_) | Entry::Crashes(_) | Entry::Failures(_) => 0,
    };
    1 + bytes as u64 / 4096
}

/// Reading so many records takes less time than a sync of a shared storage.
const CREDIT_PER_SYNC: u64 = 256;

/// The time that pays for reading one record, which takes about a thousandth of it.
const TIME_PER_CREDIT: Duration = Duration::from_micros(500);
