//! Removes tombstones, expired cells, and the rows of dropped tables.
//!
//! A tombstone must outlive every value that still has the deleted cell. No time can promise that,
//! so the sweep reads the partition twice from all replicas:
//!
//! 1. After the first read, every replica has the tombstone. No later write copies the cell.
//! 2. The second read brings all earlier writes to this replica, as siblings.
//! 3. A value without the tombstone replaces these siblings.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use quorate_replication::Copies;
use quorate_replication::leaderless::Store;
use tokio::time::{Instant, sleep};

use super::Node;
use crate::call::Outcome;
use crate::clock::wall_seconds;
use crate::partition::Partition;
use crate::replica::Replica;
use crate::ring::StoreId;
use crate::schema::TableId;

struct Stored {
    key: Bytes,
    siblings: Vec<Bytes>,
}

impl Node {
    /// The replica with the lowest id sweeps a store.
    pub(super) async fn keep_sweeping(&self) {
        loop {
            sleep(self.options.sweep_interval).await;
            for &store in self.replicas.keys() {
                if store != StoreId::SCHEMA && self.ring.replicas(store)[0] == self.id {
                    // The next round tries again.
                    _ = self.sweep(store).await;
                }
            }
        }
    }

    async fn sweep(&self, store: StoreId) -> Outcome<()> {
        let replica = &self.replicas[&store];
        let mut after = None;
        while self.is_fully_available(store) {
            let started_at = Instant::now();
            let chunk = replica.inspect(move |store| next_chunk(store, after)).await?;
            let Some(last) = chunk.last() else { break };
            after = Some(last.key.clone());

            let catalog = self.catalog()?;
            let mut orphans: BTreeMap<TableId, Vec<Bytes>> = BTreeMap::new();
            let mut purges = Vec::new();
            for Stored { key, siblings } in chunk {
                let Some((id, _)) = TableId::split_store_key(&key) else { continue };
                let Some(table) = catalog.tables.get(&id) else {
                    orphans.entry(id).or_default().push(key);
                    continue;
                };
                let grace = table.layout.options.gc_grace_seconds.unsigned_abs();
                let cutoff = wall_seconds().saturating_sub(grace.into());
                if !Partition::from_siblings(&siblings)?.into_garbage(cutoff).is_empty() {
                    purges.push(purge(replica, key, cutoff));
                }
            }
            // A key that fails must not keep the sweep from the later ones.
            join_all(purges).await;
            _ = self.remove_orphans(replica, orphans).await;
            // Clients get at least half of the time.
            sleep(started_at.elapsed().min(PAUSE_MAX)).await;
        }
        Ok(())
    }

    /// Rows are removed only on evidence that their table is gone. An unknown table may be a new
    /// one, or the operator may have lost the schema.
    async fn remove_orphans(
        &self,
        replica: &Replica,
        mut keys: BTreeMap<TableId, Vec<Bytes>>,
    ) -> Outcome<()> {
        if keys.is_empty() || !self.is_fully_available(StoreId::SCHEMA) {
            return Ok(());
        }
        // Another node may hold a concurrent definition that wins against the known one.
        self.read_schema(Copies::All).await?;
        let catalog = self.catalog()?;
        keys.retain(|id, _| !catalog.tables.contains_key(id) && catalog.schema.has_seen(*id));
        let remove = |key| replica.update(key, Copies::All, |_| Ok(None));
        join_all(keys.into_values().flatten().map(remove)).await.into_iter().collect()
    }

    fn is_fully_available(&self, store: StoreId) -> bool {
        self.available_replicas(store) == self.ring.replicas(store)
    }
}

async fn purge(replica: &Replica, key: Bytes, cutoff: u64) -> Outcome<()> {
    let everywhere = replica.get(key.clone(), Copies::All).await?;
    let garbage = Partition::from_siblings(&everywhere)?.into_garbage(cutoff);
    replica.get(key.clone(), Copies::All).await?;
    let replacing = replica.update(key, Copies::All, move |siblings| {
        let mut partition = Partition::from_siblings(siblings)?;
        partition.purge(&garbage);
        Ok((!partition.is_empty()).then(|| partition.to_bytes()))
    });
    replacing.await
}

fn next_chunk(store: &Store, after: Option<Bytes>) -> Vec<Stored> {
    let mut chunk = Vec::new();
    let mut bytes = 0;
    for (key, found) in store.iter(after.as_deref()).take(CHUNK_KEYS_MAX) {
        bytes += found.values.iter().map(Bytes::len).sum::<usize>();
        chunk.push(Stored { key, siblings: found.values });
        if bytes > CHUNK_BYTES {
            break;
        }
    }
    chunk
}

const CHUNK_KEYS_MAX: usize = 256;
const CHUNK_BYTES: usize = 256 << 10;
const PAUSE_MAX: Duration = Duration::from_secs(1);
