//! Prepared statements whose tables change.

use mini_cassandra::client::Query;

use crate::kit::{Cassandra, ONE, assert_like, bound, set};

#[tokio::test]
async fn a_value_for_an_earlier_type_is_refused_and_never_reported_as_unprepared() {
    let cassandra = Cassandra::start(2, &[]).await;
    let texts = [
        "INSERT INTO ks.p (k, v) VALUES (1, ?)",
        "UPDATE ks.p SET m[1] = ? WHERE k = 1",
        "UPDATE ks.p SET m = {1: ?} WHERE k = 1",
        "DELETE FROM ks.p WHERE k = 1 IF v IN (?)",
    ];
    recreate(&cassandra, "v bigint, m map<int, bigint>").await;
    let mut queries = Vec::new();
    for text in texts {
        queries.push(prepare(&cassandra, text).await);
    }

    recreate(&cassandra, "v double, m map<int, double>").await;
    for old in queries {
        // The first node has the old plan, and the second one has none, as after a restart.
        for node in [1, 2] {
            assert_like(cassandra.run(node, &old).await.unwrap_err(), "0x2200 .. prepare it again");
        }
        // Another client prepares the same text.
        prepare(&cassandra, &old.text).await;
        assert_like(cassandra.run(1, &old).await.unwrap_err(), "0x2200 .. prepare it again");
    }
    assert_eq!(cassandra.rows(1, ONE, "SELECT count(*) FROM ks.p").await, ["0"]);

    let new =
        Query { values: vec![set(100_f64.to_be_bytes())], ..prepare(&cassandra, texts[0]).await };
    cassandra.run(1, &new).await.unwrap();
    assert_eq!(cassandra.rows(1, ONE, "SELECT v FROM ks.p").await, ["100"]);
}

#[tokio::test]
async fn a_statement_keeps_its_id_while_its_markers_keep_their_types() {
    let cassandra = Cassandra::start(1, &[]).await;
    recreate(&cassandra, "v bigint").await;
    let select = prepare(&cassandra, "SELECT * FROM ks.p WHERE k = ?").await;
    let run_as_a_driver = async || {
        cassandra.rows(1, ONE, "INSERT INTO ks.p (k, v) VALUES (100, 7)").await;
        assert_like(cassandra.run(1, &select).await.unwrap_err(), "0x2500");
        assert_eq!(prepare(&cassandra, &select.text).await.id, select.id);
        cassandra.connect(1).await.display(&select).await.unwrap()
    };

    cassandra.rows(1, ONE, "TRUNCATE ks.p").await;
    assert_eq!(run_as_a_driver().await, ["k v", "100 7"]);
    cassandra.rows(1, ONE, "ALTER TABLE ks.p ADD a int").await;
    assert_eq!(run_as_a_driver().await, ["k a v", "100 null 7"]);
    recreate(&cassandra, "v decimal").await;
    assert_eq!(run_as_a_driver().await, ["k v", "100 7e0"]);
}

async fn recreate(cassandra: &Cassandra, columns: &str) {
    cassandra.rows(1, ONE, "DROP TABLE IF EXISTS ks.p").await;
    cassandra.rows(1, ONE, &format!("CREATE TABLE ks.p (k bigint PRIMARY KEY, {columns})")).await;
}

/// Binds the `bigint` 100.
async fn prepare(cassandra: &Cassandra, text: &str) -> Query {
    let id = cassandra.connect(1).await.prepare(text).await.unwrap();
    Query { id: Some(id), ..bound(text, &[set(100_i64.to_be_bytes())]) }
}
