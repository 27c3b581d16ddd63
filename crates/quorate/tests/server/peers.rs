//! Right and wrong peers.

use std::fs;

use quorate::host::StartError;
use quorate::{NodeId, Running};
use quorate_harness::Site;
use quorate_harness::wait_async::until;

use crate::server::notes::{Node, all, build, send, start};
use crate::server::site::{accept_loss, node_config};

pub(crate) async fn until_reason(node: &Node, peer: u64, text: &str) {
    let reason = || node.status().unreachable.remove(&NodeId(peer)).unwrap_or_default();
    until(async || reason().contains(text)).await;
}

#[tokio::test]
async fn the_status_says_why_a_peer_gets_no_message() {
    let site = Site::new();
    let first = start(node_config(&site, 1, &[1, 2])).await.unwrap();
    let second = start(node_config(&site, 2, &[1, 2])).await.unwrap();
    until(async || first.status().to_string() == "n1 reaches 1 of 1 peers").await;
    second.stop().await;
    until_reason(&first, 2, "cannot connect to").await;

    let mut foreign = node_config(&site, 2, &[2]);
    foreign.data.set_extension("foreign");
    let stranger = start(foreign).await.unwrap();
    send(&first, 2, "lost");
    until_reason(&first, 2, "belongs to another cluster").await;
    assert!(all(&stranger).await.is_empty());
    stranger.stop().await;

    let second = start(node_config(&site, 2, &[1, 2])).await.unwrap();
    until(async || {
        send(&second, 1, "tea");
        !all(&first).await.is_empty() && first.status().to_string() == "n1 reaches 1 of 1 peers"
    })
    .await;
}

async fn start_pinned(site: &Site, id: u64, accepts: bool) -> Result<Node, StartError> {
    let config = node_config(site, id, &[1, 2]);
    if accepts {
        accept_loss(&config);
    }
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
    tokio::join!(first.stop(), second.stop());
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

    fs::write(data.join("main/PEERS"), "2 x").unwrap();
    let error = start_pinned(&site, 2, false).await.unwrap_err();
    assert!(format!("{error:?}").contains("PEERS is corrupt"), "{error:?}");
}
