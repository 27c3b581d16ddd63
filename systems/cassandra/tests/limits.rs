//! Requests above a limit are refused with the numbers, and change nothing.

use futures::future::join_all;
use mini_cassandra::client::Query;

use crate::kit::{ALL, COUNT, Cassandra, ONE, assert_like, insert};

#[tokio::test]
async fn a_request_above_a_limit_leaves_its_connection_usable() {
    let cassandra = Cassandra::start(1, &[]).await;
    cassandra.rows(1, ONE, "CREATE TABLE ks.u (k text, l int, PRIMARY KEY ((k, l)))").await;
    cassandra.rows(1, ONE, &insert(1, 1, &long(600_000))).await;
    let numbers = |count| (0..count).map(|it: u32| it.to_string()).collect::<Vec<_>>().join(",");
    let many = numbers(5000);
    let cases = [
        (insert(2, 1, &long(1 << 20)), "0x2200 .. partition: 10486 .. 1048576"),
        (insert(1, 2, &long(600_000)), "0x2200 .. partition: 1200 .. 1048576"),
        (insert(2, 1, &long(5 << 20)), "0x2200 .. frame: 5242 .. 4194304"),
        (format!("INSERT INTO ks.u (k, l) VALUES ('{}', 1)", long(70_000)), "key: 70000 .. 65000"),
        (format!("DELETE FROM ks.u WHERE k IN ('a','b','c') AND l IN ({many})"), "15000 .. 10000"),
        (format!("DELETE FROM ks.t WHERE k IN ({many}) AND c IN ({many})"), "0x2200 .. writes"),
        (format!("DELETE FROM ks.t WHERE k IN ({})", numbers(60_000)), "0x2200 .. tokens"),
        (format!("SELECT {} v FROM ks.t", "v,".repeat(1000)), "0x2200 .. result"),
        (format!("SELECT v AS {} FROM ks.t", long(70_000)), "0x2200 .. name: 70000"),
        (format!("SELECT * FROM ks.t WHERE k = {}", "(".repeat(100_000)), "0x2000 .. nesting"),
        (
            format!("CREATE TABLE ks.v (k int PRIMARY KEY) WITH comment = '{}'", long(1 << 19)),
            "schema",
        ),
    ];
    let mut connection = cassandra.connect(1).await;
    for (text, error) in cases {
        assert_like(connection.run(&Query::new(ONE, text)).await.unwrap_err(), error);
    }
    assert_eq!(connection.run(&Query::new(ONE, COUNT)).await.unwrap().rows, ["1"]);
}

#[tokio::test]
async fn a_full_store_takes_deletions() {
    let cassandra = Cassandra::start(1, &["--max-store-mib", "1"]).await;
    let second = insert(2, 1, &long(600_000));
    cassandra.rows(1, ONE, &insert(1, 1, &long(600_000))).await;
    assert_like(cassandra.error(1, ONE, &second).await, "0x2200 .. store: 120 .. 1048576");
    cassandra.rows(1, ONE, "DELETE FROM ks.t WHERE k = 1").await;
    cassandra.rows(1, ONE, &second).await;
}

#[tokio::test]
async fn a_write_that_does_not_fit_fails_no_concurrent_one() {
    let cassandra = Cassandra::start(1, &[]).await;
    cassandra.rows(1, ONE, &insert(1, 100, &long(1_040_000))).await;
    let write = async |row: u32| {
        let fits = row.is_multiple_of(2);
        let query = Query::new(ONE, insert(1, row, &long(if fits { 1 } else { 10_000 })));
        assert_eq!(cassandra.run(1, &query).await.is_ok(), fits);
    };
    join_all((0..20).map(write)).await;
}

#[tokio::test]
async fn a_partition_that_two_sides_have_filled_can_be_read_and_shrunk() {
    let mut cassandra = Cassandra::start(2, &[]).await;
    for (id, rows) in [(1, 0..2), (2, 2..4)] {
        cassandra.run_only(&[id]).await;
        for row in rows {
            cassandra.rows(id, ONE, &insert(1, row, &long(450_000))).await;
        }
    }
    cassandra.run_only(&[1, 2]).await;
    let query = Query { page_size: 100, ..Query::new(ALL, "SELECT v FROM ks.t") };
    let page = cassandra.run(1, &query).await.unwrap();
    assert!(page.rows.len() == 3 && page.paging_state.is_some());
    assert_like(cassandra.error(1, ALL, &insert(1, 9, "")).await, "0x2200 .. partition");
    for row in 0..2 {
        cassandra.rows(1, ALL, &format!("DELETE FROM ks.t WHERE k = 1 AND c = {row}")).await;
    }
    cassandra.rows(1, ALL, &insert(1, 9, "")).await;
}

#[tokio::test]
async fn the_oldest_prepared_statements_are_evicted() {
    let cassandra = Cassandra::start(1, &[]).await;
    let mut connection = cassandra.connect(1).await;
    let id = connection.prepare(COUNT).await.unwrap();
    for row in 0..40 {
        connection.prepare(&insert(1, row, &long(60_000))).await.unwrap();
    }
    let query = Query { id: Some(id), ..Query::new(ONE, "") };
    assert_like(connection.run(&query).await.unwrap_err(), "0x2500");
    connection.prepare(COUNT).await.unwrap();
    assert_eq!(connection.run(&query).await.unwrap().rows, ["0"]);
}

fn long(bytes: usize) -> String {
    "x".repeat(bytes)
}
