//! Changes of the schema.

use futures::future::join_all;
use mini_cassandra::client::Query;

use crate::kit::{
    ALL, COLUMNS, COUNT, Cassandra, ONE, QUORUM, alter, assert_like, eventually, insert,
};

#[tokio::test]
async fn only_a_majority_changes_the_schema() {
    let mut cassandra = Cassandra::start(3, &[]).await;
    let create = format!("CREATE TABLE IF NOT EXISTS ks.new {COLUMNS}");
    let changes = [&create, "ALTER TABLE ks.t ADD x int", "TRUNCATE ks.t", &alter(2)];
    cassandra.run_only(&[1, 2]).await;
    for text in &changes[..2] {
        cassandra.rows(1, ONE, text).await;
    }
    cassandra.fill(2, QUORUM, "ks.new", (0..50).collect()).await;
    cassandra.rows(2, QUORUM, "INSERT INTO ks.t (k, c, x) VALUES (2, 2, 7)").await;
    for text in &changes[2..] {
        assert_like(cassandra.error(2, ONE, text).await, "0x1000 .. needs 3 replicas, and 2");
    }

    cassandra.run_only(&[3]).await;
    for text in changes.into_iter().chain(["DROP KEYSPACE ks"]) {
        assert_like(cassandra.error(3, ONE, text).await, "0x1000");
    }

    cassandra.run_only(&[1, 2, 3]).await;
    for id in 1..=3 {
        assert_eq!(cassandra.rows(id, ALL, "SELECT count(*) FROM ks.new").await, ["50"]);
        assert_eq!(cassandra.rows(id, ALL, "SELECT k, x FROM ks.t").await, ["2 7"]);
    }
    assert_eq!(cassandra.metric(3, "lost_writes").await, 0);
}

#[tokio::test]
async fn a_truncation_fails_unless_every_node_has_confirmed_it() {
    let cassandra = Cassandra::start(3, &[]).await;
    cassandra.rows(1, ALL, &insert(1, 1, "old")).await;

    // The others have not noticed the silence yet, and Raft keeps its leader.
    cassandra.set_fault(3, "SIDE", "3").await;
    cassandra.error(1, ONE, "TRUNCATE ks.t").await;

    cassandra.set_fault(3, "SIDE", "").await;
    cassandra.wait_for_rows(1, ONE, "TRUNCATE ks.t", &[]).await;
    assert_eq!(cassandra.rows(3, ONE, COUNT).await, ["0"]);
    assert_eq!(cassandra.metric(3, "lost_writes").await, 0);
}

#[tokio::test]
async fn a_counter_does_not_grow_with_changes_of_other_tables() {
    let cassandra = Cassandra::start(1, &[]).await;
    cassandra.rows(1, ONE, "CREATE TABLE ks.hits (k int PRIMARY KEY, n counter)").await;

    let mut sizes = Vec::new();
    for _ in 0..10 {
        cassandra.rows(1, ONE, "UPDATE ks.hits SET n = n + 1 WHERE k = 1").await;
        cassandra.rows(1, ONE, "TRUNCATE ks.t").await;
        eventually(async || cassandra.metric(1, "store_bytes").await > 0).await;
        sizes.push(cassandra.metric(1, "store_bytes").await);
    }
    assert_eq!(sizes, [sizes[0]; 10]);
    assert_eq!(cassandra.rows(1, ONE, "SELECT n FROM ks.hits").await, ["10"]);
}

