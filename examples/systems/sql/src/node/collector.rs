//! Removes the rows, index entries and sequences of dropped and truncated tables.

use std::sync::Arc;

use quorate_shards::transactions::{Error, Isolation, Timestamp};
use tokio::time::sleep;

use super::Node;
use crate::table::key;

/// Never ends. Two nodes may do the same work after an election, which does no harm.
pub(crate) async fn remove_dropped_tables(node: Arc<Node>) {
    loop {
        sleep(node.retention / 4).await;
        let status = node.shards.status().await;
        if status.is_ok_and(|status| status.raft.leader == Some(node.id)) {
            // The next pass repeats the work.
            _ = pass(&node).await;
        }
    }
}

async fn pass(node: &Node) -> Result<(), Error> {
    let horizon = node.transactions.horizon().await?;
    if horizon == Timestamp::MIN {
        return Ok(());
    }
    // No transaction can use a table that was already dropped at the horizon.
    let mut past = node.transactions.begin_at(horizon).await?;
    let mut keys = key::span(&[key::DROPPED]);
    loop {
        let page = past.scan(keys.clone(), PAGE_KEYS).await?;
        for id in page.items.iter().filter_map(|(key, _)| key::dropped_id(key)) {
            remove(node, id).await?;
        }
        let Some(next) = page.next else { return Ok(()) };
        keys.start = next;
    }
}

async fn remove(node: &Node, id: u32) -> Result<(), Error> {
    // The horizon still shows the entries that recent passes have finished.
    let mut present = node.transactions.begin(Isolation::Snapshot).await?;
    if present.get(key::dropped(id)).await?.is_none() {
        return Ok(());
    }
    node.transactions.destroy(key::span(&key::rows(id))).await?;
    let mut later = node.transactions.begin(Isolation::Snapshot).await?;
    later.delete(key::sequence(id))?;
    later.delete(key::dropped(id))?;
    later.commit().await.map(drop)
}

const PAGE_KEYS: usize = 1000;
