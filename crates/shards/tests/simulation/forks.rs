//! A second history, which an old copy of a directory has helped to begin.

use std::time::Duration;

use quorate::StopError;
use quorate_consensus::LogId;
use quorate_shards::Layout;
use quorate_shards::simulated::Options;
use quorate_sim::FaultKind;

use super::cluster::Cluster;
use super::scene::{RANGE, Scene, id};

/// The peers make no claims, so only the entries show the fork.
#[test]
fn a_node_stops_before_it_discards_a_committed_entry() {
    let (mut scene, committed) = return_to_a_fork(false);
    // Without claims, the world does not expect a node to stop.
    scene.world.run_for(Duration::from_secs(30)).unwrap_err();
    assert!(matches!(scene.core(1).failure, Some(StopError::Forked { .. })));
    assert_eq!(scene.raft(1, RANGE).unwrap().term_at(committed.index), Some(committed.term));
}

#[test]
fn with_claims_a_node_gets_no_message_of_the_second_history() {
    let (mut scene, committed) = return_to_a_fork(true);
    scene.run_for(30_000);
    assert!(scene.core(1).failure.is_none());
    let raft = scene.raft(1, RANGE).unwrap();
    assert_eq!(raft.status().term, committed.term);
    assert_eq!(raft.term_at(committed.index), Some(committed.term));
}

/// Starts n1 beside a second history. Returns the committed entry that only n1 has.
fn return_to_a_fork(has_claims: bool) -> (Scene, LogId) {
    let tune = |options: &mut Options| {
        // A leader that has compacted its log sends a copy, which cannot show the fork.
        options.limits.trailing_entries = 1000;
        // Without a marker, only the store knows of the commit after a restart.
        options.limits.marker_bytes = 1 << 20;
    };
    let cluster = Cluster { has_claims, has_redb: true, tune, ..Cluster::of(Layout::ordered()) };
    let mut scene = Scene::new(cluster, 3);
    scene.elect(RANGE, 1);
    scene.write(1, b"a").unwrap();
    scene.run_for(500);

    // Only n1 keeps these writes. In the claims, the first records of the copy would hide one.
    scene.crash(2);
    scene.world.after(Duration::ZERO, Duration::from_secs(3), FaultKind::Restore { node: id(3) });
    scene.run_for(1);
    for count in 2..=6 {
        assert_eq!(scene.write(1, b"a"), Ok(count));
    }
    let status = scene.raft(1, RANGE).unwrap().status();
    scene.run_for(2000);
    scene.crash(1);
    scene.run_for(2000);

    scene.restart(2);
    scene.run_until(|scene| scene.leads(2, RANGE) || scene.leads(3, RANGE));
    scene.elect(RANGE, 2);
    assert_eq!(scene.write(2, b"a"), Ok(2));

    // The old copy is down, so only n2 can show the fork.
    scene.crash(3);
    scene.restart(1);
    scene.begin_write(2, b"a");
    (scene, LogId { index: status.commit_index, term: status.term })
}
