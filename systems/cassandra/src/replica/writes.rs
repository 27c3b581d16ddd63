//! Group commit for hot partitions.
//!
//! Each write to the store copies its whole partition to the disk and to all replicas. So writes
//! that arrive while an earlier one is under way are gathered, and share the next copy.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use bytes::Bytes;
use quorate_replication::Copies;
use tokio::sync::oneshot;

use super::Replica;
use crate::call::{Miss, Outcome};
use crate::error::check_limit;
use crate::partition::{PARTITION_BYTES_MAX, Partition};

/// A lane has an entry exactly while a task drains it.
pub(super) type Queues = BTreeMap<Lane, Vec<Waiting>>;

/// Each level has its own lane, so that a write at ONE never waits for another replica.
#[derive(Clone, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Lane {
    key: Bytes,
    copies: usize,
}

pub(super) struct Waiting {
    cells: Bytes,
    caller: oneshot::Sender<Outcome<()>>,
}

impl Replica {
    pub(super) async fn write(
        self: &Arc<Self>,
        key: Bytes,
        cells: Bytes,
        copies: usize,
    ) -> Outcome<()> {
        let (caller, outcome) = oneshot::channel();
        let waiting = Waiting { cells, caller };
        match self.queues.lock().entry(Lane { key, copies }) {
            Entry::Occupied(queue) => queue.into_mut().push(waiting),
            Entry::Vacant(place) => {
                tokio::spawn(Arc::clone(self).drain(place.key().clone()));
                place.insert(vec![waiting]);
            }
        }
        outcome.await.unwrap_or(Err(Miss::TimedOut { answered: 0 }))
    }

    async fn drain(self: Arc<Self>, lane: Lane) {
        while let Some(group) = self.next_group(&lane) {
            self.commit(&lane, group).await;
        }
    }

    fn next_group(&self, lane: &Lane) -> Option<Vec<Waiting>> {
        let mut queues = self.queues.lock();
        let mut group = queues.remove(lane)?;
        // Load shedding: these callers have timed out.
        group.retain(|waiting| !waiting.caller.is_closed());
        if group.is_empty() {
            return None;
        }
        queues.insert(lane.clone(), Vec::new());
        Some(group)
    }

    async fn commit(&self, lane: &Lane, group: Vec<Waiting>) {
        let outcome = self.apply(lane, &group).await;
        // A write that does not fit must not fail the others, which may even make room.
        let must_split = matches!(outcome, Err(Miss::Refused(_))) && group.len() > 1;
        for waiting in group {
            let outcome = if must_split && !waiting.caller.is_closed() {
                self.apply(lane, std::slice::from_ref(&waiting)).await
            } else {
                outcome.clone()
            };
            _ = waiting.caller.send(outcome);
        }
    }

    async fn apply(&self, lane: &Lane, group: &[Waiting]) -> Outcome<()> {
        let writes: Vec<Bytes> = group.iter().map(|waiting| waiting.cells.clone()).collect();
        self.update(lane.key.clone(), Copies::Number(lane.copies), move |siblings| {
            merge(siblings, &writes).map(Some)
        })
        .await
    }
}

fn merge(siblings: &[Bytes], writes: &[Bytes]) -> Outcome<Bytes> {
    let mut partition = Partition::from_siblings(siblings)?;
    let cells = Partition::from_siblings(writes)?;
    let has_values = cells.has_values();
    partition.merge(cells);
    let value = partition.to_bytes();
    // Concurrent writes can take a partition above its limit. Deletions must still work then.
    if has_values {
        check_limit("bytes in a partition", value.len(), PARTITION_BYTES_MAX)?;
    }
    Ok(value)
}
