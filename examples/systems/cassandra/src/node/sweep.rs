//! Looks for tombstones, expired cells, deleted rows, and staged writes that were left behind.
//!
//! The batch log and the Paxos registers hold updates that may be written again at any time. A
//! tombstone therefore stays until neither has an older update.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{join_all, try_join_all};
use quorate_replication::Copies;
use quorate_replication::leaderless::{Found, Layout, Scan};
use tokio::time::{Instant, sleep};

use super::Node;
use super::routing::leaders;
use super::transactions::Step;
use crate::call::{Call, Miss, Outcome};
use crate::clock::wall_seconds;
use crate::key::{Kind, PartitionKey, token_span};
use crate::level::Needed;
use crate::operation::{Answer, Operation, Task};
use crate::partition::{Partition, only};
use crate::replica::Dead;
use crate::schema::Table;

/// Visits the keys of a table in their order, so that it meets each head before its rows.
#[derive(Default)]
struct Finder {
    /// The last second whose tombstones may go.
    cutoff: u64,
    prefix: Bytes,
    /// The range deletions of the partition with that prefix.
    deletions: Partition,
    found: Findings,
}

type Findings = BTreeMap<PartitionKey, Vec<Dead>>;

impl Node {
    pub(super) async fn keep_sweeping(&self) {
        let mut horizon = 0;
        let mut report_at = Instant::now() + STALL_REPORT_INTERVAL;
        loop {
            sleep(self.options.sweep_interval).await;
            if !self.is_serving() {
                continue;
            }

            // An earlier horizon stays true.
            let former = horizon;
            horizon = self.batch_horizon().await.unwrap_or(former);
            if horizon != former {
                report_at = Instant::now() + STALL_REPORT_INTERVAL;
            } else if Instant::now() >= report_at {
                report_at = Instant::now() + STALL_REPORT_INTERVAL;
                self.report(
                    "expired rows and tombstones keep their room until all nodes are up, nothing \
                     moves, and all logged batches are finished: start or remove absent nodes",
                );
            }

            // The next round tries again.
            _ = self.sweep(horizon).await;
        }
    }

    async fn sweep(&self, horizon: u64) -> Outcome<()> {
        for table in self.catalog()?.tables.values() {
            if let Err(Miss::Refused(error)) = self.sweep_table(table, horizon).await {
                self.report(format_args!(
                    "{}.{} is not fully swept: {error}",
                    table.keyspace, table.name
                ));
            }
        }
        Ok(())
    }

    /// Returns the second before which all logged batches are finished.
    async fn batch_horizon(&self) -> Outcome<u64> {
        let mut horizon = wall_seconds();
        let layout = self.layout();
        let ask = |id| {
            let operation = Operation { task: Task::OldestLogged, needed: Needed::Number(1) };
            self.call(id, Call::Store(operation), self.options.request_timeout)
        };
        for answer in try_join_all(layout.members().map(ask)).await? {
            let Answer::OldestLogged(oldest) = answer else {
                return Err(Answer::unexpected().into());
            };
            horizon = horizon.min(oldest.unwrap_or(u64::MAX));
        }

        // An entry that moves may have escaped both its old and its new replicas' answers.
        if layout.target().is_some() || self.layout().version() != layout.version() {
            return Err(Miss::Moved);
        }
        Ok(horizon)
    }

    async fn sweep_table(&self, table: &Table, horizon: u64) -> Outcome<()> {
        let grace = u64::from(table.layout.options.gc_grace_seconds.unsigned_abs());
        let mut finder = Finder { cutoff: horizon.saturating_sub(grace + 1), ..Finder::default() };
        let mut span = token_span(table.id, &(i128::MIN..i128::MAX));
        let mut outcome = Ok(());
        loop {
            let started_at = Instant::now();
            let chunk = self.replica.peek_chunk(Scan::new(span.clone())).await?;
            let Some((last, _)) = chunk.last() else { return outcome };
            span.start = only(last).end;

            let layout = self.layout();
            for (stored, found) in chunk {
                if self.sweeps(&layout, &stored) {
                    finder.visit(stored, &found)?;
                }
            }

            let mut buckets: BTreeMap<Bytes, Findings> = BTreeMap::new();
            for (key, dead) in std::mem::take(&mut finder.found) {
                buckets.entry(key.register()).or_default().insert(key, dead);
            }
            // A partition that fails must not keep the sweep from the later ones.
            for purged in join_all(buckets.into_values().map(|found| self.purge(found))).await {
                if matches!(purged, Err(Miss::Refused(_))) {
                    outcome = purged;
                }
            }

            // Clients get at least half of the time.
            sleep(started_at.elapsed().min(PAUSE_MAX)).await;
        }
    }

    /// The replica that runs the transactions of a key also sweeps it, so the two do not compete.
    fn sweeps(&self, layout: &Layout, key: &[u8]) -> bool {
        leaders(layout, key).first() == Some(&self.id) && self.spread(key, Copies::All).has_all
    }

    /// All partitions in `found` share a register.
    async fn purge(&self, found: Findings) -> Outcome<()> {
        let Some(key) = found.keys().next().cloned() else { return Ok(()) };
        if !self.replica.get(key.register(), Copies::All).await?.values.is_empty() {
            Box::pin(self.run_serially(&key, Step::Settle, Copies::Quorum)).await?;
        }

        let purges = found
            .into_iter()
            .map(|(key, dead)| async move { self.replica.purge(&key, dead).await });
        join_all(purges).await.into_iter().collect()
    }
}

impl Finder {
    fn visit(&mut self, stored: Bytes, found: &Found) -> Outcome<()> {
        let Some(kind) = Kind::of(&stored) else { return Ok(()) };
        let key = PartitionKey::of_entry(&stored, &found.values)?;
        if kind == Kind::Batch {
            // Each purge begins with the staged writes of its partition.
            self.found.entry(key).or_default();
            return Ok(());
        }

        let mut cells = key.decode(&found.values)?;
        if key.prefix != self.prefix {
            self.prefix = key.prefix.clone();
            self.deletions = Partition::default();
        }
        if kind == Kind::Deletion {
            self.deletions.merge(cells.clone());
        }

        let shadow = self.deletions.shadow_on(&cells);
        cells.merge(shadow.clone());
        let garbage = cells.into_garbage(self.cutoff);
        if !garbage.is_empty() {
            self.found.entry(key).or_default().push(Dead { stored, shadow, garbage });
        }
        Ok(())
    }
}

const STALL_REPORT_INTERVAL: Duration = Duration::from_secs(600);
const PAUSE_MAX: Duration = Duration::from_secs(1);
