//! Members that are killed or suspended.

use std::process::Command;

use mini_etcd::client::Client;
use mini_etcd::proto::*;
use tokio::task::JoinSet;
use tonic::Code;

use crate::kit::{PROGRAM, Watcher, assert_error, bounded, http, range, start, until, watch_from};

#[test]
fn the_demo_loses_nothing_and_leaves_nothing() {
    let temporary = tempfile::tempdir().unwrap();
    let output =
        Command::new(PROGRAM).arg("--demo").env("TMPDIR", temporary.path()).output().unwrap();
    assert!(
        output.status.success() && output.stdout.ends_with(b"lost 0, locks shared 0\n"),
        "{output:?}"
    );
    assert_eq!(temporary.path().read_dir().unwrap().count(), 0);
}

#[tokio::test]
async fn a_write_that_has_timed_out_is_not_written_again() {
    let (cluster, _) = start::<2>(&[]).await;
    let leader = Client::new(cluster.address(1)).status().await.unwrap().leader;
    let client = Client::new(cluster.address(leader));
    client.put("connected", "").await.unwrap();
    cluster.suspend(3 - leader);
    assert_error(client.put("k", "v").await, Code::Unavailable, "request timed out");
    cluster.resume(3 - leader);
    until(async || client.put("later", "").await.is_ok()).await;
    // Every leader of two members has the entry.
    assert_eq!(client.get("k").await.unwrap().unwrap().version, 1);
}

#[tokio::test]
async fn without_a_majority_only_serializable_reads_work() {
    let (mut cluster, [client, ..]) = start::<3>(&[]).await;
    client.put("k", "v").await.unwrap();
    let mut strict = Watcher::open(&client.requiring_leader()).await;
    strict.create(watch_from(0)).await;
    let mut patient = Watcher::open(&client).await;
    patient.create(watch_from(0)).await;
    cluster.kill(2);
    cluster.kill(3);

    assert_error(bounded(strict.answers.message()).await, Code::Unavailable, "no leader");
    let serializable = RangeRequest { serializable: true, ..range("k", "") };
    assert_eq!(client.range(serializable.clone()).await.unwrap().count, 1);
    assert_error(
        client.requiring_leader().range(serializable).await,
        Code::Unavailable,
        "no leader",
    );
    let renewal = http(cluster.address(1), "POST /v3/lease/keepalive", r#"{"ID":1}"#);
    let (read, write, renewal) = tokio::join!(client.get("k"), client.put("k", "w"), renewal);
    assert_error(read, Code::Unavailable, "no leader");
    assert_error(write, Code::Unavailable, "no leader");
    assert_eq!(renewal.0, 503);
    assert_eq!(http(cluster.address(1), "GET /health", "").await.0, 503);

    cluster.start(2, &[]).unwrap();
    until(async || client.put("k", "x").await.is_ok()).await;
    assert_eq!(patient.next().await.events[0].kv.as_ref().unwrap().value, "x");
}

#[tokio::test]
async fn clients_cannot_take_the_requests_that_leases_need() {
    let (cluster, [client, _]) = start(&["--max-client-requests", "20"]).await;
    let id = client.grant(600).await.unwrap();
    cluster.suspend(2);
    let mut writes = JoinSet::new();
    for _ in 0..100 {
        let client = client.clone();
        writes.spawn(async move { client.put("k", "").await });
    }
    assert_error(
        writes.join_next().await.unwrap().unwrap(),
        Code::ResourceExhausted,
        "too many requests",
    );
    // The node takes the renewal, which then fails only for the lack of a majority.
    let renewal = client.call::<Empty>("LeaseKeepAlive", Lease { id }).await;
    assert_eq!(renewal.unwrap_err().code(), Code::Unavailable);
}

#[tokio::test]
async fn a_starting_member_never_tells_a_watch_to_give_up() {
    let (mut cluster, _) = start::<2>(&[]).await;
    cluster.kill(2);
    cluster.start(1, &[]).unwrap();
    let client = Client::new(cluster.address(1)).requiring_leader();
    let open = async || client.stream::<Empty, Empty>("Watch", futures::stream::empty()).await;
    assert_error(open().await, Code::Unavailable, "request timed out");
    cluster.start(2, &[]).unwrap();
    until(async || open().await.is_ok()).await;
}
