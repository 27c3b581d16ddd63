//! Right and wrong peers.

use std::fs;

use quorate::host::StartError;
use quorate::{NodeId, Running};
use quorate_harness::Site;
use quorate_harness::wait_async::{ends, until};
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpListener;

use crate::server::notes::{Node, all, build, send, start};
use crate::server::site::node_config;

pub(crate) async fn until_reason(node: &Node, peer: u64, text: &str) {
    let reason = || node.status().unreachable.remove(&NodeId(peer)).unwrap_or_default();
    until(async || reason().contains(text)).await;
}

#[tokio::test]
async fn the_status_says_why_a_peer_gets_no_message() {
    let site = Site::new();
    let first = start(node_config(&site, 1, &[1, 2])).await.unwrap();
    until_reason(&first, 2, "cannot connect to").await;

    let mut foreign = node_config(&site, 2, &[1, 2]);
    foreign.cluster = "staging".to_owned();
    for (config, reason) in
        [(foreign, "`notes staging`"), (node_config(&site, 2, &[2]), "among its")]
    {
        let second = start(config).await.unwrap();
        send(&first, 2, "lost");
        until(async || second.status().refused_connections > 0 || !all(&second).await.is_empty())
            .await;
        assert!(all(&second).await.is_empty());
        until_reason(&first, 2, reason).await;
        second.stop().await;
        site.empty(2);
    }

    let second = start(node_config(&site, 2, &[1, 2])).await.unwrap();
    until(async || {
        send(&second, 1, "tea");
        !all(&first).await.is_empty() && first.status().to_string() == "n1 reaches 1 of 1 peers"
    })
    .await;
}

/// With another number in the hello, old and new nodes would refuse each other.
#[tokio::test]
async fn the_hello_keeps_its_number() {
    let site = Site::new();
    let listener = TcpListener::bind(site.address(2)).await.unwrap();
    let node = start(node_config(&site, 1, &[1, 2])).await.unwrap();
    send(&node, 2, "tea");
    let (mut connection, _) = ends(listener.accept()).await.unwrap();
    let mut frame = [0; 64];
    ends(connection.read_exact(&mut frame)).await.unwrap();
    let hello = frame.windows(24).find(|bytes| bytes.starts_with(b"QRT1"));
    assert_eq!(hello.unwrap(), b"QRT1\x02\x02\0\0\x01\0\0\0\0\0\0\0quorhst1");
}

async fn start_pinned(site: &Site, id: u64, accepts: bool) -> Result<Node, StartError> {
    let mut config = node_config(site, id, &[1, 2]);
    config.accept_lost_records = accepts;
    Running::start(config, "notes", |boot| {
        boot.pin_directories()?;
        build(boot)
    })
    .await
}

/// Starts both nodes, and waits until the first one has admitted or rejected the second one.
async fn check_meeting(site: &Site, is_admitted: bool) {
    let first = start_pinned(site, 1, false).await.unwrap();
    let second = start_pinned(site, 2, false).await.unwrap();
    let is_told = || second.status().to_string().contains("rejects this node");
    until(async || is_told() || !first.status().connected.is_empty()).await;
    let status = first.status().to_string();
    assert_eq!(status.contains("another directory than before"), !is_admitted, "{status}");
}

#[tokio::test]
async fn a_pinned_directory_is_replaced_only_with_consent() {
    let site = Site::new();
    let data = node_config(&site, 2, &[]).data;
    let former = data.with_extension("former");
    check_meeting(&site, true).await;
    check_meeting(&site, true).await;
    fs::rename(&data, &former).unwrap();
    check_meeting(&site, false).await;

    // The consent also reaches a peer that is down meanwhile.
    start_pinned(&site, 2, true).await.unwrap().stop().await;
    check_meeting(&site, true).await;
    site.empty(2);
    fs::rename(&former, &data).unwrap();
    check_meeting(&site, false).await;

    fs::write(data.join("PEERS"), "2 x").unwrap();
    let error = start_pinned(&site, 2, false).await.unwrap_err();
    assert!(format!("{error:?}").contains("PEERS is corrupt"), "{error:?}");
}
