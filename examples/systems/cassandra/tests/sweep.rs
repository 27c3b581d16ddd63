//! The removal of tombstones, expired cells and dropped tables.

use std::time::Duration;

use futures::future::join_all;
use mini_cassandra::Level;
use mini_cassandra::client::Query;
use tokio::time::sleep;

use crate::kit::{ALL, COLUMNS, COUNT, Cassandra, ONE, QUORUM, assert_like, eventually, insert};

#[tokio::test]
async fn dead_data_frees_its_memory_and_young_tombstones_stay() {
    let cassandra = start().await;
    cassandra.create("kept", 3).await;
    cassandra.rows(1, ALL, "DELETE FROM kept.t WHERE k = 1").await;
    cassandra.create("dropped", 2).await;
    cassandra.fill(1, ALL, "dropped.t", (0..30).collect()).await;
    cassandra.fill(1, ALL, "ks.t", vec![1, 2, 3, 4]).await;
    for text in [
        "DROP KEYSPACE dropped",
        "DELETE FROM ks.t WHERE k = 1",
        "DELETE v FROM ks.t WHERE k = 2 AND c = 0",
        "UPDATE ks.t USING TTL 1 SET v = '' WHERE k = 3 AND c = 0",
        "DELETE FROM ks.t WHERE k = 4 AND c > 0",
    ] {
        cassandra.rows(2, ALL, text).await;
    }
    for id in 1..=3 {
        cassandra.wait_for_metric(id, "partitions", 2).await;
        cassandra.wait_for_metric(id, "deleted_partitions", 0).await;
    }
    assert_eq!(cassandra.rows(3, ALL, "SELECT k FROM ks.t").await, ["4"]);
    cassandra.rows(1, ALL, "INSERT INTO kept.t (k, c) VALUES (1, 1) USING TIMESTAMP 1").await;
    assert_eq!(cassandra.rows(1, ALL, "SELECT count(*) FROM kept.t").await, ["0"]);
}

#[tokio::test]
async fn a_sibling_from_an_absent_node_brings_no_deleted_row_back() {
    let mut cassandra = start().await;
    cassandra.create("one", 1).await;
    cassandra.rows(1, ALL, &insert(1, 1, "deleted")).await;
    cassandra.run_only(&[3]).await;
    cassandra.rows(3, ONE, "UPDATE ks.t SET w = 'kept' WHERE k = 1 AND c = 1").await;

    cassandra.run_only(&[1, 2]).await;
    cassandra.rows(1, QUORUM, "DELETE v FROM ks.t WHERE k = 1 AND c = 1").await;
    sleep(PAST_GRACE).await;
    // The removal of these rows shows that sweeps have run.
    let stored = cassandra.metric(1, "partitions").await;
    for key in 0..20 {
        let write = format!("UPDATE one.t SET v = '' WHERE k = {key} AND c = 0");
        if cassandra.run(1, &Query::new(ONE, write)).await.is_ok() {
            cassandra.rows(1, ONE, &format!("DELETE FROM one.t WHERE k = {key}")).await;
        }
    }
    assert!(cassandra.metric(1, "partitions").await > stored);
    eventually(async || cassandra.metric(1, "deleted_partitions").await > 0).await;

    cassandra.run_only(&[1, 2, 3]).await;
    assert_eq!(cassandra.rows(3, ALL, "SELECT v, w FROM ks.t").await, ["null kept"]);
}

#[tokio::test]
async fn a_range_deletion_outlasts_rows_and_batches_that_its_sweeper_lacks() {
    let mut cassandra = start().await;
    cassandra.run_only(&[3]).await;
    cassandra.rows(3, ONE, &insert(1, 1, "deleted")).await;
    // Without a quorum, this write stays staged.
    cassandra.rows(3, ONE, "UPDATE ks.t SET v = '' WHERE k = 1 AND c IN (2, 3, 4)").await;

    cassandra.run_only(&[1, 2]).await;
    cassandra.rows(1, QUORUM, "DELETE FROM ks.t WHERE k = 1 AND c < 4").await;
    sleep(PAST_GRACE).await;

    cassandra.run_only(&[1, 2, 3]).await;
    cassandra.wait_for_metric(3, "partitions", 1).await;
    assert_eq!(cassandra.rows(3, ALL, "SELECT c FROM ks.t").await, ["4"]);
}

#[tokio::test]
async fn an_unfinished_transaction_brings_no_deleted_row_back() {
    let arguments = ["--sweep-interval-ms", "20", "--gossip-interval-ms", "2000"];
    let cassandra = without_grace(Cassandra::with_timeout(3, "2000", &arguments).await).await;
    cassandra.set_fault(3, "SIDE", "3").await;
    assert_like(cassandra.error(1, ALL, &(insert(1, 1, "") + " IF NOT EXISTS")).await, "0x1100");
    cassandra.set_fault(3, "SIDE", "").await;
    cassandra.wait_for_rows(1, ALL, COUNT, &["1"]).await;

    cassandra.wait_for_rows(1, ALL, "DELETE FROM ks.t WHERE k = 1 AND c = 1", &[]).await;
    // Only the register stays.
    cassandra.wait_for_metric(1, "partitions", 1).await;
    assert_eq!(cassandra.rows(1, Level::SERIAL, &format!("{COUNT} WHERE k = 1")).await, ["0"]);
}

#[tokio::test]
async fn expired_rows_make_room_in_a_full_store() {
    let arguments = ["--sweep-interval-ms", "20", "--max-store-mib", "1"];
    let cassandra = without_grace(Cassandra::start(1, &arguments).await).await;
    let value = "x".repeat(400_000);
    for row in 0..5 {
        cassandra.wait_for_rows(1, ONE, &(insert(1, row, &value) + " USING TTL 1"), &[]).await;
    }
    cassandra.wait_for_metric(1, "partitions", 0).await;
}

#[tokio::test]
async fn sweeps_neither_lose_nor_revive_concurrent_writes() {
    let cassandra = start().await;
    let client = async |client: u32| {
        let id = u64::from(client % 3 + 1);
        for row in client * 30..(client + 1) * 30 {
            cassandra.rows(id, QUORUM, &insert(1, row, "")).await;
            if row % 2 == 0 {
                let range = format!("c >= {row} AND c < {}", row + 1);
                let rows = if row % 4 == 0 { range } else { format!("c = {row}") };
                let text = format!("DELETE FROM ks.t WHERE k = 1 AND {rows}");
                cassandra.rows(id, QUORUM, &text).await;
            }
        }
    };
    join_all((0..6).map(client)).await;
    cassandra.wait_for_metric(1, "partitions", 90).await;
    assert_eq!(cassandra.rows(1, ALL, COUNT).await, ["90"]);
}

/// Starts three nodes that remove each tombstone of `ks.t` as soon as they may.
async fn start() -> Cassandra {
    without_grace(Cassandra::start(3, &["--sweep-interval-ms", "20"]).await).await
}

async fn without_grace(cassandra: Cassandra) -> Cassandra {
    cassandra.rows(1, ONE, "DROP TABLE ks.t").await;
    cassandra.rows(1, ONE, &format!("CREATE TABLE ks.t {COLUMNS} WITH gc_grace_seconds = 0")).await;
    cassandra
}

/// Tombstones stay for the rest of their second.
const PAST_GRACE: Duration = Duration::from_millis(1100);
