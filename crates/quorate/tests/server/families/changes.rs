//! Changes of the hosts that are interrupted, overlap, or bring a host back.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::join;
use quorate::{Config, Node, NodeId};
use quorate_core::Runtime as _;

use super::movable::{DISKS, Movable, Numbers, probe, wait_until};
use super::{assert_has, files_of};
use crate::server::world::{World, config, config_among};

fn newcomer(id: u64) -> Config {
    config_among(id, &[1, 2, 3, 4, 5])
}

#[track_caller]
fn add(world: &World, at: &Movable, id: u64) {
    world.time.run(at.host.add(NodeId(id), format!("10.0.0.{id}:7100"))).unwrap();
}

#[test]
fn all_machines_are_replaced_one_by_one() {
    let world = World::with_machines(6, 1);
    let mut hosts = Vec::from(Movable::bootstrap(&world));
    for id in 4..=6 {
        hosts.push(Movable::start(&world, config_among(id, &[id - 2, id - 1, id])));
        add(&world, &hosts[1], id);

        // The leaving host has just acknowledged writes, and leads the log.
        let leaving = hosts.remove(0);
        let primary = world.time.run(leaving.log.primary()).unwrap();
        assert_eq!(primary, leaving.host.node());
        leaving.write(&world, u8::try_from(id - 2).unwrap());
        world.time.run(hosts[0].host.remove(primary)).unwrap();
        world.lose(primary.0, &DISKS);
    }

    for host in &hosts {
        host.assert_settled(&world, &[4, 5, 6], 4);
    }
}

#[test]
fn a_change_ends_although_its_host_dies() {
    for (is_added, millis) in [(true, 40), (false, 150)] {
        let world = World::new(millis);
        let [first, second, _third] = Movable::bootstrap(&world);
        let _fourth = Movable::start(&world, newcomer(4));
        if !is_added {
            add(&world, &first, 4);
        }

        let host = first.host;
        world.network.runtime(NodeId(1)).spawn(async move {
            _ = if is_added {
                host.add(NodeId(4), "10.0.0.4:7100").await
            } else {
                host.remove(NodeId(4)).await
            };
        });
        while world.time.run(second.host.status()).changes.is_empty() {
            world.time.advance(Duration::from_millis(1));
        }
        world.time.advance(Duration::from_millis(millis));
        world.crash(1);
        world.pass(3);

        let _first = Movable::start(&world, config(1));
        second.assert_settled(&world, if is_added { &[1, 2, 3, 4] } else { &[1, 2, 3] }, 1);
    }
}

#[test]
fn two_removals_at_once_take_turns() {
    let world = World::new(2);
    let [first, second, _third] = Movable::bootstrap(&world);
    let _fourth = Movable::start(&world, newcomer(4));
    add(&world, &first, 4);

    let (one, other) =
        world.time.run(join(first.host.remove(NodeId(3)), second.host.remove(NodeId(4))));
    one.unwrap();
    other.unwrap();
    first.assert_settled(&world, &[1, 2], 1);
}

#[test]
fn a_removal_succeeds_only_once_the_other_hosts_have_stored_it() {
    let world = World::new(3);
    let [first, second, _third] = Movable::bootstrap(&world);
    world.time.run(first.host.remove(NodeId(1))).unwrap();
    for id in 1..=3 {
        world.crash(id);
    }
    drop(second);

    let alone = Movable::start(&world, config(2));
    assert!(world.time.run(alone.host.status()).hosts.keys().eq(&[2, 3].map(NodeId)));
}

#[test]
fn a_host_that_its_peers_cannot_dial_reports_no_removal_that_they_lack() {
    let world = World::new(12);
    let [_first, second, _third] = Movable::bootstrap(&world);
    world.crash(1);
    let mut unreachable = config(1);
    unreachable.listen = Some("10.0.0.1:7999".to_owned());
    let first = Movable::start(&world, unreachable);

    let outcome = world.time.run(first.host.remove(NodeId(1)));
    world.crash(1);
    world.pass(30);
    let status = world.time.run(second.host.status());
    assert_eq!(status.hosts.contains_key(&NodeId(1)), outcome.is_err(), "{outcome:?}\n{status}");
}

