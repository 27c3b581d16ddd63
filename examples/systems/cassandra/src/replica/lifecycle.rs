//! Restores a replica from its log, and runs it.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::{NodeId, Storage as _, Timer as _, Transport};
use quorate_replication::Copies;
use quorate_replication::leaderless::{Condition, Config, Layout, Record, Scan, Store};
use quorate_systems::{Failure, with_causes};
use quorate_transport::{Driver, Tokio, drive};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::log::{Log, REMEDY, corrupt};
use super::writes::SIBLINGS_MAX;
use super::{Replica, Replies};
use crate::arguments::Options;
use crate::directory::ROWS;
use crate::partition::VALUE_BYTES_MAX;
use crate::schema::TableId;
use crate::uuid::random;

/// A replica that does not run yet.
pub(crate) struct Opened {
    pub(crate) replica: Arc<Replica>,
    driver: Driver<Store, Replies>,
}

pub(crate) fn store_config(id: NodeId, founders: BTreeSet<NodeId>, options: &Options) -> Config {
    let mut config = Config::new(id, founders);
    config.request_timeout = options.request_timeout;
    config.tombstone_age = options.sweep_interval;
    // The replica enforces --max-store-mib itself, because deletions must pass.
    config.max_store_bytes = u64::MAX;
    // Room for the merge of full siblings.
    config.max_value_bytes = 4 * VALUE_BYTES_MAX;
    // Writes merge the siblings long before they meet this limit.
    config.max_siblings = SIBLINGS_MAX;
    config.has_lost_records = options.accept_lost_records;
    config
}

/// Reads the store in the directory `name` of `data` without running it, and blocks.
pub(crate) fn read_store(
    data: &Path,
    name: &str,
    config: Config,
    options: &Options,
    inspect: impl FnMut(&Record),
) -> Result<Store, Failure> {
    let store = Log::open(data, name, options).and_then(|log| restore(&log, config, inspect));
    store.map_err(|failure| located(&data.join(name), &failure))
}

impl Opened {
    /// Reads the whole log, and blocks.
    pub(crate) fn new(data: &Path, config: Config, options: &Options) -> Result<Self, Failure> {
        let locate = |failure| located(&data.join(ROWS), &failure);
        let log = Log::open(data, ROWS, options).map_err(locate)?;
        let store = restore(&log, config, |_| {}).map_err(locate)?;
        let status = store.status();
        let (driver, handle) = Driver::new(store, Replies::default(), COMMANDS_MAX);
        let replica = Replica::new(log, handle, status, options);
        Ok(Self { replica: Arc::new(replica), driver })
    }

    /// Ends if the disk fails, or if the log is marked as an old copy.
    pub(crate) async fn run(self, channel: impl Transport) -> Result<(), Failure> {
        let Self { replica, driver } = self;
        let upkeep = async {
            loop {
                sleep(UPKEEP_INTERVAL).await;
                replica.save_mark().await;
                let checked = Arc::clone(&replica);
                _ = spawn_blocking(move || checked.log.inspect(checked.status().bytes)).await;
                replica.export_set_aside().await;

                // The node cannot continue without a place for its log.
                if matches!(replica.log.path.try_exists(), Ok(false)) {
                    return Failure::from("the directory has been removed");
                }
            }
        };
        let outcome = tokio::select! {
            ended = drive(driver, channel, &replica.log, Tokio) => ended.map_err(Failure::from),
            failure = replica.follow_status() => Err(failure),
            failure = upkeep => Err(failure),
        };
        outcome.map_err(|failure| located(&replica.log.path, &failure))
    }
}

impl Replica {
    /// Takes effect before all later requests. A store with a full queue ignores it.
    pub(crate) fn set_layout(self: &Arc<Self>, layout: Layout) {
        let replica = Arc::clone(self);
        _ = self.handle.with(move |store, _, now| {
            if replica.log.is_full() && has_dropped_rows(store, &layout) {
                replica.log.has_blocked_drop.store(true, Ordering::Relaxed);
            }
            store.set_layout(now, layout);
        });
    }

    /// Returns whether so many replicas of `key` answer this one.
    pub(crate) async fn probe(&self, key: Bytes, copies: usize) -> bool {
        let reading =
            self.handle.call(move |store, now| store.get(now, key, Copies::Number(copies)));
        matches!(reading.await, Ok(Ok(_)))
    }

    /// Waits for the last writes, after the driver has ended.
    pub(crate) async fn close(self: &Arc<Self>) {
        // Records that fail here were never acknowledged.
        _ = (&self.log).sync().await;
        self.save_mark().await;
    }

    async fn save_mark(self: &Arc<Self>) {
        let replica = Arc::clone(self);
        _ = spawn_blocking(move || replica.log.mark()).await;
    }

    async fn follow_status(&self) -> Failure {
        let mut rollbacks = 0;
        loop {
            if let Ok((status, stats)) = self.measure().await {
                if stats.rollbacks > rollbacks {
                    rollbacks = stats.rollbacks;
                    tracing::warn!(
                        "{}: the directory is an old copy, so the other replicas rebuild it",
                        self.log.path.display()
                    );
                }
                if status.condition == Condition::Outdated {
                    return format!("the directory is an old copy: {REMEDY}").into();
                }
                *self.status.lock() = status;
            }
            sleep(STATUS_INTERVAL).await;
        }
    }
}

/// Returns whether `store` has rows of a table that `layout` lacks. Visits one key of each table.
fn has_dropped_rows(store: &Store, layout: &Layout) -> bool {
    let mut next_table = Some(Bytes::new());
    while let Some(start) = next_table {
        let Some((key, _)) = store.peek_range(&Scan::new(start..)).next() else { break };
        if layout.current().replicas(&key).is_empty() {
            return true;
        }
        next_table = key.get(..size_of::<TableId>()).and_then(|table| Scan::prefix(table).end);
    }
    false
}

/// Streams the records, because a log can be much larger than its store.
fn restore(log: &Log, config: Config, inspect: impl FnMut(&Record)) -> Result<Store, Failure> {
    let mut failure = None;
    let records = log.replay().map_while(|record| record.map_err(|it| failure = Some(it)).ok());
    let store = Store::new(config, records.inspect(inspect), random(), Tokio.now());
    match failure {
        Some(error) => Err(corrupt(&error)),
        None => Ok(store?),
    }
}

fn located(path: &Path, failure: &Failure) -> Failure {
    format!("{}: {}", path.display(), with_causes(&**failure)).into()
}

const COMMANDS_MAX: usize = 16_384;
const UPKEEP_INTERVAL: Duration = Duration::from_secs(1);
const STATUS_INTERVAL: Duration = Duration::from_millis(50);
