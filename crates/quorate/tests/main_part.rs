//! A node as the main part of its host.

use std::io::Cursor;

use futures::future::join_all;
use quorate::{Config, Host, HostConfig, Node, NodeId, StartError};
use quorate_harness::wait_async;

use crate::site::{Site, Words, until, until_voter, with_majority, words, write};

/// Returns the settings of a host with the port and the directory of the standalone node `id`.
fn host_config(site: &Site, id: u64, peers: &[u64]) -> HostConfig {
    let Config { node, data, peers, .. } = site.config_among(id, peers);
    let mut config = HostConfig::new(node, data.join("_host"), peers);
    config.bootstrap = true;
    config.main_part = Some("words".to_owned());
    config.parts.entry("words".to_owned()).or_default().data = Some(data);
    config
}

async fn start(site: &Site, config: HostConfig) -> (Host, Node<Words>) {
    let standalone = site.config(1);
    let tune = |config: &mut Config| {
        config.election_timeout = standalone.election_timeout;
        config.heartbeat_interval = standalone.heartbeat_interval;
        config.request_timeout = standalone.request_timeout;
    };
    let host = Host::start(config).await.unwrap();
    let node = Node::on_with(&host, "words", tune).await.unwrap();
    (host, node)
}

async fn until_hosts(host: &Host, expected: &[u64]) {
    wait_async::until(async || {
        let status = host.status().await;
        let has_all = status.hosts.keys().map(|node| node.0).eq(expected.iter().copied());
        has_all && status.unreachable.is_empty() && status.identity.is_some()
    })
    .await;
}

async fn until_reason(host: &Host, text: &str) {
    let has_text = |reason: &String| reason.contains(text);
    wait_async::until(async || host.status().await.parts[0].reason.as_ref().is_some_and(has_text))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_main_part_works_with_standalone_peers_even_after_the_loss_of_its_disk() {
    let site = Site::new();
    let [first, second, third] = site.start_three::<Words>().await;
    write(&first, "tea").await;

    first.stop().await;
    let (host, first) = start(&site, host_config(&site, 1, &[1, 2, 3])).await;
    write(&first, "milk").await;

    // No other host could confirm that this part has run before.
    host.stop().await;
    site.empty(1);
    let (host, first) = start(&site, host_config(&site, 1, &[1, 2, 3])).await;
    until_voter(&first).await;

    // Both directions work, since the other two are now the only majority.
    third.stop().await;
    write(&second, "rice").await;
    assert_eq!(words(&first).await, "tea milk rice");

    // The directory still opens without a host.
    host.stop().await;
    let first = site.start::<Words>(1).await;
    assert_eq!(words(&first).await, "tea milk rice");
    join_all([first.stop(), second.stop()]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_main_part_refuses_a_founder_without_a_port() {
    let site = Site::new();
    let mut config = host_config(&site, 1, &[1]);
    config.peers.insert(NodeId(2), "127.0.0.1".to_owned());

    let host = Host::start(config).await.unwrap();
    let refusal = Node::<Words>::on(&host, "words").await.map(drop);
    assert!(matches!(refusal, Err(StartError::Address { node: NodeId(2), .. })), "{refusal:?}");
    host.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_hosts_follow_the_members_of_the_main_part() {
    let site = Site::new();
    let (first_host, first) = start(&site, host_config(&site, 1, &[1])).await;
    write(&first, "tea").await;

    // With `bootstrap`, this sole peer would form a cluster of its own.
    let mut joiners = Vec::new();
    for id in [2, 3] {
        let mut config = host_config(&site, id, &[id]);
        config.bootstrap = false;
        joiners.push(start(&site, config).await.0);
    }
    with_majority(|| first.add(NodeId(2), site.address(2))).await;
    until_hosts(&first_host, &[1, 2]).await;
    first_host.add(NodeId(3), site.address(3)).await.unwrap();
    until_hosts(&joiners[0], &[1, 2, 3]).await;

    with_majority(|| first.remove(NodeId(3))).await;
    until_hosts(&first_host, &[1, 2]).await;
    let identity = first.summary().identity.map(|identity| identity.0);
    assert_eq!(joiners[0].status().await.identity, identity);
    assert!(first_host.metrics().await.contains("\nquorate_part_members{part=\"words\"} 2\n"));
    join_all(joiners.iter().chain([&first_host]).map(Host::stop)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hosts_that_wait_for_a_restored_part_neither_bootstrap_nor_hold_it() {
    let site = Site::new();
    let (host, node) = start(&site, host_config(&site, 1, &[1])).await;
    write(&node, "tea").await;
    let mut backup = Vec::new();
    host.backup(&mut backup).await.unwrap();
    host.stop().await;
    site.empty(1);

    let config = |id| host_config(&site, id, &[1, 2]);
    for id in [1, 2] {
        Host::builder(config(id)).restore(Cursor::new(&backup), &[]).unwrap();
    }

    // The host with the backup has lost its disk, so an empty cluster would hide the loss.
    std::fs::rename(site.path(1), site.path("unmounted")).unwrap();
    let (empty_host, empty) = start(&site, config(1)).await;
    let (second_host, second) = start(&site, config(2)).await;
    let has_met = |status: &quorate::Status| status.to_string().contains("has the founders []");
    until(&empty, |status| status.identity.is_some() || has_met(status)).await;
    assert_eq!(second.summary().identity, None);
    until_reason(&empty_host, "a backup was restored at n2, but not here").await;
    until_reason(&second_host, "it waits for the restored data from n1").await;
    assert_eq!(empty.summary().identity, None);

    empty_host.stop().await;
    site.empty(1);
    std::fs::rename(site.path("unmounted"), site.path(1)).unwrap();
    let (first_host, _first) = start(&site, config(1)).await;
    until_voter(&second).await;
    assert_eq!(words(&second).await, "tea");
    join_all([first_host.stop(), second_host.stop()]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_part_does_not_add_a_removed_member_again() {
    let site = Site::new();
    let (host, node) = start(&site, host_config(&site, 1, &[1])).await;
    write(&node, "tea").await;
    let mut backup = Vec::new();
    host.backup(&mut backup).await.unwrap();
    host.stop().await;
    site.empty(1);

    // The second host never starts, and must not delay the third.
    let config = |id| host_config(&site, id, &[1, 2, 3]);
    for id in [1, 3] {
        Host::builder(config(id)).restore(Cursor::new(&backup), &[]).unwrap();
    }
    assert_eq!(std::fs::read(site.path(1).join("REGROW")).unwrap(), b"1,2,3");

    let (first_host, _first) = start(&site, config(1)).await;
    let (third_host, third) = start(&site, config(3)).await;
    until_voter(&third).await;
    wait_async::until(async || !site.path(1).join("REGROW").exists()).await;
    let status = first_host.status().await.to_string();
    assert!(status.contains("needs this node until the others have copies"), "{status}");

    with_majority(|| third.remove(NodeId(2))).await;
    until_hosts(&first_host, &[1, 3]).await;
    join_all([first_host.stop(), third_host.stop()]).await;
}
