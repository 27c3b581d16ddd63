//! Makes a write to several rows of a partition atomic and isolated.
//!
//! The write is *staged* as one value in the head of the partition, where reads find it. It is then
//! *unfolded* in three steps, each of which waits for all replicas:
//!
//! 1. Spread the staged value.
//! 2. Merge its parts into their rows.
//! 3. Remove the staged value.
//!
//! No replica receives a row before all have the staged value, so each sees the whole write or none
//! of it. While a replica is down, the steps wait for a quorum, and only quorum reads are isolated.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use quorate_core::NodeId;
use quorate_replication::Copies;
use quorate_replication::leaderless::{Context, Scan, Store};
use tokio::time::sleep;

use super::writes::{Change, KEY_OVERHEAD_BYTES, locate};
use super::{Replica, Spread, entry_bytes, run_all};
use crate::call::Outcome;
use crate::error::Error;
use crate::key::PartitionKey;
use crate::mutation::Update;
use crate::partition::Part;
use crate::uuid::random;

struct Staged {
    key: PartitionKey,
    slot: Bytes,
    value: Bytes,
    seen: Context,
}

impl Replica {
    /// Returns the key under which `update` is staged.
    pub(super) async fn stage(&self, update: &Update, spread: Spread) -> Outcome<Bytes> {
        let key = update.key.clone();
        let value = key.encode(&update.cells);
        let taken = Arc::new(OnceLock::new());
        let chosen = Arc::clone(&taken);
        let staging = self.request(move |store, now| {
            if !spread.has_quorum {
                check_backlog(store, &key)?;
            }
            let slot = free_slot(store, &key, spread.from);
            let seen = store.peek(&slot).seen;
            let request = store.replace(now, slot.clone(), value.clone(), seen, spread.copies)?;
            _ = chosen.set(slot);
            Ok(request)
        });
        staging.await?;
        Ok(taken.get().expect("the request has begun").clone())
    }

    pub(super) async fn finish_staged(
        self: Arc<Self>,
        key: PartitionKey,
        slot: Bytes,
        spread: Spread,
    ) -> Outcome<()> {
        if spread.has_all && self.unfold_everywhere(&key, slot.clone()).await.is_ok() {
            return Ok(());
        }
        if !spread.has_quorum {
            return Ok(());
        }

        let seen = self.unfold(&key, &slot, spread.at_least_quorum).await?;
        tokio::spawn(async move {
            // A running read may have scanned the rows too early, at a replica that lags. It needs
            // the staged value until it ends.
            sleep(self.timeout * 2).await;
            self.unstage(slot, seen, spread.at_least_quorum).await
        });
        Ok(())
    }

    pub(super) async fn unfold_everywhere(&self, key: &PartitionKey, slot: Bytes) -> Outcome<()> {
        let seen = self.unfold(key, &slot, Copies::All).await?;
        self.unstage(slot, seen, Copies::All).await
    }

    /// Merges the staged values into their rows. Returns the context that removes these values.
    async fn unfold(&self, key: &PartitionKey, slot: &Bytes, copies: Copies) -> Outcome<Context> {
        let found = self.get(slot.clone(), copies).await?;
        for value in found.values {
            let parts = key.decode(std::slice::from_ref(&value))?.into_parts().into_iter();
            let seen = found.seen.clone();
            let staged = Arc::new(Staged { key: key.clone(), slot: slot.clone(), value, seen });
            run_all(parts.map(|part| self.unfold_part(Arc::clone(&staged), part, copies))).await?;
        }
        Ok(found.seen)
    }

    async fn unfold_part(&self, staged: Arc<Staged>, part: Part, copies: Copies) -> Outcome<()> {
        let unfolding = self.request(move |store, now| {
            let present = store.peek(&staged.slot);
            if present.seen != staged.seen && !present.values.contains(&staged.value) {
                // Another node has finished first. The row may be deleted and swept by now.
                return Ok(store.get(now, locate(store, &staged.key, &part), copies)?);
            }
            Change::merging(store, &staged.key, &part)?.write(store, now, copies)
        });
        unfolding.await.map(drop)
    }

    async fn unstage(&self, slot: Bytes, seen: Context, copies: Copies) -> Outcome<()> {
        let removing = self.request(move |store, now| {
            Ok(store.replace(now, slot.clone(), None, seen.clone(), copies)?)
        });
        removing.await.map(drop)
    }
}

/// Without a quorum, nothing is unfolded, and every read of the partition pays for the backlog.
fn check_backlog(store: &Store, key: &PartitionKey) -> Outcome<()> {
    let scan = Scan::new(key.batches());
    let sizes = store
        .peek_range(&scan)
        .map(|(slot, found)| KEY_OVERHEAD_BYTES + entry_bytes(&slot, &found));
    if sizes.sum::<usize>() > BACKLOG_BYTES_MAX {
        let problem = "too many writes of several rows to this partition wait for a quorum";
        let remedy = "start its replicas, or write single rows";
        return Err(Error::Overloaded(format!("{problem}: {remedy}")).into());
    }
    Ok(())
}

/// Reuses low numbers, because each used slot leaves a tombstone that reads must skip.
fn free_slot(store: &Store, key: &PartitionKey, node: NodeId) -> Bytes {
    let mut slots: u64 = 1;
    loop {
        let slot = key.batch(node, random() % slots);
        if store.peek(&slot).values.is_empty() {
            return slot;
        }
        slots = slots.saturating_add(slots.div_ceil(4));
    }
}

/// With one more write and a full row, this still fits into a value of the store.
const BACKLOG_BYTES_MAX: usize = 2 << 20;
