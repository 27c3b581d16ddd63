//! The interface of `Shards` and `Client`, with sockets, logs and redb.

use std::fs;
use std::time::Duration;

use quorate::{ClientError, Node, NodeId, StartError, StopError};
use quorate_shards::{Client, KeyRange, Layout};

use crate::cluster::{Cluster, Length, Text, pause, run};

#[test]
fn writes_are_applied_once_while_nodes_come_and_go() {
    run(async {
        let mut cluster = Cluster::new(3, Layout::hashed(8)).await;
        let client = Client::<Text>::new(cluster.client_config()).unwrap();
        let writer = tokio::spawn(async move {
            for round in 1.. {
                for key in 0..16 {
                    assert_eq!(client.write([key], "x".to_owned()).await, Ok(round));
                }
                if client.read("end", Length).await.unwrap() > 0 {
                    return round;
                }
            }
            unreachable!()
        });
        let refusal = cluster.nodes[&1].remove(NodeId(3)).await.unwrap_err();
        assert_eq!(refusal.to_string(), "a range needs 3 nodes: add or start one first");
        cluster.add(4).await;
        cluster.nodes[&1].settle().await.unwrap();
        let ranges = cluster.nodes[&1].ranges().await.unwrap();
        assert_eq!(ranges.iter().filter(|range| range.nodes.contains(&NodeId(4))).count(), 6);

        cluster.nodes[&1].remove(NodeId(1)).await.unwrap();
        assert!(matches!(cluster.nodes[&1].stopped().await, Err(StopError::Removed)));
        cluster.stop(2).await;
        fs::remove_dir_all(cluster.config(2).data).unwrap();
        cluster.start(2).await.unwrap();
        while !cluster.nodes[&2].health().await.is_ready {
            pause().await;
        }
        cluster.stop(3).await;
        cluster.nodes[&4].write("end", "x".to_owned()).await.unwrap();
        let rounds = writer.await.unwrap();
        for key in 0..16 {
            assert_eq!(
                cluster.nodes[&2].read_stale([key], Duration::ZERO, Length).await,
                Ok(rounds)
            );
        }
    });
}

#[test]
fn a_scan_finds_each_key_once_after_splits_and_a_restart() {
    run(async {
        let mut cluster = Cluster::new(3, Layout::ordered()).await;
        let writes = Vec::from_iter((0..100_u8).map(|key| ([key], "x".repeat(1000))));
        assert_eq!(cluster.nodes[&2].write_many(writes).await.unwrap(), vec![Ok(1000); 100]);
        // A key with the default state does not exist.
        cluster.nodes[&2].write([50], String::new()).await.unwrap();
        let client = Client::<Text>::new(cluster.client_config()).unwrap();
        while client.ranges().await.unwrap().len() < 5 {
            pause().await;
        }
        cluster.nodes.clear();
        for node in 1..=3 {
            cluster.start(node).await.unwrap();
        }
        let mut found = Vec::new();
        let mut next = Some(vec![10].into());
        while let Some(start) = next {
            let page = client
                .scan(KeyRange { start, end: Some(vec![90].into()) }, 7, Length)
                .await
                .unwrap();
            assert!(page.items.len() <= 7);
            found.extend(page.items.iter().map(|(key, length)| (key[0], *length)));
            next = page.next;
        }
        assert_eq!(found, Vec::from_iter((10..90).filter(|key| *key != 50).map(|key| (key, 1000))));
    });
}

#[test]
fn a_small_range_splits_under_load() {
    run(async {
        let cluster = Cluster::new(1, Layout::ordered()).await;
        while cluster.nodes[&1].ranges().await.unwrap().len() == 1 {
            for key in 0..16 {
                cluster.nodes[&1].read([key], Length).await.unwrap();
            }
            pause().await;
        }
    });
}

#[test]
fn ranges_serve_while_the_directory_has_no_quorum() {
    run(async {
        let mut cluster = Cluster::new(2, Layout::ordered().with_replicas(1)).await;
        let holder =
            usize::try_from(cluster.nodes[&1].ranges().await.unwrap()[0].nodes[0].0).unwrap();
        cluster.nodes[&1].write("key", "x".to_owned()).await.unwrap();
        cluster.nodes.clear();
        cluster.start(holder).await.unwrap();
        let client = Client::<Text>::new(cluster.client_config()).unwrap();
        assert_eq!(client.write("key", "x".to_owned()).await, Ok(2));
        let status = client.admin().status().await.unwrap();
        assert_eq!((status.raft.leader, status.shards.unwrap().leaders), (None, 1));
        assert!(client.admin().health().await.unwrap().is_ready);
    });
}

#[test]
fn requests_above_their_limits_change_nothing() {
    run(async {
        let cluster = Cluster::new(1, Layout::ordered()).await;
        let node = &cluster.nodes[&1];
        let client = Client::<Text>::new(cluster.client_config()).unwrap();
        let too_large = |result| matches!(result, Err(ClientError::TooLarge { .. }));
        assert_eq!(client.write([0; 4096], "x".to_owned()).await, Ok(1));
        assert!(too_large(node.write([0; 4097], "x".to_owned()).await));
        assert!(too_large(node.write("key", "x".repeat(1 << 20)).await));
        assert!(too_large(client.write("key", "x".repeat(1 << 20)).await));
        for _ in 0..4 {
            node.write("key", "x".repeat(1_000_000)).await.unwrap();
        }
        assert!(too_large(client.write("key", "x".repeat(1_000_000)).await));
        assert_eq!(node.read("key", Length).await, Ok(4_000_000));
        for max_keys in [0, 10_001] {
            let refused = node.scan(KeyRange::default(), max_keys, Length).await;
            assert!(matches!(refused, Err(ClientError::Refused { .. })));
        }
        let other = quorate::Client::<Text>::new(cluster.client_config()).unwrap();
        assert!(other.write("x".to_owned()).await.unwrap_err().to_string().contains("sharded"));
    });
}

#[test]
fn a_directory_that_does_not_fit_is_refused() {
    run(async {
        let mut cluster = Cluster::new(1, Layout::hashed(4)).await;
        cluster.nodes[&1].write("key", "x".to_owned()).await.unwrap();
        cluster.stop(1).await;
        for layout in [Layout::hashed(5), Layout::ordered(), Layout::hashed(4).with_replicas(5)] {
            cluster.layout = layout;
            let error = cluster.start(1).await.unwrap_err().to_string();
            assert!(error.contains("has 4 hashed ranges with 3 replicas"), "{error}");
        }
        cluster.layout = Layout::hashed(4);
        let error = Node::<Text>::start(cluster.config(1)).await.unwrap_err().to_string();
        assert!(error.contains("has the data of a `shards`"), "{error}");

        let store = cluster.config(1).data.join("main/state.db");
        fs::rename(&store, store.with_extension("away")).unwrap();
        assert!(matches!(cluster.start(1).await, Err(StartError::OtherState { .. })));
        fs::rename(store.with_extension("away"), &store).unwrap();
        cluster.start(1).await.unwrap();
        assert_eq!(cluster.nodes[&1].read("key", Length).await, Ok(1));
    });
}
