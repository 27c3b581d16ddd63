//! Recoveries after which the hosts are not the first ones, and first hosts that return empty.

use quorate::{Config, NodeId};

use super::movable::{DISKS, Movable};
use crate::server::world::{World, config, config_among};

fn start_recovered(world: &World, config: Config, survivor: u64) -> Movable {
    world.builder(config.clone()).recover(Some(NodeId(survivor)), &[]).unwrap();
    Movable::start(world, config)
}

/// Founds a cluster and stops it. Only host 2 keeps its disks.
fn lose_all_but_the_second(world: &World) {
    let _former = Movable::bootstrap(world);
    world.pass(3);
    world.crash(2);
    world.lose(1, &DISKS);
    world.lose(3, &DISKS);
}

#[test]
fn a_survivor_continues_without_a_host_that_is_gone_for_good() {
    let world = World::new(1);
    lose_all_but_the_second(&world);

    let hosts = [1, 2].map(|id| start_recovered(&world, config(id), 2));
    world.pass(10);
    world.time.run(hosts[1].host.force_remove(NodeId(3))).unwrap();
    hosts[0].assert_settled(&world, &[1, 2], 1);
    hosts[1].write(&world, 2);
}

#[test]
fn a_survivor_may_restart_before_the_lost_hosts_are_back_or_removed() {
    let world = World::new(7);
    lose_all_but_the_second(&world);

    let [first, _interrupted] = [1, 2].map(|id| start_recovered(&world, config(id), 2));
    world.pass(15);
    assert_eq!(world.disk(2, "_host").content("host.recover").unwrap(), b"store survivor\n");
    world.crash(2);

    let second = Movable::start(&world, config(2));
    world.pass(10);
    world.time.run(second.host.force_remove(NodeId(3))).unwrap();
    first.assert_settled(&world, &[1, 2], 1);
    assert_eq!(world.disk(2, "_host").content("host.recover"), None);
}

#[test]
fn a_survivor_continues_on_new_hosts_alone() {
    let world = World::new(2);
    let _former = Movable::bootstrap(&world);
    world.pass(3);
    for id in 1..=3 {
        world.crash(id);
    }

    let survivor = start_recovered(&world, config(1), 1);
    let fourth = Movable::start(&world, config_among(4, &[1, 4]));
    for id in [2, 3] {
        world.time.run(survivor.host.force_remove(NodeId(id))).unwrap();
    }
    world.time.run(survivor.host.add(NodeId(4), "10.0.0.4:7100")).unwrap();
    fourth.assert_settled(&world, &[1, 4], 1);
}

#[test]
fn a_host_that_was_added_later_survives_all_founders() {
    let world = World::new(3);
    let of_four = |id| config_among(id, &[1, 2, 3, 4]);
    let [first, _second, _third] = Movable::bootstrap(&world);
    let _added = Movable::start(&world, of_four(4));
    world.time.run(first.host.add(NodeId(4), "10.0.0.4:7100")).unwrap();
    world.crash(4);
    for id in 1..=3 {
        world.lose(id, &DISKS);
    }

    for host in &[4, 1, 2, 3].map(|id| start_recovered(&world, of_four(id), 4)) {
        host.assert_settled(&world, &[1, 2, 3, 4], 1);
    }
}

#[test]
fn hosts_that_have_run_empty_do_not_prevent_a_recovery() {
    let world = World::new(6);
    let _former = Movable::bootstrap(&world);
    world.pass(3);
    world.lose(1, &DISKS);
    world.lose(3, &DISKS);
    let _empty = [1, 3].map(|id| Movable::start(&world, config(id)));
    world.pass(10);
    for id in 1..=3 {
        world.crash(id);
    }

    for host in &[1, 3, 2].map(|id| start_recovered(&world, config(id), 2)) {
        host.assert_settled(&world, &[1, 2, 3], 1);
    }
}

#[test]
fn a_removed_founder_returns_with_or_without_its_disks() {
    for lost in [&DISKS[..], &[]] {
        let world = World::new(4);
        let [first, _second, _third] = Movable::bootstrap(&world);
        world.time.run(first.host.remove(NodeId(3))).unwrap();
        world.pass(3);
        world.lose(3, lost);

        let third = Movable::start(&world, config(3));
        world.pass(3);
        world.time.run(first.host.add(NodeId(3), "10.0.0.3:7100")).unwrap();
        third.assert_settled(&world, &[1, 2, 3], 1);
    }
}

#[test]
fn a_sole_founder_that_starts_empty_on_its_first_settings_founds_nothing() {
    let world = World::new(5);
    let sole = config_among(1, &[1]);
    let first = Movable::start(&world, sole.clone());
    let _others = [2, 3].map(|id| Movable::start(&world, config(id)));
    for id in [2, 3] {
        world.time.run(first.host.add(NodeId(id), format!("10.0.0.{id}:7100"))).unwrap();
    }
    first.write(&world, 1);
    world.pass(3);

    world.lose(1, &DISKS);
    let host = world.time.run(world.builder(sole).start()).unwrap();
    let _held = Movable::on(&world, host);
    world.pass(3);
    world.crash(1);
    Movable::start(&world, config(1)).assert_settled(&world, &[1, 2, 3], 1);
}
