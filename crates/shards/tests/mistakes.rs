//! The mistakes of operators, and failures that must stay local.

use std::fs;
use std::time::Duration;

use quorate::{ClientError, NodeId, StopError};
use quorate_shards::{Client, Layout};

use crate::cluster::{Cluster, Length, Text, pause, run};

#[test]
fn an_empty_founder_at_a_new_address_founds_no_second_cluster() {
    run(async {
        let mut cluster = Cluster::new(1, Layout::hashed(2)).await;
        cluster.add(2).await;
        cluster.stop(1).await;
        let mut config = cluster.config(1);
        fs::remove_dir_all(&config.data).unwrap();
        config.peers = cluster.config(2).peers;
        config.listen = Some("127.0.0.1:0".to_owned());
        config.election_timeout = Duration::from_secs(3)..Duration::from_secs(4);
        config.request_timeout = Duration::from_secs(5);
        cluster.start_with(config).await.unwrap();
        assert_eq!(cluster.nodes[&1].read("key", Length).await, Err(ClientError::NoLeader));
        let status = cluster.nodes[&1].status().await.unwrap();
        assert_eq!(status.identity, None);
        assert!(status.to_string().contains("correct its address there"), "{status}");
    });
}

#[test]
fn a_client_passes_over_a_node_that_has_not_joined() {
    run(async {
        let mut cluster = Cluster::new(1, Layout::hashed(1)).await;
        let mut config = cluster.config(2);
        config.request_timeout = Duration::from_secs(3600);
        cluster.start_with(config).await.unwrap();
        // Each client begins at a random address.
        let client = || Client::<Text>::new(cluster.client_config()).unwrap();
        for _ in 0..8 {
            assert_eq!(client().read("key", Length).await, Ok(0));
            let refused = client().admin().remove(NodeId(9)).await;
            assert_eq!(refused, Err(ClientError::NoMember { node: NodeId(9) }));
        }
    });
}

#[test]
fn the_status_names_each_node_that_an_upgrade_has_not_reached() {
    run(async {
        let mut cluster = Cluster::new(3, Layout::hashed(1)).await;
        for (node, old) in [(1, &[2, 3][..]), (2, &[3]), (3, &[])] {
            cluster.stop(node).await;
            let mut config = cluster.config(node);
            config.program = Some(2);
            cluster.start_with(config).await.unwrap();
            let old = Vec::from_iter(old.iter().copied().map(NodeId));
            while cluster.nodes[&1].status().await.unwrap().other_programs != old {
                pause().await;
            }
        }
    });
}

#[test]
fn the_members_name_the_other_layout_of_a_new_node() {
    run(async {
        let mut cluster = Cluster::new(1, Layout::hashed(1)).await;
        cluster.layout = Layout::ordered();
        cluster.start(2).await.unwrap();
        let member = &cluster.nodes[&1];
        let warned = async {
            let is_about_layout = |it: &String| it.starts_with("n2 has") && it.contains("layout");
            while !member.status().await.unwrap().warnings.iter().any(is_about_layout) {
                pause().await;
            }
        };
        tokio::select! {
            added = member.add(NodeId(2), cluster.config(2).peers[&NodeId(2)].clone()) => {
                panic!("{added:?}");
            }
            () = warned => {}
        }
    });
}

#[test]
fn the_address_of_a_running_member_is_refused() {
    run(async {
        let cluster = Cluster::new(1, Layout::hashed(1)).await;
        let added = cluster.nodes[&1].add(NodeId(2), &cluster.config(1).peers[&NodeId(1)]).await;
        assert!(added.unwrap_err().to_string().starts_with("n1 runs at"));
    });
}

#[test]
fn a_dead_node_is_no_room_for_a_removal() {
    run(async {
        let mut cluster = Cluster::new(4, Layout::hashed(1)).await;
        let dead = loop {
            let voters = cluster.nodes[&1].status().await.unwrap().membership.voters;
            if voters.len() == 3 {
                break *voters.last().unwrap();
            }
            pause().await;
        };
        cluster.stop(dead.0.try_into().unwrap()).await;
        let node = &cluster.nodes[&1];
        while node.status().await.unwrap().peer_problems.iter().all(|it| it.node != dead) {
            pause().await;
        }
        assert!(matches!(node.remove(NodeId(2)).await, Err(ClientError::Refused { .. })));
        node.remove(dead).await.unwrap();
        assert!(!node.status().await.unwrap().membership.is_voter(dead));
    });
}

#[test]
fn a_former_folder_stops_once_its_replicas_are_replaced() {
    run(async {
        let mut cluster = Cluster::new(3, Layout::hashed(2)).await;
        while !cluster.nodes[&3].health().await.is_ready {
            pause().await;
        }
        cluster.stop(3).await;
        let mut unmounted = cluster.config(3);
        unmounted.data.set_extension("empty");
        cluster.start_with(unmounted).await.unwrap();
        while !cluster.nodes[&3].health().await.is_ready {
            pause().await;
        }
        cluster.stop(3).await;
        cluster.start(3).await.unwrap();
        assert!(matches!(cluster.nodes[&3].stopped().await, Err(StopError::Superseded)));
    });
}

#[test]
fn requests_for_a_range_without_a_leader_give_way() {
    run(async {
        let mut cluster = Cluster::new(2, Layout::hashed(2).with_replicas(1)).await;
        cluster.nodes.clear();
        let mut config = cluster.config(1);
        config.max_requests = 100;
        config.request_timeout = Duration::from_secs(3600);
        cluster.start_with(config).await.unwrap();
        let node = &cluster.nodes[&1];
        // The hash of the empty key is in the lower range, and that of `a` in the upper one.
        let has_lower = node.ranges().await.unwrap()[0].nodes == [NodeId(1)];
        let (served, down) = if has_lower { ("", "a") } else { ("a", "") };
        let results = node.write_many(vec![(down, "x".to_owned()); 100]).await.unwrap();
        assert_eq!(results, vec![Err(ClientError::NoLeader); 100]);
        assert_eq!(node.write(served, "x".to_owned()).await, Ok(1));
        assert!(
            node.status().await.unwrap().warnings[0].contains("cannot reach a majority of range")
        );
    });
}

#[test]
fn a_running_node_reports_that_its_directory_is_gone() {
    run(async {
        let cluster = Cluster::new(1, Layout::hashed(2)).await;
        fs::remove_file(cluster.config(1).data.join("main/NODE")).unwrap();
        let node = &cluster.nodes[&1];
        while !node.health().await.reason.is_some_and(|it| it.contains("directory was deleted")) {
            pause().await;
        }
        assert!(node.status().await.unwrap().warnings.concat().contains("directory was deleted"));
    });
}
