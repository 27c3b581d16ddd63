//! The removal of tombstones, expired cells and dropped tables.

use futures::future::join_all;

use crate::kit::{ALL, COLUMNS, COUNT, Cassandra, ONE, QUORUM, insert};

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
    let brief = "WITH gc_grace_seconds = 0 AND default_time_to_live = 2";
    cassandra.rows(1, ONE, &format!("CREATE TABLE one.brief {COLUMNS} {brief}")).await;
    cassandra.rows(1, ALL, &insert(1, 1, "deleted")).await;
    cassandra.run_only(&[3]).await;
    cassandra.rows(3, ONE, &insert(1, 2, "kept")).await;

    cassandra.run_only(&[1, 2]).await;
    cassandra.rows(1, QUORUM, "DELETE FROM ks.t WHERE k = 1 AND c = 1").await;
    // Only n1 has this key. Its removal shows that sweeps have run.
    cassandra.fill(1, ONE, "one.brief", vec![3]).await;
    cassandra.wait_for_metric(1, r#"partitions{store="rows-1"}"#, 0).await;

    cassandra.run_only(&[1, 2, 3]).await;
    assert_eq!(cassandra.rows(3, ALL, "SELECT v FROM ks.t").await, ["kept"]);
}

#[tokio::test]
async fn sweeps_neither_lose_nor_revive_concurrent_writes() {
    let cassandra = start().await;
    let client = async |client: u32| {
        let id = u64::from(client % 3 + 1);
        for row in client * 30..(client + 1) * 30 {
            cassandra.rows(id, QUORUM, &insert(1, row, "")).await;
            if row % 2 == 0 {
                let text = format!("DELETE FROM ks.t WHERE k = 1 AND c = {row}");
                cassandra.rows(id, QUORUM, &text).await;
            }
        }
    };
    join_all((0..6).map(client)).await;
    assert_eq!(cassandra.rows(1, ALL, COUNT).await, ["90"]);
}

#[tokio::test]
async fn rows_outlast_the_loss_of_their_schema() {
    let mut cassandra = Cassandra::start(1, &["--sweep-interval-ms", "20"]).await;
    cassandra.fill(1, ONE, "ks.t", vec![1, 2]).await;
    cassandra.cluster.kill(1);
    std::fs::remove_dir_all(cassandra.cluster.directory(1).join("schema")).unwrap();
    cassandra.restart(1);
    cassandra.create("other", 1).await;
    cassandra.fill(1, ONE, "other.t", vec![1]).await;
    cassandra.rows(1, ONE, "DROP TABLE other.t").await;
    cassandra.wait_for_metric(1, "partitions", 2).await;
    cassandra.create("ks", 1).await;
    assert_eq!(cassandra.rows(1, ONE, COUNT).await, ["2"]);
}

/// Starts three nodes that remove each tombstone of `ks.t` as soon as they may.
async fn start() -> Cassandra {
    let cassandra = Cassandra::start(3, &["--sweep-interval-ms", "20"]).await;
    cassandra.rows(1, ONE, "DROP TABLE ks.t").await;
    cassandra.rows(1, ONE, &format!("CREATE TABLE ks.t {COLUMNS} WITH gc_grace_seconds = 0")).await;
    cassandra
}
