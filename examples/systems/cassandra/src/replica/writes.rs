//! Merges writes into the values of their rows, within the limits.

use std::sync::Arc;

use bytes::Bytes;
use quorate_core::{Instant, NodeId, RequestId};
use quorate_replication::Copies;
use quorate_replication::leaderless::{Found, Store};
use tokio::time::timeout;

use super::{Replica, require_complete, run_all};
use crate::call::{Miss, Outcome};
use crate::error::{Error, check_limit, invalid};
use crate::key::PartitionKey;
use crate::mutation::Update;
use crate::partition::{Extent, Part, Partition, VALUE_BYTES_MAX};
use crate::value::sortable::end_of;

/// The copies that a write needs, and whether a quorum or all replicas are up.
#[derive(Clone, Copy)]
pub(crate) struct Spread {
    /// This node.
    pub(crate) from: NodeId,
    pub(crate) copies: Copies,
    /// The greater of `copies` and a quorum.
    pub(crate) at_least_quorum: Copies,
    pub(crate) has_quorum: bool,
    pub(crate) has_all: bool,
}

/// A new value for a key. Build and write it in one call to the store, so no write comes between.
pub(super) struct Change {
    key: Bytes,
    own: Found,
    value: Option<Bytes>,
    /// Whether the row has too many siblings that this node must not merge yet.
    is_crowded: bool,
}

impl Replica {
    /// Writes `update` atomically, if it fits.
    pub(crate) async fn write(self: &Arc<Self>, update: Update, spread: Spread) -> Outcome<()> {
        self.write_within(update, spread, Some(self.max_bytes)).await
    }

    /// Writes `update` atomically, also above the limits.
    pub(crate) async fn commit(self: &Arc<Self>, update: Update, spread: Spread) -> Outcome<()> {
        self.write_within(update, spread, None).await
    }

    /// Checks that `update` fits into its rows and into the store.
    pub(crate) async fn admit(&self, update: Update) -> Outcome<()> {
        let max_bytes = self.max_bytes;
        let has_values = update.cells.has_values();
        let parts = update.cells.into_parts();
        let checking = self.inspect(move |store| {
            require_complete(store)?;
            let mut growth = 0;
            for part in &parts {
                growth +=
                    Change::merging(store, &update.key, part)?.check_row(&update.key, part)?;
            }
            check_room(store, growth, max_bytes, has_values)
        });
        checking.await?
    }

    /// Writes each part of `update` on its own, also above the limits.
    pub(crate) async fn write_parts(&self, update: Update, copies: Copies) -> Outcome<()> {
        let parts = update.cells.into_parts().into_iter();
        run_all(parts.map(|part| self.write_part(update.key.clone(), part, copies, None))).await
    }

    /// Sets a key that belongs to no partition.
    pub(crate) async fn set(
        &self,
        key: Bytes,
        value: Option<Bytes>,
        copies: Copies,
    ) -> Outcome<()> {
        let max_bytes = self.max_bytes;
        let setting = self.request(move |store, now| {
            let change = Change {
                key: key.clone(),
                own: store.peek(&key),
                value: value.clone(),
                is_crowded: false,
            };
            // An entry of the batch log may hold only deletions, so it gets their higher limit.
            check_room(store, change.growth(), max_bytes, false)?;
            change.write(store, now, copies)
        });
        setting.await.map(drop)
    }

    async fn write_within(
        self: &Arc<Self>,
        update: Update,
        spread: Spread,
        max_bytes: Option<u64>,
    ) -> Outcome<()> {
        let parts = update.cells.clone().into_parts();
        let deletes_range = parts.iter().any(|part| matches!(part.extent, Extent::Range(_)));
        match <[Part; 1]>::try_from(parts) {
            Ok([part]) => {
                self.write_part(update.key.clone(), part, spread.copies, max_bytes).await?;
            }
            Err(parts) if parts.is_empty() => return Ok(()),
            Err(_) => {
                if max_bytes.is_some() {
                    self.admit(update.clone()).await?;
                }
                let slot = self.stage(&update, spread).await?;
                self.follow_up(Arc::clone(self).finish_staged(update.key.clone(), slot, spread))
                    .await;
            }
        }

        // A range deletion writes only a tombstone, and the sweep frees the rows later. Once the
        // store is half full, free them at once.
        if deletes_range && self.is_half_full().await {
            let replica = Arc::clone(self);
            self.follow_up(async move {
                let copies = if spread.has_all { Copies::All } else { spread.at_least_quorum };
                // Read repair: the replicas need the tombstone before its rows are cleared.
                replica.scan_all(update.key.head(), copies).await?;
                replica.push_down(&update.key, &update.cells, copies).await
            })
            .await;
        }
        Ok(())
    }

    async fn write_part(
        &self,
        key: PartitionKey,
        part: Part,
        copies: Copies,
        max_bytes: Option<u64>,
    ) -> Outcome<()> {
        let writing = self.request(move |store, now| {
            let change = Change::merging(store, &key, &part)?;
            if let Some(max_bytes) = max_bytes {
                let growth = change.check_row(&key, &part)?;
                check_room(store, growth, max_bytes, part.cells.has_values())?;
            }
            change.write(store, now, copies)
        });
        writing.await.map(drop)
    }

    /// Runs `work` after a successful write. If it fails, the sweep does it later.
    ///
    /// Backpressure: the writer waits for it, but only briefly, since it may need a slow replica.
    async fn follow_up(&self, work: impl Future<Output = Outcome<()>> + Send + 'static) {
        _ = timeout(self.timeout / 8, tokio::spawn(work)).await;
    }

