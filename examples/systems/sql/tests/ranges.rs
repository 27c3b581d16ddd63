//! Tables whose ranges split and move.

use std::cell::Cell;

use quorate_systems::Ports;

use crate::kit::{connect, eventually, insist, lines, start, values, wide_table};

#[tokio::test]
async fn a_scan_across_splits_returns_each_row_once() {
    let cluster = start(1, ARGUMENTS).await;
    let [mut writer, mut reader] = [connect(&cluster, 1).await, connect(&cluster, 1).await];
    writer.run(&wide_table("t", 1)).await;
    writer.run(&format!("INSERT INTO t VALUES {}", values(0..100))).await;
    let has_split = Cell::new(false);
    let growing = async {
        writer.run(&format!("UPDATE t SET v = '{}'", "x".repeat(4000))).await;
        let mut count_ranges = async || writer.0.query("SHOW RANGES").await.unwrap().rows.len();
        eventually(async || (count_ranges().await > 4).then_some(())).await;
        has_split.set(true);
    };
    let expected = (0..100).map(|id| id.to_string()).collect::<Vec<_>>().join(" ");
    let scanning = async {
        while !has_split.get() {
            assert_eq!(reader.rows("SELECT id FROM t").await, expected);
        }
    };
    tokio::join!(growing, scanning);
    assert_eq!(reader.rows("SELECT id FROM t").await, expected);
    assert_eq!(reader.rows("SELECT id FROM t WHERE id % 40 = 39 LIMIT 2").await, "39 79");
    assert!(reader.rows("SHOW RANGES").await.contains("|/t/"));
    assert!(reader.rows("EXPLAIN SELECT * FROM t").await.matches("on nodes 1").count() > 3);
    assert_eq!(reader.run("DELETE FROM t WHERE id > 9").await, "DELETE 90");
}

#[tokio::test]
async fn rows_move_to_a_new_node_and_away_from_a_removed_one() {
    let mut cluster = start(3, ARGUMENTS).await;
    insist(cluster.address(2), &wide_table("t", 2000)).await;
    let fill = format!("INSERT INTO t VALUES {} ON CONFLICT DO NOTHING", values(0..60));
    insist(cluster.address(2), &fill).await;

    let ports = Ports::reserve(2).unwrap();
    let add = format!("ALTER CLUSTER ADD NODE 4 AT '{}'", ports.addresses()[0]);
    cluster.add(4, ports);
    cluster.start(4, &[ARGUMENTS, &["--join"]].concat()).unwrap();
    insist(cluster.address(2), &add).await;
    insist(cluster.address(2), "ALTER CLUSTER REMOVE NODE 1").await;
    cluster.kill(1);

    eventually(async || {
        let ranges = lines(&insist(cluster.address(4), "SHOW RANGES").await);
        ranges.iter().all(|range| range.ends_with("|2,3,4|f")).then_some(())
    })
    .await;
    cluster.kill(2);
    let totals = insist(cluster.address(4), "SELECT count(*), sum(id) FROM t").await;
    assert_eq!(lines(&totals), ["60|1770"]);
}

const ARGUMENTS: &[&str] = &["--max-range-bytes", "65536"];
