//! Named values. The stories about directories, members and clocks run in real time.

mod changes;
mod clocks;
mod kinds;
mod members;

use futures::future::{join_all, try_join_all};
use quorate::crdt::{Element, Replicated};
use quorate::host::Config;
use quorate::{Host, NodeId};
use quorate_crdt::{LwwRegister, OrSet, PnCounter, Timestamp};
use quorate_harness::Site;
use quorate_harness::wait_async::{ends, until};

/// Lets the nodes 1 to 3 found a cluster, and stops them.
async fn found(site: &Site) {
    let nodes = join_all([1, 2, 3].map(|id| start(site, id, &[1, 2, 3]))).await;
    for node in &nodes {
        node.ready().await.unwrap();
    }
    join_all(nodes.iter().map(Replicated::stop)).await;
}

async fn start(site: &Site, id: u64, among: &[u64]) -> Replicated {
    Replicated::start(node_config(site, id, among)).await.unwrap()
}

async fn open(host: &Host) -> Replicated {
    Replicated::on(host, "values").await.unwrap()
}

async fn add<E: Element>(node: &Replicated, name: &str, element: E) {
    node.value::<OrSet<E>>(name).write(|set| set.add(element)).await.unwrap();
}

async fn elements<E: Element>(node: &Replicated, name: &str) -> Vec<E> {
    node.value::<OrSet<E>>(name).read(|set| set.iter().cloned().collect()).await.unwrap()
}

#[tokio::test]
async fn writes_without_peers_meet_and_refill_an_emptied_disk() {
    let site = Site::new();
    for id in 1..=3 {
        add(&start(&site, id, &[1, 2, 3]).await, "cart", id).await;
    }
    for _ in 0..2 {
        let nodes = join_all([1, 2, 3].map(|id| start(&site, id, &[1, 2, 3]))).await;
        for node in &nodes {
            until(async || elements::<u64>(node, "cart").await == [1, 2, 3]).await;
        }
        join_all(nodes.iter().map(Replicated::stop)).await;
        site.empty(2);
    }
}

#[tokio::test]
async fn a_node_is_ready_once_it_has_the_writes_of_every_member() {
    let site = Site::new();
    found(&site).await;
    site.empty(3);
    for id in [1, 2] {
        let node = start(&site, id, &[1, 2, 3]).await;
        add(&node, "cart", id).await;
        node.stop().await;
    }
    let _first = start(&site, 1, &[1, 2, 3]).await;
    let empty = start(&site, 3, &[1, 2, 3]).await;

    let ready = async {
        empty.ready().await.unwrap();
        elements::<u64>(&empty, "cart").await
    };
    let start_last_member = async {
        until(async || elements::<u64>(&empty, "cart").await == [1]).await;
        start(&site, 2, &[1, 2, 3]).await
    };
    assert_eq!(ends(futures::future::join(ready, start_last_member)).await.0, [1, 2]);
}

#[tokio::test]
#[ignore = "campaign"]
async fn ten_thousand_values_reach_a_peer_and_its_readers() {
    let site = Site::new();
    let first = start(&site, 1, &[1, 2]).await;
    let second = start(&site, 2, &[1, 2]).await;
    let counter = |node: &Replicated, n: i64| node.value::<PnCounter>(format!("count:{n}"));
    let readers: Vec<_> = (0..10_000).map(|n| counter(&second, n).changes()).collect();
    let write = async |n| counter(&first, n).write(move |count| count.add(n)).await;
    ends(try_join_all((0..10_000).map(write))).await.unwrap();
    for (n, mut reader) in (0..).zip(readers) {
        assert_eq!(ends(reader.next()).await, Ok(n));
    }
    drop((first, second));

    let second = start(&site, 2, &[1, 2]).await;
    assert_eq!(second.names("").await.unwrap().len(), 10_000);
    assert_eq!(second.names("count:999").await.unwrap().len(), 11);
    assert_eq!(counter(&second, 999).read(PnCounter::value).await, Ok(999));
}

#[tokio::test]
async fn the_last_writer_wins_without_a_clock_of_the_user() {
    let site = Site::new();
    let color = |node: &Replicated| node.value::<LwwRegister<u8>>("color");
    // More writes would win by Lamport time.
    for (id, values) in [(1, 1..4), (2, 9..10)] {
        let node = start(&site, id, &[1, 2]).await;
        color(&node).write(|it| values.for_each(|value| it.set(value))).await.unwrap();
        add(&node, "writers", id).await;
        tokio::time::sleep(std::time::Duration::from_millis(2)).await;
    }
    let nodes = join_all([1, 2].map(|id| start(&site, id, &[1, 2]))).await;
    until(async || elements::<u64>(&nodes[0], "writers").await == [1, 2]).await;
    let read = async |node| color(node).read(|it| it.value().copied()).await.unwrap();
    assert_eq!(read(&nodes[0]).await, Some(9));

    // A clock that was far ahead blocks no later write.
    color(&nodes[0]).write(|it| it.write(5, Timestamp::MAX)).await.unwrap().unwrap();
    until(async || read(&nodes[1]).await == Some(5)).await;
    color(&nodes[1]).write(|it| it.set(6)).await.unwrap();
    until(async || read(&nodes[0]).await == Some(6)).await;
}

/// Another name would lock users out of their directories.
#[tokio::test]
async fn the_directory_keeps_the_name_of_its_protocol() {
    let site = Site::new();
    start(&site, 1, &[1, 2]).await.stop().await;
    let owner = std::fs::read_to_string(node_config(&site, 1, &[1]).data.join("main/NODE"));
    assert_eq!(owner.unwrap(), "n1 crdt default\n");
}

/// Returns the settings of the node `id`, whose peers are `among`.
pub(crate) fn node_config(site: &Site, id: u64, among: &[u64]) -> Config {
    let peers = among.iter().map(|peer| (NodeId(*peer), site.address(*peer)));
    Config::new(NodeId(id), site.directory(id), peers)
}
