//! A node on an old copy of its directory. `cargo xtask compat accidents` has further cases.

use std::fs;

use futures::future::join_all;
use quorate::quorate_consensus::LogId;
use quorate::simulated::{Notes, Options};
use quorate::{Node, NodeId, Reason, StopError};
use quorate_harness::copy_directory;

use crate::lockstep::Cluster;
use crate::site::{
    Site, Words, ends, start, stop_all, until, until_problem, until_voter, with_majority, words,
    write,
};

/// Starts the third node again as often as it asks for that, as a supervisor does.
async fn supervise(site: &Site, mut node: Node<Words>) -> Node<Words> {
    while !site.path(3).join("main/set-aside-1").exists() {
        assert!(matches!(ends(node.stopped()).await, Err(StopError::WentBack)));
        node = site.start(3).await;
    }
    node
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_copy_forms_no_majority_and_is_rebuilt_once_the_others_work() {
    let site = Site::new();
    let [first, second, third] = site.start_three::<Words>().await;
    third.stop().await;
    copy_directory(&site.path(3), &site.path("copy")).unwrap();
    let third = site.start::<Words>(3).await;

    // With this write, the second node has heard the later run.
    until_voter(&third).await;
    first.stop().await;
    write(&second, "tea").await;
    let first = site.start::<Words>(1).await;
    second.stop().await;
    write(&first, "milk").await;
    stop_all(&[first, third]).await;

    // These two are a majority, and lack the second word.
    fs::remove_dir_all(site.path(3)).unwrap();
    copy_directory(&site.path("copy"), &site.path(3)).unwrap();
    let third = site.start::<Words>(3).await;
    let second = site.start::<Words>(2).await;
    until_problem(&second, 3, |reason| *reason == Reason::LogWentBack).await;
    let health = third.health().await;
    assert!(health.is_live && !health.is_ready);
    assert!(health.reason.unwrap().contains("n2 has seen a later state"));

    let first = site.start::<Words>(1).await;
    let third = supervise(&site, third).await;
    until_voter(&third).await;
    assert_eq!(words(&third).await, "tea milk");
    assert!(site.path(3).join("main/set-aside-1/00000000000000000001.wal").exists());

    until(&third, |status| status.warnings.concat().contains("set-aside-1")).await;
    fs::remove_dir_all(site.path(3).join("main/set-aside-1")).unwrap();
    until(&third, |status| !status.warnings.concat().contains("set-aside-1")).await;
    stop_all(&[first, second, third]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn readers_give_the_witness_of_a_fork_no_majority() {
    let site = Site::new();
    let start_readers =
        || join_all([4, 5].map(|id| start::<Words>(site.config_among(id, &[1, id]))));
    let [first, second, third] = site.start_three::<Words>().await;
    let readers = start_readers().await;
    for id in [4, 5] {
        with_majority(|| first.add_reader(NodeId(id), site.address(id))).await;
    }
    for node in [&first, &second, &third] {
        write(node, "tea").await;
    }
    stop_all(&readers).await;
    stop_all(&[second, third]).await;
    copy_directory(&site.path(3), &site.path("copy")).unwrap();

    // Only the first node hears this run.
    let third = site.start::<Words>(3).await;
    write(&first, "milk").await;
    stop_all(&[first, third]).await;

    fs::remove_dir_all(site.path(3)).unwrap();
    copy_directory(&site.path("copy"), &site.path(3)).unwrap();
    let others = [site.start::<Words>(2).await, site.start(3).await];
    write(&others[0], "sugar").await;
    stop_all(&others).await;

    // These are three of five members, but one of three voters.
    let first = site.start::<Words>(1).await;
    let readers = start_readers().await;
    until(&first, |status| status.peer_problems.iter().map(|it| it.node.0).eq([2, 3])).await;
    for reader in &readers {
        until(reader, |status| status.peer_problems.iter().all(|it| it.node != NodeId(1))).await;
    }

    let third = site.start::<Words>(3).await;
    until(&first, |status| status.warnings.concat().contains("two histories")).await;
    stop_all(&readers).await;
    stop_all(&[first, third]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_log_was_deleted_can_be_backed_up_and_founds_no_cluster() {
    let site = Site::new();
    let mut config = site.config_among(1, &[1]);
    let node = start::<Words>(config.clone()).await;
    write(&node, "tea").await;
    node.stop().await;
    config.request_timeout /= 20;
    let node = start::<Words>(config.clone()).await;
    quorate_harness::wait_async::until(async || node.health().await.is_ready).await;

    fs::remove_file(config.data.join("main/00000000000000000001.wal")).unwrap();
    until(&node, |status| status.warnings.concat().contains("acknowledges no writes")).await;
    assert!(node.write("milk".to_owned()).await.is_err());
    let health = node.health().await;
    assert!(health.is_live && !health.is_ready);
    node.backup().await.unwrap().save(site.path("backup")).await.unwrap();
    node.stop().await;

    // The second start no longer finds the mark of the former log.
    for _ in 0..2 {
        let node = start::<Words>(config.clone()).await;
        until(&node, |status| status.warnings.concat().contains("has lost its log")).await;
        node.stop().await;
    }

    site.empty(1);
    quorate::restore(&config, fs::File::open(site.path("backup")).unwrap()).unwrap();
    let node = start::<Words>(site.config_among(1, &[1])).await;
    assert_eq!(words(&node).await, "tea");
}

#[test]
fn a_node_stops_before_it_discards_an_entry_that_it_knows_to_be_committed() {
    let mut cluster = <Cluster>::of(&[1, 2, 3]);
    let witness = cluster.leader(1).expect("there is a leader");
    let [absent, restored] = [0, 1].map(|step| NodeId(1 + (witness.0 + step) % 3));
    let copy = cluster.disks[&restored].records.clone();
    cluster.nodes.remove(&absent);
    cluster.write(witness.0, &());
    let status = cluster.relay(witness.0).status().raft;
    let known_commit = LogId { index: status.commit_index, term: status.term };

    // The absent node and the old copy elect a leader in a later term.
    cluster.nodes.clear();
    cluster.disks.get_mut(&restored).expect("it was started").records = copy;
    for node in [absent, restored] {
        cluster.restart_with(node.0, Options::default());
    }
    cluster.run();
    assert!(cluster.relay(absent.0).status().raft.term > known_commit.term);

    let notes = Notes { known_commit, ..Notes::default() };
    cluster.restart_with(witness.0, Options { notes, ..Options::default() });
    cluster.run();
    let ended = cluster.ended(witness.0);
    assert!(matches!(ended, Some(Err(StopError::Forked { .. }))), "{ended:?}");
    let raft = cluster.relay(witness.0).raft().expect("it has started");
    assert_eq!(raft.term_at(known_commit.index), Some(known_commit.term));
}
