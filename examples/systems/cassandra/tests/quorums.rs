//! Consistency levels while nodes are down, cut off, suspended or slow.

use futures::future::join_all;
use mini_cassandra::Level;
use mini_cassandra::client::Query;

use crate::kit::{ALL, COUNT, Cassandra, ONE, QUORUM, assert_like, insert};

#[tokio::test]
async fn a_write_that_timed_out_is_not_reported_as_unavailable() {
    let cassandra = Cassandra::with_timeout(2, "500", SLOW_GOSSIP).await;
    cassandra.set_fault(2, "SIDE", "2").await;
    assert_like(cassandra.error(1, ALL, &insert(1, 1, "a")).await, "0x1100 .. of 2");
    assert_like(cassandra.error(1, ALL, "SELECT * FROM ks.t WHERE k = 1").await, "0x1200");
    cassandra.set_fault(2, "SIDE", "").await;
    cassandra.wait_for_rows(2, ONE, "SELECT v FROM ks.t", &["a"]).await;
}

#[tokio::test]
async fn both_sides_of_a_partition_take_writes_and_agree_afterwards() {
    let cassandra = Cassandra::start(3, &[]).await;
    cassandra.rows(1, ALL, &insert(1, 2, "doomed")).await;
    cassandra.set_fault(3, "SIDE", "3").await;
    cassandra.wait_for_side(&[1, 2]).await;
    assert_like(cassandra.error(1, ALL, &insert(1, 3, "refused")).await, "0x1000");
    cassandra.rows(1, QUORUM, "UPDATE ks.t SET v = 'left' WHERE k = 1 AND c = 1").await;
    cassandra.rows(3, ONE, "UPDATE ks.t SET w = 'right' WHERE k = 1 AND c = 1").await;
    cassandra.rows(3, ONE, "DELETE FROM ks.t WHERE k = 1 AND c = 2").await;
    assert_eq!(cassandra.rows(2, QUORUM, "SELECT w FROM ks.t").await, ["null", "null"]);

    cassandra.set_fault(3, "SIDE", "").await;
    for id in 1..=3 {
        cassandra.wait_for_rows(id, ONE, "SELECT v, w FROM ks.t", &["left right"]).await;
    }
    cassandra.wait_until_whole().await;
}

#[tokio::test]
async fn five_nodes_keep_as_many_copies_as_each_factor_names() {
    let mut cassandra = Cassandra::start(5, &[]).await;
    let count = |factor| format!("SELECT count(*) FROM f{factor}.t");
    let mut copies = 0;
    for factor in 1..=5 {
        cassandra.create(&format!("f{factor}"), factor).await;
        cassandra.fill(factor, ALL, &format!("f{factor}.t"), (0..40).collect()).await;
        copies += 40 * factor;
        let stored = join_all((1..=5).map(|id| cassandra.metric(id, "partitions"))).await;
        assert_eq!(stored.iter().sum::<u64>(), copies);
    }

    cassandra.wipe(2);
    cassandra.wait_for_side(&[1, 3, 4, 5]).await;
    for (factor, level) in [(1, ONE), (2, QUORUM), (3, Level(3)), (5, ALL)] {
        assert_like(cassandra.error(1, level, &count(factor)).await, "0x1000");
    }
    // Some of these partitions have all their replicas, and must stay too.
    let deletion = "DELETE FROM f2.t WHERE k IN (0, 1, 2, 3, 4, 5, 6, 7, 8, 9)";
    assert_like(cassandra.error(1, ALL, deletion).await, "0x1000");
    for (factor, level) in [(2, ONE), (3, QUORUM), (4, Level(3)), (5, QUORUM)] {
        assert_eq!(cassandra.rows(1, level, &count(factor)).await, ["40"]);
    }

    cassandra.restart(2);
    cassandra.wait_until_whole().await;
    for factor in 2..=5 {
        assert_eq!(cassandra.rows(2, ONE, &count(factor)).await, ["40"]);
    }
}

#[tokio::test]
async fn a_level_is_never_weakened() {
    let cassandra = Cassandra::start(1, &[]).await;
    cassandra.create("three", 3).await;
    let text = "INSERT INTO three.t (k, c) VALUES (1, 1)";
    for (level, error) in [
        (QUORUM, "0x1000 .. 2 replicas, and 1"),
        (ALL, "0x1000 .. 3 replicas, and 1"),
        (Level(0), "0x2200 .. ANY"),
        (Level(8), "0x2200 .. SERIAL"),
        (Level(99), "0x000a"),
    ] {
        assert_like(cassandra.error(1, level, text).await, error);
    }
    assert_eq!(cassandra.rows(1, ONE, "SELECT count(*) FROM three.t").await, ["0"]);
}

#[tokio::test]
async fn a_request_goes_on_to_the_next_replica_if_one_hangs() {
    let cassandra = Cassandra::with_timeout(3, "4000", SLOW_GOSSIP).await;
    cassandra.create("two", 2).await;
    cassandra.cluster.suspend(2);
    cassandra.fill(1, ONE, "two.t", (0..20).collect()).await;
}

#[tokio::test]
async fn a_slow_replica_holds_up_no_quorum_and_catches_up() {
    let cassandra = Cassandra::with_timeout(3, "4000", &[]).await;
    // The link would need minutes for all versions of the row.
    cassandra.set_fault(3, "SLOW", "20000").await;
    for row in 0..100 {
        cassandra.rows(1, QUORUM, &insert(1, 0, &"x".repeat(600 * row as usize))).await;
        cassandra.rows(1, QUORUM, &insert(1, row, "")).await;
    }
    cassandra.wait_for_rows(3, ONE, COUNT, &["100"]).await;
}

#[tokio::test]
async fn a_hot_partition_takes_concurrent_writes_at_all_nodes() {
    let cassandra = Cassandra::start(3, &[]).await;
    cassandra.rows(1, ALL, &insert(1, 1000, &"x".repeat(200_000))).await;
    let client = async |client: u32| {
        let mut connection = cassandra.connect((client % 3 + 1).into()).await;
        for round in 0..4 {
            connection.run(&Query::new(QUORUM, insert(1, client * 4 + round, ""))).await.unwrap();
        }
    };
    join_all((0..150).map(client)).await;
    assert_eq!(cassandra.rows(2, QUORUM, COUNT).await, ["601"]);
}

/// A node that hangs stays in the list for longer than a request takes.
const SLOW_GOSSIP: &[&str] = &["--gossip-interval-ms", "2000"];