#[tokio::test]
async fn a_lone_node_reports_its_writes_to_a_table_that_was_dropped_meanwhile() {
    let mut cassandra = Cassandra::start(3, &[]).await;
    cassandra.create("kept", 3).await;
    cassandra.cluster.kill(3);
    cassandra.wait_for_rows(1, ONE, "DROP TABLE IF EXISTS ks.t", &[]).await;
    cassandra.create("ks", 3).await;

    cassandra.run_only(&[3]).await;
    assert_like(cassandra.get(3, "/readyz").await, "200 .. no majority confirms the schema");
    for table in ["ks.t", "kept.t"] {
        cassandra.fill(3, ONE, table, (0..50).collect()).await;
    }

    cassandra.run_only(&[1, 2, 3]).await;
    cassandra.wait_for_report(3, "ks.t was dropped or truncated").await;
    assert_like(cassandra.get(3, "/readyz").await, "200 .. writes were lost");
    let report = std::fs::read_to_string(cassandra.cluster.directory(3).join("lost-writes.txt"));
    assert_eq!(report.unwrap().lines().count(), 1);
    assert_eq!(cassandra.rows(1, ALL, COUNT).await, ["0"]);
    assert_eq!(cassandra.rows(1, ALL, "SELECT count(*) FROM kept.t").await, ["50"]);
}

#[tokio::test]
async fn a_table_that_is_created_again_has_no_old_rows() {
    let cassandra = Cassandra::start(1, &[]).await;
    for drop in ["DROP KEYSPACE ks", "DROP TABLE ks.t"] {
        cassandra.rows(1, ONE, &insert(1, 1, "old")).await;
        let id = cassandra.connect(1).await.prepare(COUNT).await.unwrap();
        cassandra.rows(1, ONE, drop).await;
        cassandra.create("ks", 1).await;
        assert_eq!(cassandra.rows(1, ONE, COUNT).await, ["0"]);
        let prepared = Query { id: Some(id), ..Query::new(ONE, "") };
        assert_like(cassandra.run(1, &prepared).await.unwrap_err(), "0x2500");
    }
}

#[tokio::test]
async fn a_restarted_node_writes_to_no_table_that_was_dropped_meanwhile() {
    let mut cassandra = Cassandra::start(3, &[]).await;
    cassandra.cluster.kill(3);
    cassandra.wait_for_side(&[1, 2]).await;
    cassandra.rows(1, ONE, "DROP TABLE ks.t").await;
    cassandra.create("ks", 3).await;
    cassandra.restart(3);
    let write = Query::new(QUORUM, insert(1, 1, "new"));
    eventually(async || cassandra.run(3, &write).await.is_ok()).await;
    assert_eq!(cassandra.rows(1, QUORUM, COUNT).await, ["1"]);
}

#[tokio::test]
async fn one_of_concurrent_creations_succeeds_and_all_nodes_have_it_at_once() {
    let cassandra = Cassandra::start(3, &[]).await;
    let create = Query::new(ONE, format!("CREATE TABLE ks.new {COLUMNS}"));
    let outcomes = join_all([1, 2, 3].map(|id| cassandra.run(id, &create))).await;
    assert_eq!(outcomes.iter().flatten().count(), 1, "{outcomes:?}");
    for id in 1..=3 {
        cassandra.rows(id, ALL, "SELECT * FROM ks.new").await;
    }
}

#[tokio::test]
async fn a_description_creates_the_same_schema() {
    let cassandra = Cassandra::start(1, &[]).await;
    let table = r#"CREATE TABLE ks."Order" (a int, "B" text, "select" uuid, "d""" blob, e double,
        PRIMARY KEY (("B", a), "select", "d""")) WITH CLUSTERING ORDER BY ("select" DESC)
        AND comment = 'it''s' AND default_time_to_live = 9 AND compaction = {'class': 'Any'}"#;
    cassandra.rows(1, ONE, table).await;
    let snapshot = || {
        let queries = [
            "SELECT * FROM system_schema.keyspaces",
            "SELECT comment, default_time_to_live FROM system_schema.tables",
            "SELECT * FROM system_schema.columns",
        ];
        join_all(queries.map(|text| cassandra.rows(1, ONE, text)))
    };
    let before = snapshot().await;
    let description = cassandra.rows(1, ONE, "DESCRIBE ks").await;
    cassandra.rows(1, ONE, "DROP KEYSPACE ks").await;
    for row in description {
        cassandra.rows(1, ONE, &row[row.find("CREATE").unwrap()..]).await;
    }
    assert_eq!(snapshot().await, before);
}
