//! Splits the first range at `m`. The catalog has its leader on n1, and the parent on n2.

use std::time::Duration;

use quorate_consensus::groups::{Record, ReplicaId};
use quorate_consensus::raft::{self, HardState};
use quorate_core::{Storage as _, WriteId};
use quorate_raft_store::GroupStore;
use quorate_shards::Layout;
use quorate_sim::ready;

use super::cluster::Cluster;
use super::counter::{Flaw, IS_OLD};
use super::scene::{CATALOG, RANGE, Scene, id};

#[test]
fn a_child_keeps_its_data_if_a_crash_leaves_only_its_first_record() {
    let child = ReplicaId { node: 3, number: CHILD };
    let mut scene = with_parent();
    scene.tell(2, 1, WISH);
    scene.run_until(|scene| scene.raft(3, CHILD).is_some());
    scene.crash(3);
    let (log, _) = GroupStore::open_inline(scene.world.disk(id(3)), Default::default()).unwrap();
    assert!(!log.replicas().contains(&child));
    log.append(
        WriteId(1),
        Record::Raft { replica: child, record: raft::Record::HardState(HardState::default()) },
    )
    .unwrap();
    ready(log.sync()).unwrap();
    drop(log);
    scene.restart(3);
    let raft = scene.raft(3, CHILD).unwrap();
    assert!(raft.status().snapshot_index.0 > 1);
    assert_eq!(raft.membership().voters.len(), 3);
}

#[test]
fn a_node_that_hears_of_a_split_from_the_catalog_waits_for_its_origin() {
    let mut scene = with_parent();
    scene.world.cut(id(2), id(3));
    scene.tell(2, 1, WISH);
    scene.run_until(|scene| scene.ranges(3).len() > 1);
    let replicas = Vec::from_iter(scene.core(3).replicas());
    assert_eq!((replicas.len(), &replicas[1].keys.end), (2, &None), "{replicas:?}");
}

#[test]
fn a_node_whose_catalog_lags_creates_the_child() {
    let mut scene = with_parent();
    scene.world.cut(id(1), id(3));
    scene.tell(2, 1, WISH);
    scene.run_until(|scene| scene.leads(2, CHILD));
    scene.run_for(100);
    assert!(!scene.ranges(3)[0].is_changing);
    assert!(scene.core(3).replicas().any(|replica| replica.range == CHILD));
}

#[test]
fn a_split_of_another_epoch_has_no_effect() {
    let mut scene = with_parent();
    let propose = |node: &mut quorate_sim::Node<Cluster>| {
        let now = node.now();
        let raft = node.core.groups_mut().get_mut(now, ReplicaId { node: 2, number: RANGE });
        // The entry `Split` at `m`, for the epoch 9.
        raft.unwrap().propose(now, vec![2, 9, 1, b'm', 3].into()).unwrap();
    };
    scene.world.with(id(2), propose).unwrap();
    scene.run_to_rest();
    assert_eq!(scene.core(2).replicas().count(), 2);
}

#[test]
fn a_child_campaigns_until_its_peers_exist() {
    let mut scene = with_parent();
    scene.tell(2, 1, WISH);
    scene.run_until(|scene| scene.ranges(1)[0].is_changing);
    for node in [1, 3] {
        scene.with(node, |core| core.is_state_paused = true);
    }
    scene.run_until(|scene| scene.raft(2, CHILD).is_some());
    scene.run_for(50);
    for node in [1, 3] {
        scene.with(node, |core| core.is_state_paused = false);
    }
    // The shortest election timeout is 300 ms.
    scene.run_for(150);
    assert!(scene.leads(2, CHILD));
}

#[test]
fn a_write_that_the_parent_refuses_is_applied_by_the_child() {
    let mut scene = with_parent();
    let last_index = |scene: &Scene| scene.raft(2, RANGE).unwrap().status().last_index;
    let before = last_index(&scene);
    scene.tell(2, 1, WISH);
    scene.run_until(|scene| last_index(scene) > before);
    let request = scene.begin_write(2, b"z");
    assert_eq!(last_index(&scene), before.next().next(), "the write follows the split");
    assert_eq!(scene.result(2, request), Ok(2));
}

