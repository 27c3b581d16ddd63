//! Changes of the schema.

use futures::future::join_all;
use mini_cassandra::client::Query;

use crate::kit::{ALL, COLUMNS, COUNT, Cassandra, ONE, QUORUM, assert_like, eventually, insert};

#[tokio::test]
async fn the_changes_of_two_oldest_nodes_merge() {
    let mut cassandra = Cassandra::start(3, &[]).await;
    for side in [&[1, 2][..], &[3]] {
        cassandra.run_only(side).await;
        let id = side[0];
        for text in [
            format!("CREATE TABLE ks.only{id} (k int PRIMARY KEY)"),
            "CREATE TABLE ks.equal (k int PRIMARY KEY)".to_owned(),
            format!("INSERT INTO ks.equal (k) VALUES ({id})"),
            format!("CREATE TABLE ks.disputed (k int PRIMARY KEY, of{id} int)"),
            format!("INSERT INTO ks.disputed (k, of{id}) VALUES ({id}, {id})"),
        ] {
            cassandra.rows(id, ONE, &text).await;
        }
    }
    cassandra.rows(3, ONE, "DROP TABLE ks.t").await;

    cassandra.run_only(&[1, 2, 3]).await;
    let version = |id| cassandra.rows(id, ONE, "SELECT schema_version FROM system.local");
    let tables = "SELECT table_name FROM system_schema.tables WHERE keyspace_name = 'ks'";
    for id in 1..=3 {
        eventually(async || version(id).await == version(id % 3 + 1).await).await;
    }
    for id in 1..=3 {
        assert_eq!(cassandra.rows(id, ONE, tables).await, ["disputed", "equal", "only1", "only3"]);
        assert_eq!(cassandra.rows(id, ALL, "SELECT count(*) FROM ks.equal").await, ["2"]);
        assert_eq!(cassandra.rows(id, ALL, "SELECT of1 FROM ks.disputed").await, ["1"]);
    }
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