#[test]
fn a_host_on_an_old_copy_of_the_record_undoes_no_change() {
    let world = World::new(13);
    let [first, _second, _third] = Movable::bootstrap(&world);
    let old_copy = files_of(&world.disk(2, "_host"));
    let _fourth = Movable::start(&world, newcomer(4));
    add(&world, &first, 4);

    world.lose(2, &["_host"]);
    for (name, bytes) in old_copy {
        world.disk(2, "_host").install(&name, &bytes);
    }
    let _fifth = Movable::start(&world, newcomer(5));
    let second = Movable::start(&world, config(2));
    add(&world, &second, 5);
    first.assert_settled(&world, &[1, 2, 3, 4, 5], 1);
}

#[test]
fn a_removed_host_returns_on_its_old_disks() {
    let world = World::new(4);
    let [first, _second, _third] = Movable::bootstrap(&world);
    let fourth = Movable::start(&world, newcomer(4));
    add(&world, &first, 4);
    world.time.run(first.host.remove(NodeId(4))).unwrap();
    first.write(&world, 2);
    assert!(world.time.run(fourth.host.status()).is_removed);
    assert_eq!(probe(&world, &fourth.host, "/livez"), Ok(()));
    assert_has(probe(&world, &fourth.host, "/readyz").unwrap_err(), "removed");

    // It cannot join while it still runs on its old files, and asks its supervisor for a restart.
    assert_has(
        world.time.run(first.host.add(NodeId(4), "10.0.0.4:7100")).unwrap_err(),
        "restart it",
    );
    assert_has(probe(&world, &fourth.host, "/livez").unwrap_err(), "restart it");
    assert_has(world.time.run(first.host.status()), "n4 is joining: ");

    world.crash(4);
    let fourth = Movable::start(&world, newcomer(4));
    fourth.assert_settled(&world, &[1, 2, 3, 4], 2);
}

#[test]
fn a_host_that_lacks_a_part_stays_joining_until_it_has_it_or_is_removed() {
    let world = World::new(5);
    let [first, _second, _third] = Movable::bootstrap(&world);
    let lacking = world.start(newcomer(4));
    let _list = world.time.run(Node::<Numbers>::on(&lacking, "list")).unwrap();

    let error = world.time.run(first.host.add(NodeId(4), "10.0.0.4:7100")).unwrap_err();
    assert_has(error, "`carts`: at n4, the part is not open");
    assert_has(world.part(&first.host, "log"), "are n1, n2, n3, and should be n1, n2, n3, n4");
    assert_has(probe(&world, &lacking, "/readyz").unwrap_err(), "joining");

    // It blocks no other change.
    let _fifth = Movable::start(&world, newcomer(5));
    add(&world, &first, 5);
    world.crash(4);
    world.time.run(first.host.force_remove(NodeId(4))).unwrap();
    first.assert_settled(&world, &[1, 2, 3, 5], 1);
}

#[test]
fn a_reader_counts_in_no_majority() {
    let world = World::new(6);
    let [first, _second, _third] = Movable::bootstrap(&world);
    let readers = [4, 5].map(|id| Movable::start(&world, newcomer(id)));
    for id in [4, 5] {
        world.time.run(first.host.add_reader(NodeId(id), format!("10.0.0.{id}:7100"))).unwrap();
    }
    assert_eq!(world.time.run(readers[0].list.status()).unwrap().membership.learners.len(), 2);
    assert_eq!(world.part(&first.host, "carts").members.len(), 5);
    assert_eq!(world.part(&first.host, "store").members.len(), 3);

    for id in 3..=5 {
        world.crash(id);
    }
    world.time.run(first.host.force_remove(NodeId(5))).unwrap();
}

