//! Removes tombstones, expired cells and deleted rows, without reviving anything.
//!
//! A tombstone must outlive every value that still has the deleted cell. No time can promise that,
//! so a purge reads its key twice from all replicas:
//!
//! 1. After the first read, every replica has the tombstone. No later write copies the cell.
//! 2. The second read brings all earlier writes to this replica, as siblings.
//! 3. A value without the tombstone replaces these siblings.
//!
//! This works within one key. A range deletion is therefore first *pushed down*: each row in which
//! it deletes a cell gets a tombstone of its own.

use bytes::Bytes;
use futures::future::{join_all, try_join_all};
use quorate_replication::Copies;
use quorate_replication::leaderless::Scan;

use super::Replica;
use super::writes::Change;
use crate::call::Outcome;
use crate::key::{Kind, PartitionKey};
use crate::mutation::Update;
use crate::partition::Partition;

/// The work that a sweep has found at one key of the store.
pub(crate) struct Dead {
    pub(crate) stored: Bytes,
    /// A range deletion to push down to this row.
    pub(crate) shadow: Partition,
    /// The tombstones and expired cells to remove afterwards.
    pub(crate) garbage: Partition,
}

impl Replica {
    pub(crate) async fn purge(&self, key: &PartitionKey, dead: Vec<Dead>) -> Outcome<()> {
        // A staged write may have cells that the tombstones delete.
        let slots: Vec<_> = self.scan_all(key.batches(), Copies::All).await?.into_keys().collect();
        for slots in slots.chunks(UNFOLDED_MAX) {
            try_join_all(slots.iter().map(|slot| self.unfold_everywhere(key, slot.clone())))
                .await?;
        }

        // Merged, so that overlapping ranges are scanned once.
        let mut ranges = Partition::default();
        for dead in &dead {
            if Kind::of(&dead.stored) == Some(Kind::Deletion) {
                ranges.merge(dead.garbage.clone());
            }
        }
        self.push_down(key, &ranges, Copies::All).await?;

        join_all(dead.into_iter().map(|it| self.purge_key(key.clone(), it)))
            .await
            .into_iter()
            .collect()
    }

    pub(super) async fn push_down(
        &self,
        key: &PartitionKey,
        deletions: &Partition,
        copies: Copies,
    ) -> Outcome<()> {
        for range in deletions.deleted_ranges().collect::<Vec<_>>() {
            let mut next = Some(Scan::new(key.rows(&range)));
            while let Some(scan) = next {
                let page = self.scan(scan, copies).await?;
                let mut cells = Partition::default();
                for (_, found) in &page.entries {
                    cells.merge(deletions.shadow_on(&key.decode(&found.values)?));
                }
                self.write_parts(Update { key: key.clone(), cells }, copies).await?;
                next = page.next;
            }
        }
        Ok(())
    }

    async fn purge_key(&self, key: PartitionKey, dead: Dead) -> Outcome<()> {
        let Dead { stored, shadow, garbage } = dead;
        self.write_parts(Update { key: key.clone(), cells: shadow }, Copies::All).await?;
        self.get(stored.clone(), Copies::All).await?;
        self.get(stored.clone(), Copies::All).await?;

        let replacing = self.request(move |store, now| {
            let change = Change::new(store, &key, stored.clone(), |cells| cells.purge(&garbage))?;
            change.write(store, now, Copies::All)
        });
        replacing.await.map(drop)
    }
}

/// Each of these writes many rows at a time.
const UNFOLDED_MAX: usize = 16;
