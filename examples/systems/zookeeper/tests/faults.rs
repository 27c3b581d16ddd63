//! Clusters whose nodes are killed and suspended.

use std::os::unix::fs::MetadataExt as _;
use std::process::Command;

use mini_zookeeper::client::{SYNC, ask, children, create, exists, get, set};
use mini_zookeeper::wire::Request;

use crate::kit::{Calls as _, EPHEMERAL, PROGRAM, SEQUENTIAL, SHORT_TICKS};
use crate::kit::{connect, eventually, leader, open, start};

#[test]
fn the_demo_loses_no_session_and_shares_no_lock() {
    let output = Command::new(PROGRAM).arg("--demo").output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    assert!(text.ends_with("sessions lost 0, locks shared 0\n"), "{text}");
}

#[tokio::test]
async fn pipelined_writes_keep_their_order_while_the_leader_is_killed() {
    let (mut cluster, _) = start(3, &[]).await;
    let leader = leader(&cluster).await;
    let mut client = open(&cluster, leader % 3 + 1).await;
    client.ok(create("/queue", "", 0)).await;
    for number in 0..300 {
        let path = format!("/queue/{number:010}-");
        client.send(&[create(&path, "", SEQUENTIAL).into()]).await.unwrap();
        if number == 100 {
            cluster.kill(leader);
        }
    }
    for number in 0..300 {
        let name = client.receive().await.unwrap().text().unwrap();
        assert_eq!(name, format!("/queue/{number:010}-{number:010}"));
    }
}

#[tokio::test]
async fn without_a_majority_no_write_is_answered_and_no_session_ends() {
    let (mut cluster, mut client) = start(3, SHORT_TICKS).await;
    client.ok(create("/e", "", EPHEMERAL)).await;
    cluster.kill(2);
    cluster.kill(3);
    assert!(client.call(create("/a", "", 0)).await.is_err());
    let is_refusing = |answer: String| answer.contains("not currently serving").then_some(());
    eventually(async || is_refusing(ask(cluster.address(1), "srvr").await.unwrap())).await;
    eventually(async || cluster.log(1).contains("n1: not ready: ").then_some(())).await;

    cluster.start(2, SHORT_TICKS).unwrap();
    connect(&cluster, 2, client.resumption()).await.ok(exists("/e", false)).await;
}

#[tokio::test]
async fn snapshots_carry_the_tree_and_the_sessions_to_a_lagging_node_and_over_a_restart() {
    let (mut cluster, client) = start(3, &[]).await;
    cluster.kill(3);
    let mut client = connect(&cluster, 1, client.resumption()).await;
    client.ok(create("/p", "", EPHEMERAL)).await;
    client.ok(create("/q", "", 0)).await;
    let creations: Vec<Request<'_>> = vec![create("/q/n", "data", SEQUENTIAL).into(); 2000];
    client.send(&creations).await.unwrap();
    for _ in &creations {
        assert_eq!(client.receive().await.unwrap().error, 0);
    }
    let long = "x".repeat(1_000_000);
    // Once the first file of the log is gone, only a snapshot has the nodes.
    let has_first_file = |id| cluster.directory(id).join("00000000000000000001.wal").exists();
    assert!(has_first_file(1));
    let mut writes = 0;
    while has_first_file(1) || has_first_file(2) {
        client.ok(set("/p", &long)).await;
        writes += 1;
        assert!(writes < 1000, "the log is never compacted");
    }
    let expected = client.ok(children("/q", false)).await.body;

    cluster.start(3, &[]).unwrap();
    for id in [3, 1] {
        client = connect(&cluster, id, client.resumption()).await;
        client.ok(SYNC).await;
        assert!(client.ok(children("/q", false)).await.body == expected);
        assert!(client.ok(get("/p", false)).await.text().unwrap() == long);
        (1..=3).for_each(|id| cluster.kill(id));
        (1..=3).for_each(|id| cluster.start(id, &[]).unwrap());
    }
}

#[tokio::test]
async fn only_its_user_can_read_a_new_directory() {
    let (cluster, _) = start(1, &[]).await;
    assert_eq!(cluster.directory(1).metadata().unwrap().mode() & 0o077, 0);
}
