//! Adds increments to the shards of this replica.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::SplitMix64;
use quorate_replication::Copies;
use quorate_replication::leaderless::Store;

use super::writes::{Change, check_room};
use super::{Replica, run_all};
use crate::call::{Miss, Outcome};
use crate::key::PartitionKey;
use crate::mutation::{Edit, EditKind};
use crate::partition::{Cell, Extent, Part, Partition};

impl Replica {
    /// Applies the increments of each row atomically.
    pub(crate) async fn increment(
        &self,
        key: &PartitionKey,
        edits: Vec<Edit>,
        copies: Copies,
    ) -> Outcome<()> {
        let mut rows: BTreeMap<Bytes, Vec<Edit>> = BTreeMap::new();
        for edit in edits {
            rows.entry(edit.row.clone()).or_default().push(edit);
        }
        let is_single = rows.len() == 1;

        // A deleted total must not be continued, and this replica may have missed the deletion.
        let read = Arc::new(self.fetch(key, &rows.keys().cloned().collect(), copies).await?);
        let writes =
            rows.into_values().map(|edits| self.add(key.clone(), edits, Arc::clone(&read), copies));
        match run_all(writes).await {
            // Other rows may have changed, so no other replica may try again.
            Err(_) if !is_single => Err(Miss::TimedOut { answered: 0 }),
            outcome => outcome,
        }
    }

    /// All `edits` belong to one row.
    async fn add(
        &self,
        key: PartitionKey,
        edits: Vec<Edit>,
        read: Arc<Partition>,
        copies: Copies,
    ) -> Outcome<()> {
        let Self { run, max_bytes, .. } = *self;
        let adding = self.request(move |store, now| {
            let path = shard_name(store, run);
            let row = &edits[0].row;
            let mut present = key.decode(&store.peek(&key.row(row)).values)?;
            let mut cells = Partition::default();
            for edit in &edits {
                let Edit { column, timestamp, kind: EditKind::Increment(amount), .. } = *edit
                else {
                    continue;
                };
                let shard =
                    Cell { column, path: path.clone(), timestamp, value: None, ends_at: None };
                cells.write(row.clone(), vec![present.increment(row, shard, amount, &read)]);
            }

            let part = Part { extent: Extent::Row(row.clone()), cells };
            let change = Change::merging(store, &key, &part)?;
            change.check_siblings()?;
            check_room(store, change.growth(), max_bytes, true)?;
            change.write(store, now, copies)
        });
        adding.await.map(drop)
    }
}

/// A replica may continue a shard only while it is sure to have the latest total. So it begins a
/// new one after a restart, after a rollback, and whenever the range may have left and returned.
fn shard_name(store: &Store, run: u64) -> Bytes {
    let layout = store.layout();
    let running_move = if layout.target().is_some() { layout.version() } else { 0 };
    let numbers = [store.stats().rollbacks, layout.last_finished_move(), running_move];
    let name = numbers.into_iter().fold(run, |name, it| SplitMix64::new(name ^ it).next_u64());
    Bytes::copy_from_slice(&name.to_be_bytes())
}
