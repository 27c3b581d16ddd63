//! Hosts that follow a declared number.

use quorate::{Config, NodeId};

use super::assert_has;
use super::movable::{DISKS, Movable, probe, wait_until};
use crate::server::world::World;

fn start(world: &World, id: u64, replicas: u64) -> Movable {
    Movable::start(world, Config::declared(NodeId(id), "data", "10.0.0.{n}:7100", 1..1 + replicas))
}

fn found(world: &World, replicas: u64) -> Vec<Movable> {
    let hosts = Vec::from_iter((1..=replicas).map(|id| start(world, id, replicas)));
    world.pass(5);
    hosts[0].write(world, 1);
    hosts
}

fn declare(hosts: &[Movable], replicas: u64) {
    for it in hosts {
        it.host.set_replicas(replicas).unwrap();
    }
}

#[test]
fn the_hosts_follow_the_number_up_and_down_on_kept_disks() {
    let world = World::new(1);
    let mut hosts = found(&world, 3);
    for last in [1, 2] {
        // The new hosts start before the number has changed.
        hosts.extend([4, 5].map(|id| start(&world, id, 3)));
        world.pass(2);
        assert_has(
            probe(&world, &hosts[3].host, "/readyz").unwrap_err(),
            "only the hosts n1, n2, n3",
        );
        assert_has(world.time.run(hosts[3].write_cart(9)).unwrap_err(), "refused");

        declare(&hosts, 5);
        hosts[4].assert_settled(&world, &[1, 2, 3, 4, 5], last);

        declare(&hosts, 3);
        hosts[0].assert_settled(&world, &[1, 2, 3], last);
        hosts.truncate(3);
        world.crash(4);
        world.crash(5);
        hosts[0].write(&world, last + 1);
        hosts[2].assert_settled(&world, &[1, 2, 3], last + 1);
    }
}

#[test]
fn one_stale_file_and_the_commands_change_nothing() {
    let world = World::new(2);
    let hosts = found(&world, 3);
    declare(&hosts[..1], 2);
    world.pass(20);
    assert_has(
        world.time.run(hosts[0].host.status()),
        "declares n1, n2, and the hosts are n1, n2, n3",
    );
    assert_has(world.time.run(hosts[0].host.remove(NodeId(3))).unwrap_err(), "edit `replicas`");
    assert_has(hosts[0].host.set_replicas(0).unwrap_err(), "between 1 and 240");
    hosts[2].assert_settled(&world, &[1, 2, 3], 1);
}

#[test]
fn hosts_that_were_switched_off_too_early_are_named_and_lose_nothing() {
    let world = World::new(3);
    let hosts = found(&world, 5);
    for peer in 1..=4 {
        world.network.cut(NodeId(5), NodeId(peer));
    }
    world.time.run(hosts[4].write_cart(2)).unwrap();
    world.crash(4);
    world.crash(5);
    world.network.heal();

    declare(&hosts[..3], 3);
    let remedy = "n5 may have the only copy of some writes: start it";
    wait_until(&world, &hosts[0].host, |status| status.to_string().contains(remedy));

    let _started = [4, 5].map(|id| start(&world, id, 3));
    wait_until(&world, &hosts[0].host, |status| status.hosts.len() == 3);
    let cart = hosts[0].carts.value::<quorate_crdt::OrSet<u8>>("cart");
    assert_eq!(world.time.run(cart.read(|cart| cart.contains(&2))), Ok(true));
}

#[test]
fn a_host_that_has_lost_its_disks_is_rebuilt_after_the_cluster_has_grown() {
    let world = World::new(4);
    let mut hosts = found(&world, 3);
    hosts.extend([4, 5].map(|id| start(&world, id, 5)));
    declare(&hosts, 5);
    hosts[0].assert_settled(&world, &[1, 2, 3, 4, 5], 1);

    for id in [2, 5] {
        world.lose(id, &DISKS);
        let rebuilt = start(&world, id, 5);
        rebuilt.assert_settled(&world, &[1, 2, 3, 4, 5], 1);
        hosts.push(rebuilt);
    }
}
