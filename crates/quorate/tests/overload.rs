//! Callers that write faster than the state applies.

use std::time::Duration;

use futures::future::join_all;
use quorate::simulated::Written;
use quorate::{Host, Node, NodeId, StateMachine, WriteError};
use serde::{Deserialize, Serialize};

use crate::lockstep::Cluster;
use crate::site::{Site, Words, ends, start, sum};

fn begin_writes(
    cluster: &mut Cluster<Words>,
    id: u64,
    word: &str,
    count: usize,
) -> Vec<Written<usize>> {
    let (relay, application) = cluster.nodes.get_mut(&NodeId(id)).expect("it runs");
    let word = word.to_owned();
    (0..count).map(|_| application.write(relay, cluster.now, &word)).collect()
}

/// Returns the number of writes that were applied. All others must have been refused as full.
fn count_applied(writes: Vec<Written<usize>>) -> usize {
    let mut applied = 0;
    for mut write in writes {
        match write.try_recv() {
            Ok(Some(Ok(_))) => applied += 1,
            Ok(Some(Err(WriteError::Full { .. }))) => {}
            other => panic!("{other:?}"),
        }
    }
    applied
}

#[test]
fn a_burst_stays_out_of_the_log_while_the_state_is_busy() {
    for id in 1..=3 {
        let mut cluster = Cluster::<Words>::of(&[1, 2, 3]);
        // Quick commands of the past say nothing about the next ones.
        let quick = begin_writes(&mut cluster, id, "quick", 2000);
        cluster.run();
        assert_eq!(count_applied(quick), 2000);

        cluster.is_state_slow = true;
        let slow = begin_writes(&mut cluster, id, "slow", 2000);
        for _ in 0..300 {
            cluster.run_once();
        }
        cluster.is_state_slow = false;
        cluster.run();
        assert_eq!(count_applied(slow), 16);
        assert_eq!(cluster.state(id).0.len(), 2016, "no refused write was applied");
    }
}

#[test]
fn a_burst_waits_for_an_election() {
    let mut cluster = Cluster::<Words>::of(&[1, 2, 3]);
    let away = [2, 3].map(|id| cluster.nodes.remove_entry(&NodeId(id)).expect("it runs"));
    let writes = begin_writes(&mut cluster, 1, "word", 2000);
    for _ in 0..400 {
        cluster.run_once();
    }
    cluster.nodes.extend(away);
    cluster.run();
    assert_eq!(count_applied(writes), 2000);
}

#[test]
fn open_writes_have_a_limit_in_bytes() {
    let mut cluster = Cluster::<Words>::of(&[1, 2, 3]);
    cluster.nodes.retain(|id, _| *id == NodeId(1));
    let mut writes = begin_writes(&mut cluster, 1, &"x".repeat((1 << 20) - 5), 257);
    cluster.run_once();
    assert_eq!(writes[255].try_recv(), Ok(None));
    assert!(matches!(writes[256].try_recv(), Ok(Some(Err(WriteError::Full { .. })))));
}

#[tokio::test]
async fn a_node_that_refuses_each_further_request_is_ready() {
    let site = Site::new();
    let host = Host::start(site.config_among(1, &[1])).await.expect("the port is free");
    let node = Node::<Words>::on_with(&host, "words", |it| it.max_requests = 0).await;
    let node = node.expect("the directory is empty");
    assert_eq!(node.write(String::new()).await, Err(WriteError::Full { limit: 0 }));
    ends(async {
        while !node.health().await.is_ready {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
    node.stop().await;
}

#[expect(clippy::disallowed_methods, reason = "the state has a thread of its own")]
fn sleep_for(millis: u64) -> u64 {
    std::thread::sleep(Duration::from_millis(millis));
    1
}

#[tokio::test]
async fn the_batch_of_a_client_enters_the_log_in_parts_that_follow_the_time_of_apply() {
    sum!(Sleeper, u64, sleep_for);
    let site = Site::new();
    let mut config = site.config_among(1, &[1]);
    config.client_address = Some(site.client_address(1));
    let node: Node<Sleeper> = start(config).await;
    let client = site.client::<Sleeper>(&[1]);
    assert_eq!(client.write(0).await, Ok(1));

    let before = node.status().await.expect("the node runs").applied;
    let results = ends(join_all((0..100).map(|_| client.write(20)))).await;
    assert_eq!(results.iter().flatten().max(), Some(&101), "{results:?}");
    // A slower machine only makes more entries.
    let entries = node.status().await.expect("the node runs").applied.0 - before.0;
    assert!(entries >= 100 / 16, "{entries}");
    node.stop().await;
}
