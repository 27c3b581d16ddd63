//! Members that join, move, fail and are removed.

use std::net::UdpSocket;
use std::time::Duration;

use quorate::NodeId;
use quorate::crdt::Replicated;
use quorate_crdt::RwSet;
use quorate_harness::Site;
use quorate_harness::wait_async::{ends, until};
use quorate_membership::Cluster;

use super::{add, elements, node_config, start};

async fn ids(node: &Replicated) -> Vec<u64> {
    node.members().await.unwrap().keys().map(|node| node.0).collect()
}

#[tokio::test]
async fn a_removal_waits_for_a_member_that_no_configuration_names() {
    let site = Site::new();
    let hasty = async |id, among| {
        let tune = |it: &mut quorate_crdt::Config| it.sync_interval = Duration::from_millis(1);
        Replicated::start_with(node_config(&site, id, among), tune).await.unwrap()
    };
    let guests = |node: &Replicated| node.value::<RwSet<u8>>("guests");
    let first = hasty(1, &[1]).await;
    first.add_member(NodeId(2), site.address(2)).await.unwrap();
    let second = hasty(2, &[1, 2]).await;
    until(async || second.status().connected.len() == 1).await;
    second.ready().await.unwrap();
    first.stop().await;
    guests(&second).write(|it| it.add(7)).await.unwrap();
    add(&second, "done", ()).await;
    second.stop().await;

    let first = hasty(1, &[1]).await;
    assert_eq!(ids(&first).await, [1, 2]);
    guests(&first).write(|it| it.remove(&7)).await.unwrap();
    // A node without other members would collect the mark after 10 ms.
    tokio::time::sleep(Duration::from_millis(200)).await;
    assert_eq!(first.names("guests").await.unwrap(), ["guests"]);
    let _second = hasty(2, &[1, 2]).await;
    until(async || elements::<()>(&first, "done").await.len() == 1).await;
    assert_eq!(guests(&first).read(RwSet::len).await, Ok(0));
    until(async || first.names("guests").await.unwrap().is_empty()).await;
}

#[tokio::test]
async fn a_removed_member_stays_out_in_spite_of_old_configurations() {
    let site = Site::new();
    super::found(&site).await;
    let first = start(&site, 1, &[1, 2, 3]).await;
    first.remove_member(NodeId(1)).await.expect_err("it is the node itself");
    first.remove_member(NodeId(9)).await.expect_err("it is unknown");
    first.add_member(NodeId(4), "localhost").await.expect_err("the port is missing");
    let second = start(&site, 2, &[1, 2, 3]).await;
    first.remove_member(NodeId(3)).await.unwrap();
    second.stop().await;
    add(&first, "cart", 1_u8).await;
    first.stop().await;

    let first = start(&site, 1, &[1, 2, 3]).await;
    let second = start(&site, 2, &[1, 2, 3]).await;
    assert_eq!(ids(&first).await, [1, 2]);
    until(async || ids(&second).await == [1, 2]).await;
    let third = start(&site, 3, &[1, 3]).await;
    until(async || first.status().refused_connections > 0).await;
    assert_eq!(elements::<u8>(&third, "cart").await, [0_u8; 0]);
    until(async || third.remove("other").await.is_err_and(|it| it.to_string().contains("removed")))
        .await;

    second.add_member(NodeId(3), site.address(3)).await.unwrap();
    until(async || elements::<u8>(&third, "cart").await == [1]).await;
    until(async || third.status().connected.len() == 2).await;
    until(async || third.remove("other").await.is_ok()).await;
}

#[tokio::test]
async fn members_come_from_a_cluster_and_stay_when_they_leave_it() {
    let site = Site::new();
    let join = async |id, seeds: &[_]| {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        let mut config = quorate_membership::Config::new(NodeId(id), socket.local_addr().unwrap());
        config.probe_interval = Duration::from_millis(200);
        let cluster = Cluster::join("test", config, socket, seeds, |_| {}).unwrap();
        // A newcomer needs one member among its peers.
        let mut config = node_config(&site, id, &[1]);
        if id != 1 {
            config.peers.insert(NodeId(id), "127.0.0.1:0".to_owned());
        }
        let node = Replicated::start(config).await.unwrap();
        node.follow(&cluster).await.unwrap();
        (node, cluster)
    };
    let (first, seed) = join(1, &[]).await;
    let (second, cluster) = join(2, &[seed.address()]).await;
    add(&second, "cart", 1_u8).await;
    until(async || elements::<u8>(&first, "cart").await == [1]).await;
    cluster.leave();
    drop((second, cluster));
    until(async || seed.members().len() == 1).await;

    // The newcomer waits for the node that is down, which returns at another port.
    let (third, _cluster) = join(3, &[seed.address()]).await;
    until(async || !seed.keys(NodeId(3)).is_empty()).await;
    assert_eq!(ids(&first).await, [1, 2]);
    let (second, _cluster) = join(2, &[seed.address()]).await;
    until(async || ids(&third).await == [1, 2, 3]).await;
    add(&third, "cart", 3_u8).await;
    until(async || elements::<u8>(&second, "cart").await == [1, 3]).await;
    let address = second.status().address.to_string();
    until(async || first.members().await.unwrap()[&NodeId(2)] == address).await;

    // Its key is still in the cluster, and a newcomer reads that before it has the list.
    second.stop().await;
    first.remove_member(NodeId(2)).await.unwrap();
    let (fourth, cluster) = join(4, &[seed.address()]).await;
    until(async || !cluster.keys(NodeId(2)).is_empty()).await;
    add(&fourth, "cart", 4_u8).await;
    until(async || elements::<u8>(&fourth, "cart").await == [1, 3, 4]).await;
    until(async || ids(&fourth).await == [1, 3, 4]).await;
}

#[tokio::test]
async fn a_deletion_before_the_first_contact_is_kept_and_flushed() {
    let site = Site::new();
    let guests = |node: &Replicated| node.value::<RwSet<u8>>("guests");
    let first = start(&site, 1, &[1, 2]).await;
    guests(&first).write(|it| it.add(7)).await.unwrap();
    let tune = |it: &mut quorate_crdt::Config| it.sync_interval = Duration::from_millis(1);
    let second = Replicated::start_with(node_config(&site, 2, &[2]), tune).await.unwrap();
    guests(&second).write(|it| it.remove(&7)).await.unwrap();
    let flushed = tokio::time::timeout(Duration::from_millis(200), second.flush()).await;
    flushed.expect_err("it has no peer");

    second.add_member(NodeId(1), site.address(1)).await.unwrap();
    ends(second.flush()).await.unwrap();
    assert_eq!(guests(&first).read(RwSet::len).await, Ok(0));
    for count in 1..=3 {
        add(&first, "cart", count).await;
        ends(first.flush()).await.unwrap();
        assert_eq!(elements::<usize>(&second, "cart").await.len(), count);
    }
}
