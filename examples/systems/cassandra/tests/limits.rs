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
    let widen = |row| format!("UPDATE ks.t SET w = '{}' WHERE {row}", long(600_000));
    let batch = |other| format!("BEGIN BATCH {other}; {} APPLY BATCH", widen("k = 1 AND c = 1"));
    let cases = [
        (insert(2, 1, &long(1 << 20)), "0x2200 .. partition: 10486 .. 1048576"),
        (widen("k = 1 AND c = 1"), "0x2200 .. row: 1200 .. 1048576"),
        (widen("k = 1 AND c = 1 IF EXISTS"), "0x2200 .. row: 1200 .. 1048576"),
        (batch(insert(1, 2, "")), "0x2200 .. row: 1200 .. 1048576"),
        (batch(insert(2, 1, "")), "0x2200 .. row: 1200 .. 1048576"),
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
        let value = long(if fits { 1 } else { 10_000 });
        // A write that loses against the present cell would fit.
        let update = format!("UPDATE ks.t USING TIMESTAMP {} SET w = '{value}'", value.len());
        let query = Query::new(ONE, update + " WHERE k = 1 AND c = 100");
        assert_eq!(cassandra.run(1, &query).await.is_ok(), fits);
    };
    join_all((0..20).map(write)).await;
}

#[tokio::test]
async fn a_row_that_two_sides_have_filled_can_be_read_and_shrunk() {
    let mut cassandra = Cassandra::start(2, &[]).await;
    let fill = |name| format!("UPDATE ks.t SET {name} = '{}' WHERE k = 1 AND c = 1", long(900_000));
    for (id, column) in [(1, "v"), (2, "w")] {
        cassandra.run_only(&[id]).await;
        cassandra.rows(id, ONE, &fill(column)).await;
    }

    cassandra.run_only(&[1, 2]).await;
    assert_eq!(cassandra.rows(1, ALL, "SELECT v, w FROM ks.t").await[0].len(), 1_800_001);
    assert_like(cassandra.error(1, ALL, &fill("v")).await, "0x2200 .. row");
    cassandra.rows(1, ALL, "DELETE w FROM ks.t WHERE k = 1 AND c = 1").await;
    cassandra.rows(1, ALL, &fill("v")).await;
}

#[tokio::test]
async fn the_longest_keys_work_together() {
    let cassandra = Cassandra::start(2, &[]).await;
    let run = async |text: String| cassandra.rows(1, ALL, &text).await;
    run("CREATE TABLE ks.u (k text, c text, v int, PRIMARY KEY (k, c))".into()).await;
    let row = long(64_996);
    for key in [254, 255, 65_000].map(long) {
        run(format!("UPDATE ks.u SET v = 1 WHERE k = '{key}' AND c IN ('{row}a', '{row}b')")).await;
        run(format!("INSERT INTO ks.u (k, c, v) VALUES ('{key}', '{row}c', 2) IF NOT EXISTS"))
            .await;
        run(format!("DELETE FROM ks.u WHERE k = '{key}' AND c < '{row}b'")).await;

        let bound = "\0".repeat(65_000);
        let slice = format!("SELECT v FROM ks.u WHERE k = '{key}' AND c > '{bound}'");
        assert_eq!(run(slice + " ORDER BY c DESC").await, ["2", "1"]);
        let scanned = run("SELECT k, c FROM ks.u".into()).await;
        assert!(scanned.contains(&format!("{key} {row}b")));
    }
}

#[tokio::test]
async fn a_row_costs_the_same_in_a_large_partition() {
    let cassandra = Cassandra::start(1, &[]).await;
    for row in 0..20 {
        cassandra.rows(1, ONE, &insert(1, row, &long(100_000))).await;
    }

    // Segments of the log may be allocated ahead, with zeros.
    let written = || {
        let files = std::fs::read_dir(cassandra.cluster.directory(1).join("rows")).unwrap();
        let contents = files.filter_map(|file| std::fs::read(file.unwrap().path()).ok());
        contents.map(|bytes| bytes.chunks(512).filter(|it| **it != [0; 512]).count()).sum::<usize>()
    };
    let mut costs = Vec::new();
    for partition in [1, 2] {
        let before = written();
        for row in 100..150 {
            cassandra.rows(1, ONE, &insert(partition, row, &long(1000))).await;
        }
        costs.push(written() - before);
    }
    assert!(costs[0] > 0 && costs[0] * 10 <= costs[1] * 11, "{costs:?}");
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