    async fn is_half_full(&self) -> bool {
        self.measure().await.is_ok_and(|(status, _)| status.bytes > self.max_bytes / 2)
    }
}

impl Change {
    /// Applies `edit` to the merge of the siblings that this replica has under `stored`.
    pub(super) fn new(
        store: &Store,
        key: &PartitionKey,
        stored: Bytes,
        edit: impl FnOnce(&mut Partition),
    ) -> Outcome<Self> {
        Self::replacing(store.peek(&stored), key, stored, edit)
    }

    /// Merges `part` into the trusted siblings of its key. Siblings that may stem from a
    /// rolled-back disk stay separate, because a merge could resurrect their deleted cells.
    pub(super) fn merging(store: &Store, key: &PartitionKey, part: &Part) -> Outcome<Self> {
        let stored = locate(store, key, part);
        let all = store.peek(&stored).values;
        let trusted = store.peek_trusted(&stored);

        // Each restart while a replica is down adds a sibling, and their merge must fit one value.
        let untrusted = all.len().saturating_sub(trusted.values.len());
        let bytes: usize = all.iter().map(Bytes::len).sum();
        let is_crowded =
            untrusted >= UNTRUSTED_SIBLINGS_MAX || (untrusted > 0 && bytes >= 2 * VALUE_BYTES_MAX);

        let change =
            Self::replacing(trusted, key, stored, |cells| cells.merge(part.cells.clone()))?;
        Ok(Self { is_crowded, ..change })
    }

    fn replacing(
        own: Found,
        key: &PartitionKey,
        stored: Bytes,
        edit: impl FnOnce(&mut Partition),
    ) -> Outcome<Self> {
        let mut cells = key.decode(&own.values)?;
        edit(&mut cells);
        Ok(Self { key: stored, own, value: key.encode(&cells), is_crowded: false })
    }

    /// Writes the value in place of the siblings that it was merged from. `Store::put` would also
    /// replace siblings that only other replicas hold, and lose their cells.
    pub(super) fn write(
        self,
        store: &mut Store,
        now: Instant,
        copies: Copies,
    ) -> Outcome<RequestId> {
        // An unchanged value needs no new version. A read still ensures that `copies` hold it.
        let request = if self.own.values == self.value.as_slice() {
            store.get(now, self.key, copies)
        } else {
            store.replace(now, self.key, self.value, self.own.seen, copies)
        };
        request.map_err(Miss::from)
    }

    pub(super) fn growth(&self) -> u64 {
        let Some(value) = &self.value else { return 0 };
        if self.own.values.is_empty() {
            return (KEY_OVERHEAD_BYTES + self.key.len() + value.len()) as u64;
        }
        value.len().saturating_sub(self.own.values.iter().map(Bytes::len).sum()) as u64
    }

    /// Refuses a new write to a crowded row. Updates that are already chosen skip this check.
    pub(super) fn check_siblings(&self) -> Outcome<()> {
        if self.is_crowded {
            return Err(Error::Overloaded(CROWDED.to_owned()).into());
        }
        Ok(())
    }

    /// Returns the growth, unless the row gets too large.
    fn check_row(&self, key: &PartitionKey, part: &Part) -> Outcome<u64> {
        self.check_siblings()?;

        // Concurrent writes can take a row above its limit. Deletions must still work then.
        if part.cells.has_values() {
            let bytes = self.value.as_ref().map_or(0, Bytes::len);
            check_limit(
                "bytes in a row",
                bytes.saturating_sub(key.bytes_in_value()),
                VALUE_BYTES_MAX,
            )?;
        }
        Ok(self.growth())
    }
}

/// Returns the key of the store for `part`.
pub(super) fn locate(store: &Store, key: &PartitionKey, part: &Part) -> Bytes {
    let range = match &part.extent {
        Extent::Row(row) => return key.row(row),
        Extent::Range(range) => range,
    };

    // Deletions with a common bound share a key, so repeating `WHERE c < ?` keeps one tombstone.
    let shared = key.deletion(if range.end == end_of(&[]) { &range.end } else { &range.start });
    if store.peek(&shared).values.iter().map(Bytes::len).sum::<usize>() < SHARED_BYTES_MAX {
        return shared;
    }
    key.deletion(&[&range.start[..], &range.end].concat())
}

/// Deletions may fill the store to twice its limit, because they need room before they make any.
pub(super) fn check_room(
    store: &Store,
    growth: u64,
    max_bytes: u64,
    has_values: bool,
) -> Outcome<()> {
    let bytes = store.status().bytes + growth;
    let limit = if has_values { max_bytes } else { 2 * max_bytes };
    if growth == 0 || bytes <= limit {
        return Ok(());
    }

    let sizes = format!("{bytes}, and the limit is {limit}");
    let remedy = "delete rows, truncate a table, add a node, or raise --max-store-mib";
    Err(invalid(format!("too many bytes in a store: {sizes}; {remedy}")).into())
}

/// As in `Status::bytes`.
pub(super) const KEY_OVERHEAD_BYTES: usize = 250;
const SHARED_BYTES_MAX: usize = 1024;
pub(super) const SIBLINGS_MAX: usize = 16;

/// Leaves room for concurrent writes, and for updates that are already chosen.
const UNTRUSTED_SIBLINGS_MAX: usize = 12;

const CROWDED: &str = "the versions of this row cannot be merged until all its replicas have \
                       checked this node's disk: start the nodes that are down, or run \
                       `removenode`";
