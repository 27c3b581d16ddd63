//! Read replicas, and the transfer of leadership.

use quorate::quorate_consensus::raft::ChangeError;
use quorate::{ClientError, NodeId, WriteError};

use crate::lockstep::Cluster;
use crate::site::{
    Site, Words, ends, start, stop_all, transfer, until, until_problem, until_voter, with_majority,
    words, write,
};

#[tokio::test(flavor = "multi_thread")]
async fn a_read_replica_serves_requests_and_never_votes() {
    let site = Site::new();
    let nodes = site.serve_three().await;
    let admin = site.client::<()>(&[1, 2, 3]);
    write(&nodes[0], "tea").await;
    let (added, status) = tokio::join!(ends(admin.add_reader(NodeId(4), site.address(4))), async {
        let status = until(&nodes[0], |status| status.membership.contains(NodeId(4))).await;
        assert!(status.membership.promote.is_empty(), "the replica is about to vote");
        status
    });
    added.expect("there is a leader");
    assert!(status.membership.learners.contains(&NodeId(4)));
    let replica = start::<Words>(site.config_among(4, &[1, 2, 3, 4])).await;
    write(&replica, "milk").await;
    assert_eq!(words(&replica).await, "tea milk");

    // A later leader keeps the role.
    admin.transfer(None).await.expect("all voters run");
    write(&replica, "sugar").await;
    let membership = until_voter(&nodes[0]).await.membership;
    assert!(membership.learners.contains(&NodeId(4)) && membership.promote.is_empty());
    let refused = admin.transfer(Some(NodeId(4))).await;
    assert!(matches!(refused, Err(ClientError::Refused { .. })), "{refused:?}");

    ends(admin.add(NodeId(4), site.address(4))).await.expect("there is a leader");
    until_voter(&replica).await;
    stop_all(&nodes).await;
    replica.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_becomes_a_read_replica_only_if_a_majority_remains() {
    let site = Site::new();
    let nodes = site.start_three::<Words>().await;
    transfer(&nodes[0], 2).await;
    nodes[2].stop().await;
    let refused = nodes[0].add_reader(NodeId(2), site.address(2)).await;
    assert_eq!(refused, Err(WriteError::NoMajority { absent: vec![NodeId(3)] }));

    with_majority(|| nodes[0].remove(NodeId(3))).await;
    ends(nodes[0].add_reader(NodeId(2), site.address(2))).await.expect("a leader can be demoted");
    write(&nodes[1], "tea").await;
    let status = until(&nodes[0], |status| status.raft.leader == Some(NodeId(1))).await;
    assert_eq!(status.membership.voters, [NodeId(1)].into());
    let last = nodes[0].add_reader(NodeId(1), site.address(1)).await;
    assert_eq!(last, Err(ChangeError::LastVoter.into()));
    stop_all(&nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn any_node_moves_the_leadership_to_a_running_voter() {
    let site = Site::new();
    let nodes = site.start_three::<Words>().await;
    for to in [1, 2, 3, 1] {
        transfer(&nodes[1], to).await;
        assert_eq!(until_voter(&nodes[1]).await.raft.leader, Some(NodeId(to)));
    }
    nodes[2].stop().await;
    until_problem(&nodes[1], 3, |_| true).await;
    let refused = nodes[1].transfer(Some(NodeId(3))).await;
    assert_eq!(refused, Err(WriteError::NotTransferred { reason: "the target does not answer" }));
    stop_all(&nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_passes_over_a_node_without_a_leader() {
    let site = Site::new();
    let nodes = [
        site.serve(site.config_among(1, &[1])).await,
        site.serve(site.config_among(2, &[2, 3])).await,
    ];
    write(&nodes[0], "tea").await;
    transfer_from_random_addresses(&site).await;
    stop_all(&nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_passes_over_a_silent_machine() {
    let site = Site::new();
    let node = site.serve(site.config_among(1, &[1])).await;
    write(&node, "tea").await;
    // The system accepts connections, as it does for a suspended process.
    let _silent = std::net::TcpListener::bind(site.client_address(2)).expect("the port is free");
    transfer_from_random_addresses(&site).await;
    node.stop().await;
}

/// Makes node 1 the leader, by clients that begin at node 1 or at node 2.
async fn transfer_from_random_addresses(site: &Site) {
    let transfers = (0..16).map(async |_| {
        let mut config = site.client_config(&[1, 2]);
        config.timeout = std::time::Duration::from_secs(10);
        let admin = quorate::Client::<()>::new(config).expect("the addresses are valid");
        admin.transfer(Some(NodeId(1))).await
    });
    futures::future::try_join_all(transfers).await.expect("the first node leads");
}

#[test]
fn a_transfer_is_unknown_if_its_caller_loses_the_leader_that_it_has_asked() {
    let mut cluster: Cluster = Cluster::of(&[1, 2, 3]);
    cluster.run();
    let caller = NodeId(cluster.leader(1).expect("all nodes run").0 % 3 + 1);
    cluster.nodes.retain(|node, _| *node == caller);
    // The second transfer finds no leader to ask.
    for error in [WriteError::Unknown, WriteError::NoLeader] {
        let (relay, application) = cluster.nodes.get_mut(&caller).expect("it runs");
        let mut moved = application.transfer(relay, cluster.now, None);
        cluster.run();
        cluster.run();
        assert_eq!(moved.try_recv(), Ok(Some(Err(error))));
    }
}
