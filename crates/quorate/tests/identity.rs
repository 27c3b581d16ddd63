//! The cluster that a directory or a connection belongs to, with real sockets and disks.

use std::fs;
use std::time::Duration;

use quorate::{
    Node, NodeId, ReadError, Reason, StartError, StopError, WriteError, host, recover_alone,
};

use crate::site::{
    Site, Words, ends, start, stop_all, until, until_problem, until_voter, with_majority, words,
    write,
};

#[tokio::test]
async fn a_sole_founder_that_lost_its_disk_is_filled_by_the_others() {
    let site = Site::new();
    let first = start::<Words>(site.config_among(1, &[1])).await;
    let mut others = Vec::new();
    for id in [2, 3] {
        others.push(start::<Words>(site.config_among(id, &[1, id])).await);
        ends(first.add(NodeId(id), site.address(id))).await.expect("the node runs");
    }
    write(&first, "one").await;
    first.stop().await;
    site.empty(1);

    let first = start::<Words>(site.config_among(1, &[1, 2])).await;
    write(&first, "two").await;
    assert_eq!(words(&first).await, "one two");
    assert_eq!(words(&others[1]).await, "one two");
}

#[tokio::test]
async fn a_directory_of_an_earlier_cluster_is_refused_with_the_reason() {
    let site = Site::new();
    let nodes = site.start_three::<Words>().await;
    for word in ["old", "older", "oldest"] {
        write(&nodes[0], word).await;
    }
    stop_all(&nodes).await;
    fs::rename(site.path(1), site.path("copy")).expect("the directory is there");
    site.empty(2);
    site.empty(3);
    let [first, second, third] = site.start_three::<Words>().await;
    write(&first, "new").await;
    first.stop().await;

    let mut config = site.config(1);
    config.data = site.path("copy");
    config.request_timeout = Duration::from_secs(1);
    let old = start::<Words>(config).await;
    let status = until_problem(&old, 2, |it| matches!(it, Reason::OtherCluster { .. })).await;
    assert!(status.peer_problems[0].to_string().contains("belongs to another cluster"));
    until_problem(&third, 1, |it| matches!(it, Reason::OtherCluster { .. })).await;
    assert_eq!(old.write("stray".to_owned()).await, Err(WriteError::NoLeader));
    assert_eq!(old.read(|_| ()).await, Err(ReadError::NoLeader));
    write(&second, "newer").await;
    assert_eq!(words(&third).await, "new newer");
}

#[tokio::test]
async fn another_cluster_that_lists_our_address_is_not_noticed() {
    let site = Site::new();
    // The other cluster had its third node at the address that is now that of ours.
    let theirs = |id: u64| {
        let mut config = site.config(id);
        config.data = site.path(format!("their-{id}"));
        config.peers.extend([(NodeId(1), site.address(4)), (NodeId(2), site.address(5))]);
        config.cluster = "theirs".to_owned();
        config
    };
    let mut others: Vec<Node<Words>> = Vec::new();
    for id in 1..=3 {
        others.push(start(theirs(id)).await);
    }
    for other in &others {
        until_voter(other).await;
    }
    others.pop().expect("there are three").stop().await;

    let nodes = site.start_three::<Words>().await;
    until_voter(&nodes[2]).await;
    until_problem(&others[0], 3, |it| matches!(it, Reason::OtherCluster { .. })).await;
    write(&others[0], "theirs").await;
    write(&nodes[2], "ours").await;
    assert_eq!(words(&nodes[2]).await, "ours");
    assert_eq!(words(&others[1]).await, "theirs");
}

#[tokio::test]
async fn an_empty_stranger_cannot_take_the_id_of_a_member() {
    let site = Site::new();
    let nodes = site.start_three::<Words>().await;
    write(&nodes[0], "ours").await;
    for name in ["default", "other"] {
        let mut config = site.config(1);
        config.data = site.path(format!("stranger-{name}"));
        config.peers.insert(NodeId(1), site.address(4));
        config.cluster = name.to_owned();
        config.request_timeout = Duration::from_secs(1);
        let stranger = start::<Words>(config).await;
        let causes = ["has not called it", "belongs to another cluster"];
        until(&stranger, |status| causes.iter().any(|it| status.to_string().contains(it))).await;
        assert_eq!(stranger.write("theirs".to_owned()).await, Err(WriteError::NoLeader));
        assert_eq!(words(&nodes[0]).await, "ours");
    }
}

#[tokio::test]
async fn the_status_does_not_advise_adding_a_node_that_was_just_added() {
    let site = Site::new();
    let nodes = site.start_three::<Words>().await;
    write(&nodes[0], "ours").await;
    let fourth = start::<Words>(site.config_among(4, &[2, 4])).await;
    until(&fourth, |status| status.to_string().contains("add n4 to that cluster")).await;

    nodes[1].add(NodeId(4), site.address(4)).await.expect("the node is added");
    assert_eq!(until_voter(&fourth).await.warnings, [""; 0]);
    let problems = nodes[1].status().await.expect("the node runs").peer_problems;
    let of_fourth = problems.into_iter().filter(|problem| problem.node == NodeId(4));
    // After a stall the node may count as silent, and then has both problems.
    assert_ne!(Vec::from_iter(of_fourth.map(|problem| problem.reason)), [Reason::EmptyCaller]);
}