#[test]
fn a_new_part_does_not_stop_a_rolling_upgrade() {
    let world = World::new(7);
    let _former = Movable::bootstrap(&world);
    let mut upgraded = Vec::new();
    for id in [3, 2, 1] {
        world.crash(id);
        world.pass(7);
        for (host, _) in &upgraded {
            assert_eq!(probe(&world, host, "/readyz"), Ok(()), "while n{id} is down");
        }

        let host = Movable::start(&world, config(id)).host;
        let part = world.time.run(Node::<Numbers>::on(&host, "new")).unwrap();
        world.pass(8);
        assert_eq!(probe(&world, &host, "/readyz"), Ok(()));
        assert_eq!(probe(&world, &host, "/readyz/new").is_ok(), id == 1);
        upgraded.push((host, part));
    }
    world.time.run(upgraded[0].1.write(1)).unwrap();
}

#[test]
fn hosts_recover_in_any_order_and_in_spite_of_a_crash() {
    for order in [[2, 3, 4], [4, 3, 2], [3, 4, 2]] {
        let world = World::new(8);
        let open = |id| {
            let host = world.start(config_among(id, &[2, 3, 4]));
            (world.time.run(Node::<Numbers>::on(&host, "list").boxed()).unwrap(), host)
        };
        let founders = [1, 2, 3].map(|id| world.start(config(id)));
        let lists =
            founders.each_ref().map(|it| world.time.run(Node::<Numbers>::on(it, "list")).unwrap());
        world.pass(10);
        let _fourth = open(4);
        world.time.run(founders[1].add(NodeId(4), "10.0.0.4:7100")).unwrap();
        world.time.run(founders[1].remove(NodeId(1))).unwrap();
        world.time.run(lists[1].write(1)).unwrap();

        world.crash(4);
        for id in 1..=3 {
            world.lose(id, &DISKS);
        }
        for id in order {
            world.builder(config_among(id, &[2, 3, 4])).recover(Some(NodeId(4)), &[]).unwrap();
        }

        // The first start of the survivor ends before it has opened its part.
        let _interrupted = world.start(config_among(4, &[2, 3, 4]));
        world.crash(4);
        let hosts = order.map(open);
        for (list, host) in &hosts {
            wait_until(&world, host, |status| {
                status.changes.is_empty() && status.parts[0].is_ready
            });
            assert_eq!(probe(&world, host, "/readyz"), Ok(()));
            assert_eq!(world.time.run(list.status()).unwrap().membership.voters.len(), 3);
            assert_eq!(world.disk(host.node().0, "_host").content("host.recover"), None);
        }
    }
}

#[test]
fn one_of_two_hosts_recovers_only_the_record() {
    let world = World::new(9);
    let open = |id| {
        let host = world.start(config_among(id, &[1, 2]));
        let carts = world.time.run(quorate::crdt::Replicated::on(&host, "carts")).unwrap();
        (host, carts)
    };
    let [(first, carts), _second] = [1, 2].map(open);
    world.pass(10);
    world.crash(2);
    assert_has(world.time.run(first.force_remove(NodeId(2))).unwrap_err(), "recover --hosts");
    assert_has(world.time.run(carts.remove_member(NodeId(2))).unwrap_err(), "recover --hosts");

    world.crash(1);
    world.builder(config_among(1, &[1, 2])).recover(Some(NodeId(1)), &["_host"]).unwrap();
    let (first, carts) = open(1);
    world.time.run(first.force_remove(NodeId(2))).unwrap();
    assert_eq!(world.time.run(carts.members()).unwrap().len(), 1);
}

#[test]
fn a_stopped_member_is_reported_as_silent_and_not_as_a_stranger() {
    let world = World::new(10);
    let [first, _second, _third] = Movable::bootstrap(&world);
    let _fourth = Movable::start(&world, newcomer(4));
    add(&world, &first, 4);
    world.crash(4);
    for _ in 0..10 {
        world.pass(1);
        let status = world.part(&first.host, "list");
        assert!(!status.to_string().contains("add it"), "{status}");
    }
    assert!(world.part(&first.host, "list").unreachable.contains_key(&NodeId(4)));
}

#[test]
fn a_host_that_stops_hands_its_log_over() {
    let world = World::new(11);
    let [first, second, _third] = Movable::bootstrap(&world);
    world.time.run(first.host.stop());
    assert_eq!(second.log.status().log.primary, Some(NodeId(2)));
}
