//! Writes of several rows: isolated within a partition, and logged across partitions.

use std::cell::Cell;

use futures::future::{join, join_all};
use mini_cassandra::Level;

use crate::kit::{ALL, COUNT, Cassandra, ONE, QUORUM, assert_like, insert};

#[tokio::test]
async fn a_read_sees_all_rows_of_a_write_or_none() {
    let cassandra = Cassandra::start(3, &["--sweep-interval-ms", "200"]).await;
    expect_isolation(&cassandra, &[1, 2, 3], &[(1, ONE), (2, QUORUM), (3, QUORUM)]).await;
    cassandra.wait_for_metric(1, "partitions", 300).await;

    // n3 now learns of the writes of n1 only through n2, in the middle of its reads.
    cassandra.set_fault(1, "SIDE", "1,2").await;
    cassandra.set_fault(3, "SIDE", "2,3").await;
    for id in [1, 3] {
        cassandra.wait_for_metric(id, "nodes_up", 2).await;
    }
    expect_isolation(&cassandra, &[1], &[(3, QUORUM)]).await;
}

#[tokio::test]
async fn a_write_is_unfolded_while_a_replica_is_down() {
    let mut cassandra = Cassandra::with_timeout(3, "2000", &[]).await;
    cassandra.run_only(&[1, 2]).await;
    cassandra.rows(1, QUORUM, "UPDATE ks.t SET v = '' WHERE k = 1 AND c IN (1, 2, 3)").await;
    cassandra.wait_for_metric(2, "deleted_partitions", 1).await;
    cassandra.run_only(&[2, 3]).await;
    assert_eq!(cassandra.rows(3, QUORUM, COUNT).await, ["3"]);
}

#[tokio::test]
async fn the_writes_that_wait_for_a_quorum_are_limited() {
    let mut cassandra = Cassandra::start(2, &[]).await;
    cassandra.run_only(&[1]).await;
    let text = format!("UPDATE ks.t SET v = '{}' WHERE k = 1 AND c IN (1, 2)", "x".repeat(400_000));
    for _ in 0..3 {
        cassandra.rows(1, ONE, &text).await;
    }
    assert_like(cassandra.error(1, ONE, &text).await, "0x1001 .. start its replicas");
    cassandra.rows(1, ONE, &insert(1, 3, "")).await;
    assert_eq!(cassandra.rows(1, ONE, COUNT).await, ["3"]);
}

#[tokio::test]
async fn a_logged_batch_is_completed_without_its_coordinator() {
    let mut cassandra = Cassandra::with_timeout(3, "2000", &["--gossip-interval-ms", "2000"]).await;
    cassandra.set_fault(3, "SIDE", "3").await;
    // The coordinator gives up before it has sent all of these.
    let inserts: Vec<_> = (0..300).map(|key| insert(key, 0, "")).collect();
    let batch = format!("BEGIN BATCH {} APPLY BATCH", inserts.join(";"));
    assert_like(cassandra.error(1, ALL, &batch).await, "0x1100");

    cassandra.cluster.kill(1);
    cassandra.set_fault(3, "SIDE", "").await;
    cassandra.wait_for_rows(2, QUORUM, COUNT, &["300"]).await;
    cassandra.wait_for_metric(2, "partitions", 300).await;
}

/// The `writers` take turns at updating all rows of a partition, while the `readers` compare two.
async fn expect_isolation(cassandra: &Cassandra, writers: &[u64], readers: &[(u64, Level)]) {
    // More rows than are unfolded at a time.
    let rows = (0..300).map(|row| row.to_string()).collect::<Vec<_>>().join(",");
    let has_ended = Cell::new(false);

    let writing = async {
        for (value, id) in (0..12).zip(writers.iter().cycle()) {
            let update = format!("UPDATE ks.t SET v = '{value}' WHERE k = 1 AND c IN ({rows})");
            cassandra.rows(*id, QUORUM, &update).await;
        }
        has_ended.set(true);
    };
    let read = async |&(id, level)| {
        while !has_ended.get() {
            let text = "SELECT v FROM ks.t WHERE k = 1 AND c IN (0, 299)";
            let values = cassandra.rows(id, level, text).await;
            assert_eq!(values.first(), values.get(1));
        }
    };
    join(writing, join_all(readers.iter().map(read))).await;
}
