//! Commits and reads while nodes and clients fail.

use std::process::Command;
use std::time::Duration;

use mini_sql::client::Connection;
use quorate_systems::Cluster;
use tokio::time::sleep;

use crate::kit::{PROGRAM, connect, eventually, insist, start};

#[tokio::test]
async fn a_commit_whose_answer_is_lost_is_not_reported_as_a_conflict() {
    lose_answer("BEGIN; DROP TABLE t", "COMMIT", 0).await;
}

#[tokio::test]
async fn a_statement_whose_outcome_is_unknown_is_not_repeated() {
    lose_answer("", "DROP TABLE t", 1).await;
}

#[tokio::test]
async fn a_commit_ends_although_its_client_has_left() {
    let cluster = start(1, &["--clock", "bound", "--max-clock-error-ms", "100"]).await;
    insist(cluster.address(1), SETUP).await;
    let mut session = connect(&cluster, 1).await;
    session.run(&format!("BEGIN; {INCREMENT}")).await;
    session.0.send_query("COMMIT").await.unwrap();
    drop(session);
    // A commit that was abandoned would be rolled back when its locks expire.
    eventually(async || (counter(&cluster).await == 1).then_some(())).await;
}

#[tokio::test]
async fn a_node_that_was_suspended_does_not_answer_from_its_copy() {
    let cluster = start(3, &[]).await;
    insist(cluster.address(1), SETUP).await;
    // One of them is the leader at its turn.
    for id in 1..=3 {
        let mut session = connect(&cluster, id).await;
        insist(cluster.address(id), READ).await;
        cluster.suspend(id);
        insist(cluster.address(id % 3 + 1), &format!("UPDATE t SET n = {id}")).await;
        session.0.send_query(READ).await.unwrap();
        cluster.resume(id);
        match session.0.answer().await {
            Ok(answer) => assert_eq!(answer.value(), Some(id.to_string().as_str())),
            Err(error) => assert_eq!(error.code(), "40001"),
        }
    }
}

#[tokio::test]
async fn a_cluster_keeps_its_data_and_refuses_the_other_clock() {
    let mut cluster = start(1, &[]).await;
    let log = "CREATE TABLE log (n int); INSERT INTO log VALUES (1), (1)";
    connect(&cluster, 1).await.run(log).await;
    cluster.start(1, &["--clock", "bound", "--log-level", "error"]).unwrap();
    let refusal = eventually(async || Some(cluster.log(1)).filter(|it| it.ends_with('\n')));
    let refusal = refusal.await;
    assert!(refusal.starts_with("error: n1: check --clock") && refusal.contains("`hybrid`"));
    assert_eq!(refusal.lines().count(), 1);
    assert!(!cluster.stop(1));

    cluster.start(1, &[]).unwrap();
    insist(cluster.address(1), "SHOW TABLES").await;
    // The new process counts its hidden keys from the start again.
    let mut session = connect(&cluster, 1).await;
    session.run("INSERT INTO log VALUES (2), (3)").await;
    assert_eq!(session.rows("SELECT n FROM log").await, "1 1 2 3");
}

#[tokio::test]
async fn a_node_reports_the_loss_of_its_majority_and_its_return() {
    let mut cluster = start(2, &[]).await;
    let known = cluster.log(1).len();
    cluster.kill(2);
    eventually(async || cluster.log(1)[known..].contains("n1: not ready: ").then_some(())).await;
    cluster.start(2, &[]).unwrap();
    eventually(async || cluster.log(1).ends_with("n1: ready\n").then_some(())).await;
}

#[test]
fn the_demo_loses_no_money() {
    let output = Command::new(PROGRAM).arg("--demo").output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && text.ends_with("money lost 0\n"), "{output:?}");
}

/// Suspends the majority during the commit wait of `last`, which follows `waits` other ones. The
/// locks are then written, and the deciding write comes next, because `DROP TABLE` has no reads to
/// validate. A busy machine may miss this moment, so the story repeats until an outcome is unknown.
async fn lose_answer(first: &str, last: &str, waits: u32) {
    let cluster = start(3, &["--clock", "bound", "--max-clock-error-ms", "400"]).await;
    let wait = Duration::from_millis(800);
    for _ in 0..5 {
        insist(cluster.address(1), SETUP).await;
        let mut connection = Connection::open(cluster.address(1)).await.unwrap();
        if connection.query(first).await.is_err() {
            continue;
        }
        connection.send_query(last).await.unwrap();
        sleep(wait * waits + wait * 3 / 4).await;
        for id in [2, 3] {
            cluster.suspend(id);
        }
        let answer = connection.answer().await;
        for id in [2, 3] {
            cluster.resume(id);
        }
        // A second attempt would find no majority, and end with 40001 instead.
        if answer.as_ref().is_err_and(|error| error.code() == "40003") {
            return;
        }
        let is_dropped = insist(cluster.address(1), "SHOW TABLES").await.rows.is_empty();
        match answer {
            Ok(_) => assert!(is_dropped),
            Err(error) => assert_eq!((error.code(), is_dropped), ("40001", false)),
        }
    }
    panic!("no outcome was unknown");
}

/// Returns the standard error of a node.
async fn counter(cluster: &Cluster) -> u64 {
    insist(cluster.address(1), READ).await.value().unwrap().parse().unwrap()
}

const SETUP: &str = "CREATE TABLE IF NOT EXISTS t (id int PRIMARY KEY, n int);
    INSERT INTO t VALUES (1, 0) ON CONFLICT DO NOTHING";
const INCREMENT: &str = "UPDATE t SET n = n + 1 WHERE id = 1";
const READ: &str = "SELECT n FROM t WHERE id = 1";