#[tokio::test]
async fn a_former_member_stops_after_a_recovery_also_at_later_starts() {
    let site = Site::new();
    let nodes = site.start_three::<Words>().await;
    write(&nodes[0], "one").await;
    let former = until_voter(&nodes[0]).await.identity;
    stop_all(&nodes).await;
    recover_alone(&site.config(1)).expect("the node has stopped");
    let recovered = site.start::<Words>(1).await;
    write(&recovered, "two").await;
    assert_ne!(until_voter(&recovered).await.identity, former);

    let old = site.start::<Words>(2).await;
    assert!(matches!(ends(old.stopped()).await, Err(StopError::Replaced)));
    recovered.stop().await;
    let old = site.start::<Words>(2).await;
    assert!(matches!(ends(old.stopped()).await, Err(StopError::Replaced)));

    site.empty(2);
    let recovered = site.start::<Words>(1).await;
    let emptied = site.start::<Words>(2).await;
    ends(recovered.add(NodeId(2), site.address(2))).await.expect("the node runs");
    assert_eq!(words(&emptied).await, "one two");
    // The entries from before the recovery do not bring the former identity back.
    emptied.stop().await;
    assert_eq!(words(&site.start(2).await).await, "one two");
}

#[tokio::test]
async fn a_node_rejoins_after_all_its_peers_were_replaced() {
    let site = Site::new();
    let [first, second, third] = site.start_three::<Words>().await;
    third.stop().await;
    let fourth = start::<Words>(site.config_among(4, &[1, 4])).await;
    let fifth = start::<Words>(site.config_among(5, &[1, 5])).await;
    for id in [4, 5] {
        ends(first.add(NodeId(id), site.address(id))).await.expect("the node runs");
    }
    for (id, node) in [(1, first), (2, second)] {
        with_majority(|| fourth.remove(NodeId(id))).await;
        node.stop().await;
    }
    // Only their logs have the address of the third node.
    stop_all(&[fourth, fifth]).await;
    let fourth = start::<Words>(site.config_among(4, &[4])).await;
    let _fifth = start::<Words>(site.config_among(5, &[5])).await;
    write(&fourth, "meanwhile").await;
    assert_eq!(words(&site.start(3).await).await, "meanwhile");
}

#[tokio::test]
async fn a_member_rejoins_at_a_new_address_right_after_the_founding() {
    let site = Site::new();
    let [first, _second, third] = site.start_three::<Words>().await;
    write(&first, "one").await;
    third.stop().await;
    let mut moved = site.config(3);
    moved.peers.insert(NodeId(3), site.address(4));
    let third = start::<Words>(moved).await;
    ends(first.add(NodeId(3), site.address(4))).await.expect("there is a leader");
    assert_eq!(words(&third).await, "one");
    assert_eq!(until_voter(&third).await.bad_frames, 0);
}

#[tokio::test]
async fn founders_may_spell_addresses_differently() {
    let site = Site::new();
    let mut config = site.config(1);
    config.listen = Some(site.address(1));
    for address in config.peers.values_mut() {
        *address = address.replace("127.0.0.1", "localhost");
    }
    let nodes: [Node<Words>; 3] = [start(config).await, site.start(2).await, site.start(3).await];
    write(&nodes[0], "one").await;
    assert_eq!(words(&nodes[2]).await, "one");
}

#[tokio::test]
async fn a_founder_names_each_peer_that_it_waits_for_with_the_reason() {
    let site = Site::new();
    let all = [1, 2, 3, 4];
    let mut config = site.config_among(1, &all);
    config.peers.insert(NodeId(4), site.address(5));
    let first = start::<Words>(config).await;
    let mut other_name = site.config_among(3, &all);
    other_name.cluster = "other".to_owned();
    let _others = [start::<Words>(other_name).await, start(site.config_among(5, &[1, 5])).await];

    until_problem(&first, 2, |it| it.to_string().contains(&site.address(2))).await;
    until_problem(&first, 3, |it| it.to_string().contains("the cluster `other`")).await;
    let status = until_problem(&first, 4, |it| it.to_string().contains("n5 answers")).await;
    assert_eq!(status.waits_for, [2, 3, 4].map(NodeId));
    assert_eq!(status.identity, None);
}

#[tokio::test]
async fn a_node_refuses_a_directory_with_another_cluster_name() {
    let site = Site::new();
    let mut config = site.config_among(1, &[1]);
    start::<Words>(config.clone()).await.stop().await;
    config.cluster = "other".to_owned();
    let refused = Node::<Words>::start(config).await.expect_err("the names differ");
    assert!(matches!(refused, StartError::Host(host::StartError::OtherOwner { .. })), "{refused}");
}

#[tokio::test]
async fn a_new_cluster_reports_no_other_cluster() {
    let site = Site::new();
    for node in &site.start_three::<Words>().await {
        let problems = until_voter(node).await.peer_problems;
        let is_foreign =
            |it: &_| matches!(it, Reason::OtherCluster { .. } | Reason::NotAdded { .. });
        assert!(!problems.iter().any(|it| is_foreign(&it.reason)), "{problems:?}");
    }
}
