//! Old versions and dropped tables are removed.

use std::time::Duration;

use quorate::{Config, Host, NodeId};
use quorate_redb::Redb;
use quorate_shards::transactions::{Isolation, Rows, Transactions, TransactionsConfig};
use quorate_shards::{KeyRange, Layout, Shards};
use quorate_systems::{Cluster, Ports};
use tokio::time::sleep;

use crate::isolation::distinct_time;
use crate::kit::{PROGRAM, connect, eventually, insist, start, values};

#[tokio::test]
async fn a_collected_snapshot_is_refused_and_the_newest_version_stays() {
    let cluster = start(1, ARGUMENTS).await;
    let [mut session, mut slow] = [connect(&cluster, 1).await, connect(&cluster, 1).await];
    let setup = "DROP TABLE IF EXISTS t; CREATE TABLE t (v text); INSERT INTO t VALUES ('old')";
    insist(cluster.address(1), setup).await;
    slow.run("BEGIN; SELECT 1").await;
    let time = distinct_time(&mut session).await;
    insist(cluster.address(1), "UPDATE t SET v = 'new'").await;

    let past = format!("SELECT v FROM t AS OF SYSTEM TIME '{time}'");
    let error = eventually(async || match session.0.query(&past).await {
        Ok(answer) if answer.value() == Some("old") => None,
        other => Some(other.unwrap_err()),
    });
    assert_eq!(error.await.code(), "72000");
    assert_eq!(slow.error("SELECT v FROM t").await, "40001");
    assert_eq!(session.rows("SELECT v FROM t").await, "new");
}

#[tokio::test]
async fn the_rows_of_dropped_and_truncated_tables_are_removed() {
    let (mut cluster, config) = start_with_config().await;
    let mut session = connect(&cluster, 1).await;
    for name in ["dropped", "truncated", "kept"] {
        session.run(&format!("CREATE TABLE {name} (i int)")).await;
        session.run(&format!("INSERT INTO {name} VALUES {}", values(0..10))).await;
    }
    session.run("DROP TABLE dropped; TRUNCATE truncated; INSERT INTO truncated VALUES (7)").await;
    session.run("BEGIN; DROP TABLE kept; ROLLBACK").await;
    cluster.stop(1);
    // All rows, and an entry for each old id.
    assert_eq!(count_keys(&config).await, 31 + 2);

    eventually(async || {
        cluster.start(1, ARGUMENTS).unwrap();
        insist(cluster.address(1), "SHOW TABLES").await;
        sleep(Duration::from_secs(3)).await;
        cluster.stop(1);
        (count_keys(&config).await == 11).then_some(())
    })
    .await;
    cluster.start(1, &[]).unwrap();
    assert_eq!(insist(cluster.address(1), "SELECT sum(i) FROM kept").await.value(), Some("45"));
    assert_eq!(insist(cluster.address(1), "SELECT i FROM truncated").await.value(), Some("7"));
}

#[tokio::test]
async fn the_entries_of_dropped_indexes_are_removed() {
    let (mut cluster, config) = start_with_config().await;
    let mut session = connect(&cluster, 1).await;
    for name in ["dropped", "kept"] {
        session
            .run(&format!("CREATE TABLE {name} (i int UNIQUE); CREATE INDEX ON {name} (i)"))
            .await;
        session.run(&format!("INSERT INTO {name} VALUES {}", values(0..10))).await;
    }
    session.run("DROP TABLE dropped; DROP INDEX kept_i_idx").await;

    eventually(async || {
        cluster.start(1, ARGUMENTS).unwrap();
        insist(cluster.address(1), "SHOW TABLES").await;
        sleep(Duration::from_secs(3)).await;
        cluster.stop(1);
        // The rows of `kept`, and the entries of its constraint.
        (count_keys(&config).await == 20).then_some(())
    })
    .await;
}

/// Starts one node, and returns the settings with which a test can open its directory.
async fn start_with_config() -> (Cluster, Config) {
    let ports = Ports::reserve(2).unwrap();
    let peers = [(NodeId(1), ports.addresses()[0].to_string())];
    let mut cluster = Cluster::found(PROGRAM, 0, &[]).unwrap();
    cluster.add(1, ports);
    let mut config = Config::new(NodeId(1), cluster.directory(1).join("_host"), peers);
    config.cluster = "mini-sql".to_owned();
    config.parts.entry("tables".to_owned()).or_default().data = Some(cluster.directory(1));

    cluster.start(1, &[]).unwrap();
    insist(cluster.address(1), "SHOW TABLES").await;
    (cluster, config)
}

/// Opens the directory of a stopped node, and counts the keys after the definitions.
async fn count_keys(config: &Config) -> usize {
    let host = Host::start(config.clone()).await.unwrap();
    let shards = Shards::<Rows>::on(&host, "tables", Layout::ordered(), Redb::new()).await.unwrap();
    let transactions = Transactions::new(shards, TransactionsConfig::default());
    let mut transaction = transactions.begin(Isolation::Snapshot).await.unwrap();
    let page = transaction.scan(KeyRange::new(vec![2], vec![4]), 1000).await.unwrap();
    assert_eq!(page.next, None);
    host.stop().await;
    page.items.len()
}

const ARGUMENTS: &[&str] = &["--retention-seconds", "2"];
