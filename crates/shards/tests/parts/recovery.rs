//! Recoveries of sharded clusters, in virtual time.

use quorate::{ClientError, NodeId, OnDisk, StopError};
use quorate_partitioning::Xxh3;
use quorate_partitioning::hash::KeyHash as _;
use quorate_shards::{KeyRange, Layout, Shards};

use super::backups::{Cells, POISONED, RESTORED, names, open, start_all};
use super::kinds::Kind;
use super::world::{World, address};
use crate::cluster::Text;

#[test]
fn after_the_loss_of_two_of_five_nodes_only_their_common_ranges_are_at_risk() {
    let layout = Layout::hashed(10);
    let world = World::with_founders(5, 1);
    let mut nodes = filled(&world, layout);
    let healthy = world.run(nodes[0].plan_recovery()).unwrap();
    assert_refused(world.run(nodes[0].recover(&healthy)), "nothing to recover");

    let ranges = world.run(nodes[0].ranges()).unwrap();
    let lost = [ranges[0].nodes[2], ranges[0].nodes[1]];
    for node in lost {
        world.crash(node.0, nodes.remove(usize::try_from(node.0).unwrap() - 1));
    }
    world.lose_all_disks(lost[0].0);
    let emptied = open::<OnDisk<Cells>>(&world, &world.start(lost[0].0), layout).unwrap();
    emptied.serve::<Cells>();
    world.pass(15);

    assert_refused(world.run(nodes[0].remove(lost[1])), "quorate recover --online");
    assert_refused(world.run(nodes[0].recover(&healthy)), "has changed since this plan");
    let plan = world.run(nodes[0].plan_recovery()).unwrap();
    assert!(plan.lost_nodes == [lost[1]] && plan.lost_keys.is_empty(), "{plan}");
    world.run(nodes[1].recover(&plan)).unwrap();

    let common = ranges.iter().filter(|range| lost.iter().all(|it| range.nodes.contains(it)));
    let common = Vec::from_iter(common.map(|range| range.keys.clone()));
    for key in 0..KEYS {
        assert_eq!(has(&plan.keys_at_risk, key), has(&common, key));
        let expected = if has(&common, key) { vec![key, RESTORED] } else { vec![key] };
        assert_eq!(names(&world, &emptied, [key]), expected);
    }

    let returned = open::<OnDisk<Cells>>(&world, &world.start(lost[1].0), layout).unwrap();
    assert!(matches!(world.run(returned.stopped()), Err(StopError::Replaced)));
    world.run(nodes[0].remove(lost[1])).unwrap();
    world.run(nodes[0].settle()).unwrap();
    assert!(world.run(nodes[0].ranges()).unwrap().iter().all(|range| range.nodes.len() == 3));
    assert!(world.run(emptied.health()).is_ready);
}

#[test]
fn keys_without_a_replica_are_emptied_only_after_they_were_listed() {
    let layout = Layout::hashed(6).with_replicas(1);
    let world = World::new(2);
    for (id, node) in (1..).zip(filled(&world, layout)) {
        world.crash(id, node);
    }

    world.builder(1).recover(Some(NodeId(1)), &[]).unwrap();
    let host = world.start(1);
    let error = open::<OnDisk<Cells>>(&world, &host, layout).unwrap_err();
    assert!(error.to_string().contains("it has no replica of hashes"), "{error}");

    let node = open(&world, &host, layout).unwrap();
    let plan = world.run(node.plan_recovery()).unwrap();
    world.run(node.recover(&plan)).unwrap();
    assert_eq!(world.run(node.ranges()).unwrap().len(), 6);
    assert!((0..KEYS).any(|key| !has(&plan.lost_keys, key)));
    for key in 0..KEYS {
        let expected = if has(&plan.lost_keys, key) { vec![] } else { vec![key] };
        assert_eq!(names(&world, &node, [key]), expected);
    }
}

#[test]
fn a_panic_in_after_restore_leaves_its_key_unchanged() {
    let world = World::new(5);
    let mut nodes = filled(&world, Layout::hashed(1));
    world.run(nodes[0].write([0], POISONED..POISONED + 2)).unwrap();
    world.pass(1);
    world.crash(3, nodes.pop());
    world.crash(2, nodes.pop());
    world.pass(5);

    let plan = world.run(nodes[0].plan_recovery()).unwrap();
    world.run(nodes[0].recover(&plan)).unwrap();
    assert_eq!(names(&world, &nodes[0], [0]), [POISONED, POISONED + 1]);
    assert_eq!(names(&world, &nodes[0], [1]), [1, RESTORED]);
}

#[test]
fn a_halted_survivor_skips_its_command_and_keeps_the_other_writes() {
    let world = World::new(4);
    let mut nodes = start_all::<Text>(&world, Layout::hashed(1));
    world.run(nodes[0].write("key", "tea".into())).unwrap();
    world.run(nodes[0].write("key", "poison".into())).unwrap_err();
    world.crash(3, nodes.pop());
    world.crash(2, nodes.pop());
    world.pass(5);

    let plan = world.run(nodes[0].plan_recovery()).unwrap();
    world.run(nodes[0].recover(&plan)).unwrap();
    assert_eq!(world.run(nodes[0].write("key", "s".into())), Ok(4));
}

#[test]
fn hosts_recover_their_parts_from_one_survivor() {
    // Right after the start, the survivor may be as unready as the empty hosts.
    for (kind, ids) in [(Kind::Node, [1, 2, 3]), (Kind::Shards, [1, 2, 3]), (Kind::Rows, [3, 1, 2])]
    {
        let [survivor_id, empty_ids @ ..] = ids;
        let world = World::new(3);
        let start = |id| {
            let host = world.start(id);
            (world.run(kind.open(&host)).unwrap(), host)
        };
        let machines = [1, 2, 3].map(start);
        world.run(machines[0].0.add(0)).unwrap();
        world.pass(1);

        for (id, machine) in (1..).zip(machines) {
            world.crash(id, machine);
            if id != survivor_id {
                world.lose_all_disks(id);
            }
            world.builder(id).recover(Some(NodeId(survivor_id)), &[]).unwrap();
        }
        let [survivor, first, _second] = ids.map(start);
        for id in empty_ids {
            world.run(survivor.1.add(NodeId(id), &address(id))).unwrap();
        }

        world.pass(15);
        world.crash(survivor_id, survivor);
        world.run(first.0.add(1)).unwrap();
        assert_eq!(world.run(first.0.count()).unwrap(), 2, "{kind:?}");
    }
}

fn filled(world: &World, layout: Layout) -> Vec<Shards<OnDisk<Cells>>> {
    let nodes = start_all(world, layout);
    for node in &nodes {
        node.serve::<Cells>();
    }
    world.run(nodes[0].write_many((0..KEYS).map(|key| ([key], key..key + 1)))).unwrap();
    world.pass(1);
    nodes
}

fn has(ranges: &[KeyRange], key: u8) -> bool {
    ranges.iter().any(|keys| keys.contains(&Xxh3.hash(&[key]).to_be_bytes()))
}

#[track_caller]
fn assert_refused(result: Result<(), ClientError>, remedy: &str) {
    let error = result.unwrap_err();
    assert!(error.to_string().contains(remedy), "{error}");
}

const KEYS: u8 = 120;
