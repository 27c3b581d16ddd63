//! Moves one replica from n3 to n4. The catalog has its leader on n1, and the range on n2.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_consensus::Membership;
use quorate_consensus::groups::{Record, ReplicaId};
use quorate_consensus::raft::{self, HardState};
use quorate_core::{Storage as _, WriteId};
use quorate_raft_store::GroupStore;
use quorate_shards::Layout;
use quorate_sim::{FaultKind, Plan, ready};

use super::cluster::Cluster;
use super::scene::{CATALOG, RANGE, Scene, id};

#[test]
fn a_leader_follows_no_order_before_it_has_applied_its_last_change() {
    let mut scene = begin_move();
    scene.run_until(|scene| members(scene).is_joint());
    scene.with(2, |core| core.is_state_paused = true);
    scene.run_until(|scene| !members(scene).is_joint());
    scene.run_for(20);
    // The state of n2 still shows a learner, which this order would remove.
    scene.tell(1, 2, ABORTED_ORDER);
    scene.run_for(100);
    assert_eq!(members(&scene).voters.len(), 3);
    scene.with(2, |core| core.is_state_paused = false);
    end_move(scene);
}

#[test]
fn the_report_decides_if_a_replacement_wins_against_its_abort() {
    let mut scene = begin_move();
    scene.run_until(|scene| members(scene).is_joint());
    scene.tell(2, 1, ABORT);
    let scene = end_move(scene);
    assert!(members(&scene).is_voter(NEW.member()));
}

#[test]
fn a_late_order_has_no_effect_after_an_abort() {
    let mut scene = begin_move();
    scene.world.cut(id(1), id(2));
    scene.tell(2, 1, ABORT);
    scene.run_for(150);
    assert!(!members(&scene).contains(NEW.member()));
    scene.world.heal();
    scene.run_until(|scene| !scene.ranges(1)[0].is_changing);
    scene.tell(1, 2, ORDER);
    let scene = end_move(scene);
    assert!(!members(&scene).contains(NEW.member()));
}

#[test]
fn the_next_leader_of_the_catalog_continues_a_move() {
    let mut scene = begin_move();
    scene.world.cut(id(1), id(2));
    scene.run_until(|scene| scene.ranges(3)[0].is_changing);
    scene.crash(1);
    scene.run_until(|scene| !scene.ranges(3)[0].is_changing);
    assert_eq!(scene.ranges(3)[0].nodes, [1, 2, 4].map(id));
}

#[test]
fn a_retired_replica_runs_until_its_deletion_is_committed() {
    // The commit takes a random time.
    for seed in 0..8 {
        let mut scene = begin_move_with(seed);
        scene.run_until(|scene| scene.raft(3, RANGE).is_none());
        scene.crash(3);
        scene.restart(3);
        assert!(scene.raft(3, RANGE).is_none());
    }
}

#[test]
fn a_new_replica_runs_only_after_its_creation_is_committed() {
    for seed in 0..8 {
        let mut scene = begin_move_with(seed);
        scene.run_until(|scene| scene.raft(4, NEW.number).is_some());
        scene.crash(4);
        scene.restart(4);
        assert!(scene.raft(4, NEW.number).is_some());
        end_move(scene);
    }
}

#[test]
fn a_copy_continues_after_a_piece_that_takes_long() {
    let mut scene = begin_copy();
    let spaces = scene.core(4).spaces();
    for (from, to) in [(id(2), id(4)), (id(4), id(2))] {
        scene.world.after(Duration::ZERO, Duration::from_secs(8), FaultKind::Clog { from, to });
    }
    // These writes would cause a newer marker, for which the copy is too old.
    let marker = |scene: &Scene| scene.raft(2, RANGE).unwrap().status().snapshot_index;
    let first_marker = marker(&scene);
    for _ in 0..7 {
        scene.write(1, b"z").unwrap();
        scene.run_for(1000);
    }
    assert_eq!(marker(&scene), first_marker);
    scene.run_until(|scene| scene.ranges(1)[0].nodes == [1, 2, 4].map(id));
    assert_eq!(scene.core(4).spaces(), spaces, "the copy has begun again");
}

#[test]
fn a_copy_from_a_dead_node_gives_way_to_one_from_the_next_leader() {
    let mut scene = begin_copy();
    scene.crash(2);
    // A copy without progress would end by itself only after 18 s.
    scene.run_for(5000);
    assert!(scene.core(4).replicas().any(|replica| replica.range == RANGE));
}

#[test]
fn a_copy_is_released_soon_after_its_receiver_has_begun_another_one() {
    let mut scene = begin_copy();
    assert_eq!(scene.core(2).exports(), 1);
    scene.crash(4);
    scene.restart(4);
    // A copy without progress would end by itself only after 18 s.
    scene.run_for(8000);
    assert_eq!(scene.core(2).exports(), 0);
}