#[test]
fn the_end_of_a_split_leaves_the_table_of_the_child_alone() {
    let mut scene = with_parent();
    scene.tell(2, 1, WISH);
    scene.run_until(|scene| scene.leads(2, CHILD));
    // The write of the sender 7 to the key `z`, with the stamp 0 and the command `()`.
    let write = [&[5, 6, 1, b'z', 1], &7_u128.to_le_bytes()[..], &[0, 0, 0, 1, 0xc0]].concat();
    scene.tell(3, 2, &write);
    scene.run_to_rest();
    scene.tell(3, 2, &write);
    assert_eq!(scene.write(2, b"z"), Ok(3));
}

#[test]
fn a_replica_that_skips_a_split_stands_in_for_one_that_fails() {
    let mut scene = with_parent();
    scene.crash(3);
    // The parent drops the entries that n3 lacks.
    for count in 2..6 {
        assert_eq!(scene.write(1, b"z"), Ok(count));
        scene.run_for(1000);
    }
    scene.tell(2, 1, WISH);
    scene.run_until(|scene| scene.raft(2, CHILD).is_some());
    scene.crash(1);
    // The child on n2 needs the vote of an empty replica. That replica exists only after a copy of
    // the parent, whose split cannot end before.
    scene.restart(3);
    scene.run_until(|scene| scene.ranges(3).len() == 2 && !scene.ranges(3)[0].is_changing);
    assert_eq!(scene.write(3, b"z"), Ok(6));
    assert!(scene.world.seen().contains(&"skipped split"));
}

#[test]
fn replicas_that_halt_before_a_split_get_the_child_with_their_repair() {
    let mut scene = with_parent();
    scene.tell(2, 1, WISH);
    scene.run_until(|scene| scene.ranges(1)[0].is_changing);
    for node in [1, 3] {
        scene.with(node, |core| core.before_step = |_| IS_OLD.set(true));
        scene.with(node, |core| core.is_state_paused = true);
    }
    let flawed = Some(Flaw::PanicsInOldProgram);
    scene.world.with(id(2), |it| it.core.write(it.now(), b"z", &flawed)).unwrap().unwrap();

    // Without the pause, the repairs would end before the split.
    scene.run_until(|scene| scene.raft(2, CHILD).is_some());
    for node in [1, 3] {
        scene.with(node, |core| core.is_state_paused = false);
    }

    // Only n2 can apply the write and the split. It fails right after both repairs.
    let has_split = |scene: &Scene, node| scene.core(node).replicas().any(|it| it.split.is_some());
    for node in [1, 3] {
        scene.run_until(|scene| has_split(scene, node));
        assert!(scene.core(node).spaces() > 2, "the replica has fetched a copy");
        assert!(scene.core(node).replicas().any(|replica| replica.range == CHILD));
    }
    scene.crash(2);
    assert_eq!(scene.write(3, b"z"), Ok(3));
}

#[test]
fn a_range_with_a_lost_replica_does_not_split() {
    let mut scene = with_parent();
    let before = scene.core(1).status().applied;
    scene.crash(3);
    // The note that gives n3 the new directory 9, in place of that with the number 1.
    scene.tell(2, 1, &[9, 4, 3, 1, 9, 0]);
    scene.run_until(|scene| scene.core(1).status().applied > before);
    scene.tell(2, 1, WISH);
    scene.run_for(1000);
    assert_eq!(scene.ranges(1).len(), 1);
}

/// Returns a cluster whose only range has the key `z`, and splits only on request.
fn with_parent() -> Scene {
    let mut cluster = Cluster::of(Layout::ordered());
    cluster.tune = |options| {
        options.config.max_range_bytes = 1 << 20;
        options.config.replace_after = Duration::from_secs(60);
        options.limits.trailing_entries = 0;
        options.limits.marker_bytes = 0;
        options.limits.merge_bytes = 0;
        options.limits.memory_millis = 300_000;
        options.max_lag = Duration::from_millis(2);
    };
    let mut scene = Scene::new(cluster, 3);
    scene.elect(CATALOG, 1);
    scene.elect(RANGE, 2);
    assert_eq!(scene.write(1, b"z"), Ok(1));
    scene
}

const CHILD: u32 = 3;
/// The encoded note that asks the catalog for the split, at the epoch 1.
const WISH: &[u8] = &[9, 7, 1, 1, b'm'];
