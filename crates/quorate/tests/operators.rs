//! Mistakes of operators, and the ways in which a node ends.

use std::num::NonZeroU32;
use std::sync::mpsc;
use std::time::Duration;

use futures::FutureExt as _;
use quorate::quorate_consensus::raft::ReadPolicy;
use quorate::{Node, NodeId, ReadError, RequestKey, StopError, WriteError};
use tokio::runtime::Builder;

use crate::lockstep::Cluster;
use crate::site::{Site, Words, ends, start, until, until_problem, with_majority, words, write};

#[tokio::test]
async fn dropping_the_last_clone_stops_the_node_and_a_start_can_follow() {
    let site = Site::new();
    let config = site.config_among(1, &[1]);
    for word in ["one", "two", "three"] {
        let node = start::<Words>(config.clone()).await;
        write(&node.clone(), word).await;
    }
    assert_eq!(words(&start(config).await).await, "one two three");
}

#[test]
fn a_node_whose_runtime_has_ended_reports_an_error() {
    let site = Site::new();
    let runtime = Builder::new_current_thread().enable_all().build().expect("it can be built");
    let node = runtime.block_on(start::<Words>(site.config_among(1, &[1])));
    drop(runtime);
    assert!(matches!(node.stopped().now_or_never(), Some(Err(StopError::Aborted))));
}

#[tokio::test]
async fn a_removal_that_would_cost_the_majority_is_refused_unless_it_is_forced() {
    let site = Site::new();
    let [first, second, third] = site.start_three::<Words>().await;
    third.stop().await;
    let refused = first.remove(NodeId(2)).await;
    assert_eq!(refused, Err(WriteError::NoMajority { absent: vec![NodeId(3)] }));
    write(&second, "one").await;

    // The change completes once the third node has returned.
    let returns = async {
        until(&first, |status| !status.membership.voters.contains(&NodeId(2))).await;
        site.start::<Words>(3).await
    };
    let (forced, third) = ends(futures::future::join(first.force_remove(NodeId(2)), returns)).await;
    assert_eq!(forced, Ok(()));
    assert_eq!(words(&third).await, "one");
}

#[tokio::test]
async fn a_failed_member_can_be_removed() {
    let site = Site::new();
    let [first, _second, third] = site.start_three::<Words>().await;
    drop(third);
    with_majority(|| first.remove(NodeId(3))).await;
    until(&first, |status| !status.addresses.contains_key(&NodeId(3))).await;
}

#[tokio::test]
async fn one_call_changes_how_many_keys_all_nodes_keep() {
    let site = Site::new();
    let nodes = site.start_three::<Words>().await;
    let once = |client| nodes[2].write_once(RequestKey { client, number: 1 }, String::new());
    let retention = Duration::from_hours(1);
    assert_eq!(nodes[0].set_key_limits(retention, 512).await, Ok(()));
    // This limit is that of remote clients.
    assert_eq!(nodes[0].set_max_clients(NonZeroU32::MIN).await, Ok(()));
    for client in 1..=4 {
        assert_eq!(once(client).await.map(|length| length as u128), Ok(client));
    }
    assert_eq!(once(5).await, Err(WriteError::TooManyKeys { max_bytes: 512, retention }));
    assert_eq!(once(1).await, Ok(1), "no key is forgotten");

    assert_eq!(nodes[0].set_key_limits(retention, 1 << 20).await, Ok(()));
    for client in 10..30 {
        assert!(once(client).await.is_ok());
    }
    assert_eq!(once(3).await, Ok(3));
    assert_eq!(nodes[1].read(|words| words.0.len()).await, Ok(24));
}

#[test]
fn a_restarted_node_without_a_majority_shows_no_empty_state() {
    let mut old = Cluster::<Words>::of(&[1, 2, 3]);
    old.write(1, &"one".to_owned());
    let mut cluster = old.restart_as::<Words>();
    let read_at_first_node = |cluster: &mut Cluster<Words>| {
        let now = cluster.now;
        let (relay, application) = cluster.nodes.get_mut(&NodeId(1)).expect("it is there");
        let policy = ReadPolicy::Stale { max_age: Duration::MAX, max_lag: u64::MAX };
        let mut read = application.read(relay, now, policy);
        cluster.run();
        read.try_recv().expect("the node runs").expect("the read has ended").map(|words| words.0)
    };
    let others = cluster.nodes.split_off(&NodeId(2));
    assert_eq!(read_at_first_node(&mut cluster), Err(ReadError::TooOld { age: Duration::MAX }));

    // In a working cluster, a read right after the start waits for the state.
    cluster.nodes.extend(others);
    let mut cluster = cluster.restart_as::<Words>();
    assert_eq!(read_at_first_node(&mut cluster), Ok(vec!["one".to_owned()]));
    cluster.nodes.retain(|id, _| *id == NodeId(1));
    assert_eq!(read_at_first_node(&mut cluster), Ok(vec!["one".to_owned()]));
}

/// While the only thread for blocking work is busy, a start cannot touch its directory.
#[test]
fn a_start_reads_its_log_outside_of_the_runtime_threads() {
    let site = Site::new();
    let mut runtime = Builder::new_current_thread();
    let runtime = runtime.enable_all().max_blocking_threads(1).build().expect("it can be built");
    runtime.block_on(async {
        let (release, released) = mpsc::channel::<()>();
        tokio::task::spawn_blocking(move || released.recv());
        let started = tokio::spawn(start::<Words>(site.config_among(1, &[1])));
        tokio::time::sleep(Duration::from_millis(200)).await;
        assert!(!started.is_finished() && !site.path(1).exists());
        drop(release);
        write(&started.await.expect("the node starts"), "one").await;
    });
}

#[tokio::test]
async fn wrong_addresses_are_named() {
    let site = Site::new();
    let mut config = site.config(1);
    config.peers.insert(NodeId(2), "b".to_owned());
    let refused = Node::<Words>::start(config).await.expect_err("no cluster can be founded");
    assert!(refused.to_string().contains("the address of n2 is wrong"), "{refused}");
    assert!(!site.path(1).exists());

    let nodes = site.start_three::<Words>().await;
    for (address, cause) in [("127.0.0.1".to_owned(), "no port"), (site.address(1), "n1 runs")] {
        let refused = nodes[0].add(NodeId(4), address).await.expect_err("it is wrong");
        assert!(refused.to_string().contains(cause), "{refused}");
    }
    // The address is valid, and nothing listens there.
    let adding = nodes[0].add(NodeId(4), site.address(4));
    let named = until_problem(&nodes[1], 4, |it| it.to_string().contains(&site.address(4)));
    tokio::select! {
        added = adding => panic!("{added:?}"),
        _ = named => {}
    }
}
