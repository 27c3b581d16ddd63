//! The tables of one database are out of reach for the others.

use mini_sql::client::Connection;
use quorate_redb::Redb;
use quorate_shards::transactions::{Rows, Transactions, TransactionsConfig};
use quorate_shards::{Layout, Shards};
use quorate_systems::Cluster;

use crate::collection::start_with_config;
use crate::kit::{Session, connect, eventually, insist, start};

#[tokio::test]
async fn each_name_has_its_own_tables_in_a_new_cluster() {
    let cluster = start(1, &[]).await;
    let mut first = connect(&cluster, 1).await;
    first.run("CREATE DATABASE created").await;
    let names = ["dev", "postgres", "created", "de"];
    for name in names {
        let mut session = enter(&cluster, name).await;
        session.run("DROP TABLE IF EXISTS users; CREATE TABLE users (name text)").await;
        session.run(&format!("INSERT INTO users VALUES ('{name}')")).await;
    }
    for name in names {
        let mut session = enter(&cluster, name).await;
        assert_eq!(session.rows("SELECT * FROM users").await, name);
        assert_eq!(session.rows("SELECT * FROM users AS OF SYSTEM TIME '-0s'").await, name);
        assert_eq!(session.rows("SHOW TABLES").await, "users|name text|");
        assert_eq!(first.error(&format!("CREATE DATABASE {name}")).await, "42P04");
    }

    assert_eq!(first.error("DROP DATABASE missing").await, "3D000");
    first.run("DROP DATABASE IF EXISTS missing").await;
    assert_eq!(first.error("DROP DATABASE postgres").await, "55006");
    assert_eq!(enter(&cluster, "dev").await.error("DROP DATABASE postgres").await, "0A000");
    assert_eq!(first.error("SELECT 1; CREATE DATABASE other").await, "25001");
}

#[tokio::test]
async fn a_dropped_database_leaves_no_table() {
    let cluster = start(1, &[]).await;
    let mut first = connect(&cluster, 1).await;
    first.run("CREATE DATABASE dev").await;
    for unfinished in ["INSERT INTO t VALUES (1)", "CREATE TABLE u (a int)"] {
        let mut session = enter(&cluster, "dev").await;
        session.run("CREATE TABLE t (a int)").await;
        session.run(&format!("BEGIN ISOLATION LEVEL REPEATABLE READ; {unfinished}")).await;
        first.run("DROP DATABASE dev").await;
        assert_eq!(session.error("COMMIT").await, "40001", "{unfinished}");
        assert_eq!(session.error("SELECT * FROM t").await, "3D000");

        // A slow node lets the client in, and refuses its statements instead.
        let open = async || Connection::open_database(cluster.address(1), "dev").await.err();
        assert_eq!(eventually(open).await.code(), "3D000");

        first.run("CREATE DATABASE dev").await;
        assert_eq!(session.rows("SHOW TABLES").await, "");
    }
}

#[tokio::test]
async fn only_names_that_were_never_created_reach_the_tables_of_an_upgraded_cluster() {
    let cluster = upgraded("CREATE TABLE t (a int); INSERT INTO t VALUES (1)").await;
    let [mut dev, mut test] = [enter(&cluster, "dev").await, enter(&cluster, "test").await];
    assert_eq!(test.rows("SELECT * FROM t").await, "1");
    assert_eq!(dev.error("DROP DATABASE test").await, "3D000");

    // The open session follows its name.
    dev.run("CREATE DATABASE test").await;
    assert_eq!(test.error("SELECT * FROM t").await, "42P01");
    test.run("DROP TABLE IF EXISTS t").await;
    dev.run("DROP DATABASE test").await;
    assert_eq!(test.error("DROP TABLE t").await, "3D000");
    assert_eq!(dev.rows("SELECT * FROM t").await, "1");
}

/// Returns a cluster with the keys that release 0.1.1 would have written for `setup`.
async fn upgraded(setup: &str) -> Cluster {
    let (mut cluster, config) = start_with_config().await;
    connect(&cluster, 1).await.run(setup).await;
    cluster.stop(1);

    let shards = Shards::<Rows>::start(config, Layout::ordered(), Redb::new()).await.unwrap();
    let transactions = Transactions::new(shards.clone(), TransactionsConfig::default());
    eventually(async || transactions.transact(async |it| it.delete([0, 0])).await.ok()).await;
    shards.stop().await;

    cluster.start(1, &[]).unwrap();
    insist(cluster.address(1), "SHOW TABLES").await;
    cluster
}

async fn enter(cluster: &Cluster, name: &str) -> Session {
    Session(Connection::open_database(cluster.address(1), name).await.unwrap())
}
