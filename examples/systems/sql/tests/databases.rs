//! The tables of one database are out of reach for the others.

use mini_sql::client::Connection;
use quorate_systems::Cluster;

use crate::kit::{Session, connect, eventually, start};

#[tokio::test]
async fn each_database_has_its_own_tables() {
    let cluster = start(1, &[]).await;
    let mut first = connect(&cluster, 1).await;
    first.run("CREATE DATABASE dev").await;
    first.run("CREATE DATABASE de").await;
    let names = ["dev", "postgres", "de"];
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
        assert_eq!(refusal(&cluster, "dev").await, "3D000");

        first.run("CREATE DATABASE dev").await;
        assert_eq!(session.rows("SHOW TABLES").await, "");
    }
}

#[tokio::test]
async fn a_database_that_was_never_created_is_refused() {
    let cluster = start(1, &[]).await;
    let mut first = connect(&cluster, 1).await;
    assert_eq!(refusal(&cluster, "shop").await, "3D000");

    first.run("CREATE DATABASE shop").await;
    enter(&cluster, "shop").await.run("CREATE TABLE t (a int)").await;
    for name in ["shpo", "Shop", "sho"] {
        assert_eq!(refusal(&cluster, name).await, "3D000", "{name}");
    }
}

/// Returns the code with which a connection to the database `name` fails.
async fn refusal(cluster: &Cluster, name: &str) -> String {
    // A slow node lets the client in, and refuses its statements instead.
    let open = async || match Connection::open_database(cluster.address(1), name).await {
        Ok(connection) => {
            assert_eq!(Session(connection).error("CREATE TABLE t (a int)").await, "3D000");
            None
        }
        Err(error) => Some(error.code().to_owned()),
    };
    eventually(open).await
}

async fn enter(cluster: &Cluster, name: &str) -> Session {
    Session(Connection::open_database(cluster.address(1), name).await.unwrap())
}
