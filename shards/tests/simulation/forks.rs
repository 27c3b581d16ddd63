//! A second history, which an old copy of a directory has helped to begin.

use std::time::Duration;

use quorate::StopError;
use quorate_shards::Layout;
use quorate_shards::simulated::Options;
use quorate_sim::FaultKind;

use super::cluster::Cluster;
use super::scene::{RANGE, Scene, id};

#[test]
fn a_node_stops_before_it_discards_a_committed_entry() {
    // A leader that has compacted its log sends a copy, which cannot show the fork.
    let tune = |options: &mut Options| options.limits.trailing_entries = 1000;
    let cluster = Cluster { has_claims: true, tune, ..Cluster::of(Layout::ordered()) };
    let mut scene = Scene::new(cluster, 3);
    scene.elect(RANGE, 1);
    scene.write(1, b"a").unwrap();
    scene.run_for(500);

    // Only n1 keeps the second write.
    scene.crash(2);
    scene.world.after(Duration::ZERO, Duration::from_secs(3), FaultKind::Restore { node: id(3) });
    scene.run_for(1);
    assert_eq!(scene.write(1, b"a"), Ok(2));
    let committed = scene.raft(1, RANGE).unwrap().status();
    scene.run_for(2000);
    scene.crash(1);
    scene.run_for(2000);

    scene.restart(2);
    scene.run_until(|scene| scene.leads(2, RANGE) || scene.leads(3, RANGE));
    scene.elect(RANGE, 2);
    assert_eq!(scene.write(2, b"a"), Ok(2));

    // The old copy is down, so only the entries can show the fork.
    scene.crash(3);
    scene.restart(1);
    scene.begin_write(2, b"a");
    scene.run_until(|scene| scene.core(1).failure.is_some());
    assert!(matches!(scene.core(1).failure, Some(StopError::Forked { .. })));
    assert_eq!(scene.raft(1, RANGE).unwrap().term_at(committed.commit_index), Some(committed.term));
}
