//! Counters and collections that several nodes change.

use std::cell::Cell;

use futures::future::{join, join_all};
use mini_cassandra::client::Query;

use crate::kit::{ALL, Cassandra, ONE, QUORUM, assert_like};

#[tokio::test]
async fn increments_add_up_across_nodes_restarts_and_deletions() {
    let mut cassandra = Cassandra::start(3, &[]).await;
    cassandra.rows(1, ONE, COUNTERS).await;
    let increment = add(2);
    join_all((0..60).map(|client| cassandra.rows(client % 3 + 1, QUORUM, &increment))).await;
    for id in [1, 3] {
        cassandra.run_only(&[id]).await;
        cassandra.rows(id, ONE, &add(-5)).await;
    }
    cassandra.run_only(&[1, 2, 3]).await;
    assert_eq!(cassandra.rows(2, ALL, TOTAL).await, ["110"]);

    for deleted in ["n FROM ks.n WHERE c = 1 AND", "FROM ks.n WHERE c = 1 AND", "FROM ks.n WHERE"] {
        cassandra.rows(1, QUORUM, &format!("DELETE {deleted} k = 1")).await;
        cassandra.rows(2, QUORUM, &add(7)).await;
        assert_eq!(cassandra.rows(3, QUORUM, TOTAL).await, ["7"]);
    }
}

#[tokio::test]
async fn a_range_that_leaves_and_returns_loses_no_increment() {
    let cassandra = Cassandra::start(3, &[]).await;
    cassandra.rows(1, ONE, COUNTERS).await;
    let acknowledged = Cell::new(0);
    let unknown = Cell::new(0);
    let has_ended = Cell::new(false);
    let client = async |id| {
        while !has_ended.get() {
            match cassandra.run(id, &Query::new(ONE, add(1))).await {
                Ok(_) => acknowledged.update(|count| count + 1),
                Err(error) => {
                    assert_like(error, "0x1100");
                    unknown.update(|count| count + 1);
                }
            }
        }
    };
    let moves = async {
        for factor in [1, 3, 1, 3] {
            cassandra.set_factor(1, factor).await;
        }
        has_ended.set(true);
    };
    join(moves, join_all((1..=3).map(client))).await;

    let total: u64 = cassandra.rows(1, ALL, TOTAL).await[0].parse().unwrap();
    let possible = acknowledged.get()..=acknowledged.get() + unknown.get();
    assert!(possible.contains(&total), "{total} is not in {possible:?}");
}

#[tokio::test]
async fn a_disk_that_goes_back_loses_no_increment() {
    let mut cassandra = Cassandra::start(2, &[]).await;
    cassandra.rows(1, ONE, COUNTERS).await;
    cassandra.rows(1, ALL, &add(1)).await;
    cassandra.cluster.kill(1);
    let log = cassandra.cluster.directory(1).join("rows");
    let old = log.with_extension("old");
    std::fs::create_dir(&old).unwrap();
    for file in std::fs::read_dir(&log).unwrap().map(Result::unwrap) {
        std::fs::copy(file.path(), old.join(file.file_name())).unwrap();
    }

    cassandra.run_only(&[1, 2]).await;
    cassandra.rows(1, ALL, &add(10)).await;
    cassandra.cluster.kill(1);
    std::fs::remove_dir_all(&log).unwrap();
    std::fs::rename(old, log).unwrap();

    cassandra.run_only(&[1]).await;
    cassandra.rows(1, ONE, &add(100)).await;
    cassandra.restart(2);
    cassandra.wait_for_rows(2, ALL, TOTAL, &["111"]).await;
}

#[tokio::test]
async fn an_increment_goes_to_no_second_replica_if_the_first_hangs() {
    let cassandra = Cassandra::with_timeout(3, "2000", &["--gossip-interval-ms", "2000"]).await;
    cassandra.create("two", 2).await;
    cassandra.rows(1, ONE, &COUNTERS.replace("ks.", "two.")).await;
    let keys = (0..40).map(|key| key.to_string()).collect::<Vec<_>>().join(",");
    let text = format!("UPDATE two.n SET n = n + 1 WHERE k IN ({keys}) AND c = 1");
    cassandra.rows(1, ALL, &text).await;
    cassandra.cluster.suspend(2);
    assert_like(cassandra.error(1, ONE, &text).await, "0x1100");
}

#[tokio::test]
async fn collections_merge_by_element_and_an_overwrite_deletes_older_ones() {
    let mut cassandra = Cassandra::start(2, &[]).await;
    let columns = "k int PRIMARY KEY, s set<int>, m map<int, int>, l list<int>";
    cassandra.rows(1, ONE, &format!("CREATE TABLE ks.c ({columns})")).await;
    let update = |key, changes| format!("UPDATE ks.c SET {changes} WHERE k = {key}");
    // A driver repeats a write with its timestamp.
    for id in [1, 2] {
        let text = "INSERT INTO ks.c (k, s, l) VALUES (1, {1, 2}, [3, 4]) USING TIMESTAMP 5";
        cassandra.rows(id, ALL, text).await;
    }

    cassandra.run_only(&[1]).await;
    cassandra.rows(1, ONE, &update(1, "s = s - {1}, m[1] = 1, l = l + [5, 6]")).await;
    cassandra.run_only(&[2]).await;
    cassandra.rows(2, ONE, &update(1, "s = s + {3}, m = {2: 2}, l = [1, 2] + l")).await;
    cassandra.run_only(&[1, 2]).await;
    cassandra.rows(1, ALL, &update(1, "l[1] = 9")).await;

    cassandra.rows(1, ALL, &update(2, "s = {2, 3}, m = {2: 2}, l = [1, 9, 3, 4, 5, 6]")).await;
    let rows = cassandra.rows(2, ALL, "SELECT s, m, l FROM ks.c").await;
    assert_eq!(rows[0], rows[1]);
}

fn add(amount: i64) -> String {
    format!("UPDATE ks.n SET n = n + {amount} WHERE k = 1 AND c = 1")
}

const COUNTERS: &str = "CREATE TABLE ks.n (k int, c int, n counter, PRIMARY KEY (k, c))";
const TOTAL: &str = "SELECT n FROM ks.n";