#[test]
fn a_former_leader_soon_releases_the_copy_of_a_dead_receiver() {
    let mut scene = begin_copy();
    scene.crash(4);
    scene.transfer(RANGE, 1);
    assert_eq!(scene.core(2).exports(), 1);
    scene.run_for(5000);
    assert_eq!(scene.core(2).exports(), 0);
}

#[test]
fn a_silent_node_loses_its_replicas() {
    let mut scene = with_spare_node(cluster_of(Layout::hashed(1)), 0);
    scene.crash(3);
    scene.run_for(1900);
    assert!(!scene.ranges(1)[0].is_changing);
    scene.run_until(|scene| scene.ranges(1)[0].nodes == [1, 2, 4].map(id));
}

#[test]
fn a_sleeping_catalog_promotes_a_learner_in_place_of_a_silent_voter() {
    let mut scene = with_spare_node(cluster_of(Layout::hashed(1).with_replicas(1)), 0);
    // No edit wakes the catalog, because the silent node has no replica of the range.
    let silent = if scene.ranges(1)[0].nodes == [id(3)] { 2 } else { 3 };
    scene.crash(silent);
    let voters = BTreeSet::from([1, 5 - silent, 4].map(id));
    scene.run_until(|scene| scene.core(1).status().membership.voters == voters);
}

#[test]
fn records_of_a_replica_that_the_store_lacks_are_dropped() {
    let mut scene = Scene::new(Cluster::of(Layout::hashed(1)), 3);
    let deleted = ReplicaId { node: 3, number: 77 };
    scene.crash(3);
    let (log, _) = GroupStore::open_inline(scene.world.disk(id(3)), Default::default()).unwrap();
    let record = raft::Record::HardState(HardState::default());
    log.append(WriteId(1), Record::Raft { replica: deleted, record }).unwrap();
    ready(log.sync()).unwrap();
    drop(log);
    scene.restart(3);
    scene.run_to_rest();
    assert!(scene.raft(3, deleted.number).is_none());
    assert!(!scene.world.node(id(3)).unwrap().storage.store.replicas().contains(&deleted));
}

fn cluster_of(layout: Layout) -> Cluster {
    let mut cluster = Cluster::of(layout);
    cluster.tune = |options| {
        options.config.replace_after = Duration::from_secs(2);
        options.max_lag = Duration::from_millis(2);
    };
    cluster
}

fn with_spare_node(cluster: Cluster, seed: u64) -> Scene {
    let mut scene = Scene::with_plan(cluster, Plan::calm(4).with_seed(seed));
    scene.elect(CATALOG, 1);
    scene.with(1, |core| core.add(4));
    scene.run_until(|scene| scene.core(4).directory_id().is_some());
    scene.run_to_rest();
    scene
}

/// Returns once the catalog has recorded the move.
fn begin_move() -> Scene {
    begin_move_with(0)
}

fn begin_move_with(seed: u64) -> Scene {
    remove_n3(with_spare_node(cluster_of(Layout::hashed(1)), seed))
}

/// Returns once the first of many pieces has reached n4.
fn begin_copy() -> Scene {
    let mut cluster = Cluster::of(Layout::hashed(1));
    cluster.tune = |options| {
        options.config.replace_after = Duration::from_secs(60);
        options.limits.piece_bytes = 4;
        options.limits.marker_bytes = 0;
        options.limits.trailing_entries = 0;
        options.max_lag = Duration::from_millis(2);
    };
    let mut scene = remove_n3(with_spare_node(cluster, 0));
    let before = scene.core(4).spaces();
    scene.run_until(|scene| scene.core(4).spaces() > before);
    scene
}

fn remove_n3(mut scene: Scene) -> Scene {
    scene.elect(RANGE, 2);
    assert_eq!(scene.write(1, b"a"), Ok(1));
    scene.with(1, |core| core.remove(3));
    scene.run_until(|scene| scene.ranges(1)[0].is_changing);
    scene
}

fn end_move(mut scene: Scene) -> Scene {
    scene.run_until(|scene| scene.core(3).failure.is_some());
    scene.run_to_rest();
    assert_eq!(scene.ranges(1)[0].nodes, [1, 2, 4].map(id));
    assert_eq!(scene.write(4, b"a"), Ok(2));
    scene
}

fn members(scene: &Scene) -> &Membership {
    scene.raft(2, RANGE).unwrap().membership()
}

/// The directory of n4 has the number 3.
const NEW: ReplicaId = ReplicaId { node: 4, number: 4 };
/// The encoded notes about the move of the first range, at its epoch 1.
const ORDER: &[u8] = &[10, 0, 1, 1, 4, 4, 1, 3, 2, 0];
const ABORTED_ORDER: &[u8] = &[10, 0, 1, 1, 4, 4, 1, 3, 2, 1];
const ABORT: &[u8] = &[9, 6, 0, 1];
