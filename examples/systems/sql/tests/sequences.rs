//! The numbers of `serial` columns.

use futures::future::join_all;

use crate::copy::copy;
use crate::kit::{Server, connect, insist, start, values};

#[tokio::test]
async fn no_number_is_drawn_twice_across_nodes_and_restarts() {
    let mut cluster = start(2, &[]).await;
    insist(cluster.address(1), "CREATE TABLE IF NOT EXISTS t (id serial, n int)").await;
    let insert = async |id: u64| {
        for _ in 0..5 {
            insist(cluster.address(id), "INSERT INTO t (n) VALUES (1), (2)").await;
        }
    };
    join_all([1, 1, 2, 2].map(insert)).await;

    cluster.restart_all(&[]).unwrap();
    let last = insist(cluster.address(2), "INSERT INTO t (n) VALUES (3) RETURNING id").await;
    let check = "SELECT count(*) >= 41, count(*) = count(DISTINCT id), max(id) FROM t";
    let expected = format!("t|t|{}", last.value().unwrap());
    assert_eq!(connect(&cluster, 2).await.rows(check).await, expected);
}

#[tokio::test]
async fn open_transactions_do_not_conflict_over_their_numbers() {
    let server = Server::start().await;
    let [mut first, mut second] = [server.connect().await, server.connect().await];
    first.run("CREATE TABLE drawn (id serial PRIMARY KEY, n int)").await;
    for session in [&mut first, &mut second] {
        session.run("BEGIN; INSERT INTO drawn DEFAULT VALUES").await;
    }
    for session in [&mut second, &mut first] {
        session.run("COMMIT").await;
    }

    // Both statements draw for several batches.
    first.run(&format!("INSERT INTO drawn (n) VALUES {}", values(3..300))).await;
    let lines = (300..600).map(|n| format!("{n}\n"));
    assert_eq!(copy(&mut first, "drawn (n) FROM STDIN", lines).await, "C(COPY 300) Z(I)");
    assert_eq!(first.rows("SELECT count(*) FROM drawn WHERE id = n").await, "597");
}
