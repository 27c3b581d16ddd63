//! Merges the range from `m` on into the first one. The catalog has its leader on n1, the target
//! on n2, and the source on n3.

use std::time::Duration;

use quorate_shards::Layout;
use quorate_shards::simulated::Replica;

use super::cluster::Cluster;
use super::counter::Counter;
use super::scene::{CATALOG, RANGE, Scene, id};

#[test]
fn a_write_is_not_applied_again_after_a_merge() {
    let mut scene = with_two_ranges();
    // The write of the sender 7 to the key `z`, with the stamp 0 and no flaw.
    let write = [&[5, 6, 1, b'z', 1], &7_u128.to_le_bytes()[..], &[0, 0, 0, 1, 0xc0]].concat();
    scene.tell(1, 3, &write);
    scene.merge(b"");
    scene.run_to_rest();

    scene.tell(1, 2, &write);
    assert_eq!(scene.write(2, b"z"), Ok(3));
}

#[test]
fn a_write_that_follows_the_freeze_is_applied_by_the_target() {
    let mut scene = with_two_ranges();
    let last_index = |scene: &Scene| scene.raft(3, SOURCE).unwrap().status().last_index;
    let before = last_index(&scene);
    scene.merge(b"");
    scene.run_until(|scene| last_index(scene) > before);

    let request = scene.begin_write(3, b"z");
    assert_eq!(last_index(&scene), before.next().next(), "the write follows the freeze");
    assert_eq!(scene.result(3, request), Ok(2));
    assert!((1..=3).any(|node| has_merged(&scene, node)), "the source has answered");
}

#[test]
fn a_read_that_follows_the_freeze_is_answered_by_the_target() {
    let mut scene = with_two_ranges();
    let committed = |scene: &Scene| scene.raft(3, SOURCE).unwrap().status().commit_index;
    let before = committed(&scene);
    scene.merge(b"");
    scene.with(3, |core| core.is_state_paused = true);
    scene.run_until(|scene| committed(scene) > before);

    // The relay of n3 has not heard of the freeze, so only its state can refuse the read.
    let read = scene.world.with(id(3), |it| it.core.read(it.now(), b"z", &Counter, false));
    scene.run_for(20);
    scene.with(3, |core| core.is_state_paused = false);
    assert_eq!(scene.result(3, read.unwrap().unwrap()), Ok(1));
    assert!((1..=3).any(|node| has_merged(&scene, node)), "the source has answered");
}

#[test]
fn a_target_waits_for_a_lagging_source_in_its_space() {
    let mut scene = with_two_ranges();
    // With the catalog on n3, n1 learns neither of the writes nor of the end of the merge.
    scene.elect(CATALOG, 3);
    scene.world.cut(id(3), id(1));
    assert_eq!(scene.write(3, b"z"), Ok(2));
    scene.merge(b"");
    scene.run_until(|scene| has_merged(scene, 2));
    scene.run_for(200);
    assert!(!has_merged(&scene, 1));

    scene.world.heal();
    scene.run_to_rest();
    scene.elect(RANGE, 1);
    assert_eq!(scene.write(1, b"z"), Ok(3));
}

#[test]
fn a_merge_continues_after_a_crash_of_any_node_between_two_pieces() {
    for node in 1..=3 {
        let mut scene = with_two_ranges();
        scene.merge(b"");
        scene.run_until(|scene| replica(scene, 2, RANGE).is_some_and(|it| it.is_absorbing));
        scene.crash(node);
        scene.run_until(|scene| has_merged(scene, node % 3 + 1));

        scene.restart(node);
        scene.run_to_rest();
        scene.elect(RANGE, node);
        assert_eq!(scene.write(node, b"z"), Ok(2));
    }
}

#[test]
fn a_child_takes_the_place_of_an_absorbed_replica_on_a_node_whose_catalog_lags() {
    let mut scene = with_two_ranges();
    scene.world.cut(id(1), id(3));
    scene.merge(b"");
    scene.run_until(|scene| scene.ranges(1).len() == 1);
    assert!(replica(&scene, 3, SOURCE).is_some());

    scene.split(b'm');
    scene.run_until(|scene| replica(scene, 3, SOURCE).is_none());
    assert!(replica(&scene, 3, SOURCE + 1).is_some());

    scene.world.heal();
    scene.run_to_rest();
    scene.elect(SOURCE + 1, 3);
    assert_eq!(scene.write(3, b"z"), Ok(2));
}

#[test]
fn a_child_waits_for_a_parent_that_has_not_absorbed_its_keys_yet() {
    let mut scene = with_two_ranges();
    scene.world.cut(id(2), id(3));
    scene.merge(b"");
    scene.run_until(|scene| scene.ranges(3).len() == 1);

    scene.split(b'm');
    scene.run_until(|scene| scene.ranges(3).len() == 2);
    assert!(!has_merged(&scene, 3));
    assert!(scene.core(3).replicas().all(|replica| replica.number != SOURCE + 1));
}

fn with_two_ranges() -> Scene {
    let mut scene = steered(3);
    assert_eq!(scene.write(1, b"z"), Ok(1));
    scene.split(b'm');
    scene.run_to_rest();
    scene.elect(SOURCE, 3);
    scene
}

/// Returns a cluster whose ranges split and merge only on request, in tiny pieces.
pub(super) fn steered(nodes: usize) -> Scene {
    let mut cluster = Cluster::of(Layout::ordered());
    cluster.tune = |options| {
        options.config.max_range_bytes = 1 << 20;
        options.config.replace_after = Duration::from_secs(60);
        options.config.check_interval = Duration::MAX;
        options.limits = quorate_shards::simulated::Limits {
            merge_bytes: 0,
            piece_bytes: 4,
            ..Default::default()
        };
        options.max_lag = Duration::from_millis(2);
    };
    let mut scene = Scene::new(cluster, nodes);
    scene.elect(CATALOG, 1);
    scene.elect(RANGE, 2);
    scene
}

fn has_merged(scene: &Scene, node: u32) -> bool {
    replica(scene, node, RANGE).is_some_and(|target| target.keys.end.is_none())
}

fn replica(scene: &Scene, node: u32, range: u32) -> Option<Replica> {
    scene.core(node).replicas().find(|replica| replica.range == range)
}

const SOURCE: u32 = 3;
