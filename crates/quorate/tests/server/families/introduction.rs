//! A host that was down while all the others were replaced.

use quorate::crdt::Replicated;
use quorate::{Config, Host, NodeId};
use quorate_crdt::OrSet;

use super::assert_has;
use crate::server::world::{World, config_among};

struct Machine {
    host: Host,
    carts: Replicated,
}

impl Machine {
    fn start(world: &World, config: Config) -> Self {
        let host = world.start(config);
        let carts = world.time.run(Replicated::on(&host, "carts")).unwrap();
        Self { host, carts }
    }

    fn add(&self, world: &World, item: u8) {
        let cart = self.carts.value::<OrSet<u8>>("cart");
        world.time.run(cart.write(move |cart| cart.add(item))).unwrap();
    }

    fn count(&self, world: &World) -> usize {
        world.time.run(self.carts.value::<OrSet<u8>>("cart").read(OrSet::len)).unwrap()
    }

    fn members(&self, world: &World) -> Vec<u64> {
        world.time.run(self.carts.members()).unwrap().keys().map(|node| node.0).collect()
    }
}

/// Host 5 has the greatest id, so a change prefers it among equal members.
fn bootstrap(world: &World) -> [Machine; 3] {
    let machines = FOUNDERS.map(|id| {
        let config = config_among(id, &FOUNDERS);
        Machine::start(world, config)
    });
    world.pass(10);
    machines
}

/// Replaces the hosts 1 and 2 by 3 and 4 while host 5 is down. Returns the new ones. They have
/// two items, and host 5 has one of them.
fn replace_all_others(world: &World) -> [Machine; 2] {
    let [first, _second, fifth] = bootstrap(world);
    fifth.add(world, 0);
    world.pass(3);
    world.crash(5);

    let [third, fourth] = [3, 4].map(|id| {
        let machine = Machine::start(world, config_among(id, &[1, 2, id, 5]));
        world.time.run(first.host.add(NodeId(id), format!("10.0.0.{id}:7100"))).unwrap();
        machine
    });
    for id in [1, 2] {
        world.time.run(third.host.remove(NodeId(id))).unwrap();
        world.crash(id);
    }
    third.add(world, 1);
    world.pass(30);
    [third, fourth]
}

#[test]
fn it_catches_up_with_old_and_with_new_settings() {
    for peers in [FOUNDERS, [3, 4, 5]] {
        let world = World::new(1);
        let [third, _fourth] = replace_all_others(&world);
        let fifth = Machine::start(&world, config_among(5, &peers));
        fifth.add(&world, 2);
        world.pass(20);

        for machine in [&third, &fifth] {
            assert_eq!(machine.count(&world), 3, "{peers:?}");
            assert_eq!(machine.members(&world), [3, 4, 5]);
            assert!(world.time.run(machine.host.status()).unreachable.is_empty());
        }
    }
}

#[test]
fn it_is_not_asked_to_remove_a_member_that_it_does_not_know() {
    let world = World::new(2);
    let [_third, fourth] = replace_all_others(&world);
    let fifth = Machine::start(&world, config_among(5, &FOUNDERS));
    assert_eq!(fifth.members(&world), FOUNDERS);

    world.time.run(fourth.host.remove(NodeId(3))).unwrap();
    assert_eq!(fourth.members(&world), [4, 5]);
}

#[test]
fn it_removes_no_host_while_it_reaches_none() {
    let world = World::new(3);
    let _replacements = replace_all_others(&world);
    world.crash(3);
    world.crash(4);

    let fifth = Machine::start(&world, config_among(5, &[3, 4, 5]));
    assert_has(world.time.run(fifth.host.remove(NodeId(3))).unwrap_err(), "no majority");
}

#[test]
fn a_clone_that_introduces_itself_changes_no_host_and_warns() {
    // The clone has removed host 2. That is down in the first case, and both peers in the second.
    for down in [&[2][..], &[2, 5]] {
        let world = World::new(4);
        let [first, _second, _fifth] = bootstrap(&world);
        let catalog = world.disk(1, "_host").content("host.catalog").unwrap();
        let changes = "\nhost 2 1 removed -\nhost 4 1 added 10.0.0.4:7100\nend";
        let catalog = String::from_utf8_lossy(&catalog).replace("\nend", changes);
        world.disk(4, "_host").install("host.catalog", catalog.as_bytes());
        for id in down {
            world.crash(*id);
        }

        let clone = world.start(config_among(4, &[1, 4, 5]));
        world.pass(30);
        assert_has(world.time.run(clone.status()), "this host is unknown at n1");
        let hosts = world.time.run(first.host.status()).hosts;
        assert!(hosts.keys().map(|node| node.0).eq(FOUNDERS), "{down:?}");
    }
}

const FOUNDERS: [u64; 3] = [1, 2, 5];
