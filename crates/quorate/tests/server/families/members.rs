//! Hosts that come and go.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{join, select};
use quorate::NodeId;
use quorate::crdt::Replicated;
use quorate_core::Timer as _;
use quorate_crdt::OrSet;
use quorate_transactions::saga::SagaId;

use super::{Service, assert_has, bootstrap};
use crate::server::world::{World, config, config_among};

#[test]
fn a_new_host_keeps_its_writes_to_itself_until_it_is_added() {
    let world = World::new(1);
    let _services = bootstrap(&world);
    let fourth = Service::start(&world, config_among(4, &[1, 2, 3, 4, 5]));
    world.pass(5);
    world.crash(1);
    let host = world.start(config_among(1, &[1, 2, 3, 4]));
    world.pass(5);
    let first = world.time.run(Service::on(host));
    world.pass(10);

    assert_has(world.part(&fourth.host, "carts").reason.unwrap(), "add n4 to that cluster");
    world.time.run(fourth.cart().write(|cart| cart.add(4))).unwrap();
    world.pass(5);
    for service in [&first, &fourth] {
        assert_eq!(world.time.run(service.cart().read(OrSet::len)), Ok(1));
    }

    world.time.run(first.carts.add_member(NodeId(4), "10.0.0.4:7100")).unwrap();
    world.pass(10);
    assert!(world.part(&fourth.host, "carts").is_ready);
    for service in [&first, &fourth] {
        assert_eq!(world.time.run(service.cart().read(OrSet::len)), Ok(2));
    }
    assert_eq!(world.time.run(fourth.carts.members()).unwrap().len(), 4);
}

#[test]
fn a_coordinator_that_is_no_host_any_more_is_named_and_can_still_decide() {
    let world = World::new(2);
    let services = bootstrap(&world);
    world.crash(2);
    let transaction = services[2].bank.transact([(NodeId(1), 2), (NodeId(2), 2)]).boxed();
    let timer = world.time.timer();
    let soon = timer.sleep_until(timer.now() + Duration::from_millis(500)).boxed();
    world.time.run(select(transaction, soon));
    world.crash(3);
    world.crash(1);

    let [first, _second] = [1, 2].map(|id| Service::start(&world, config(id)));
    world.pass(5);
    world.time.run(first.host.force_remove(NodeId(3))).unwrap();
    world.pass(2);
    assert_has(world.part(&first.host, "bank"), "coordinator n3 has been removed");
    assert_has(world.time.run(first.bank.transact([(NodeId(3), 3)])).unwrap_err(), "not among");

    let _third = Service::start(&world, config(3));
    world.pass(40);
    assert!(world.time.run(first.bank.in_doubt()).unwrap().is_empty());
}

#[test]
fn gossip_spreads_keys_and_notices_a_crash_and_a_stop() {
    let world = World::new(3);
    let [first, second, third] = bootstrap(&world);
    third.cluster.set("zone", "west".into()).unwrap();
    world.pass(3);
    assert_eq!(first.cluster.get(NodeId(3), "zone"), Some("west".into()));
    assert_eq!(first.cluster.members()[2].address.to_string(), "10.0.0.3:7100");

    world.crash(3);
    world.pass(40);
    assert_eq!(first.cluster.members().len(), 2);
    world.time.run(second.host.stop());
    assert_eq!(first.cluster.members().len(), 1);
}

#[test]
fn all_kinds_follow_an_added_and_a_removed_host() {
    let world = World::new(4);
    let [first, _second, _third] = bootstrap(&world);
    let fourth = Service::start(&world, config_among(4, &[1, 2, 3, 4]));
    for _ in 0..2 {
        world.time.run(first.host.add(NodeId(4), "10.0.0.4:7100")).unwrap();
        assert_eq!(world.time.run(fourth.cart().read(OrSet::len)), Ok(1));
    }
    world.pass(10);
    world.time.run(fourth.bank.transact([(NodeId(1), 1)])).unwrap();
    assert_eq!(first.cluster.members().len(), 4);

    world.time.run(fourth.cart().write(|cart| cart.add(2))).unwrap();
    for _ in 0..2 {
        world.time.run(first.host.remove(NodeId(4))).unwrap();
    }
    world.pass(40);
    assert_eq!(world.time.run(first.cart().read(OrSet::len)), Ok(2));
    assert_has(world.time.run(fourth.cart().write(|_| ())).unwrap_err(), "removed");
    assert_has(world.time.run(fourth.bank.transact([(NodeId(1), 1)])).unwrap_err(), "removed");
    assert_eq!(first.cluster.members().len(), 3);

    world.crash(3);
    world.pass(30);
    let refusal = world.time.run(first.host.remove(NodeId(3))).unwrap_err();
    for name in ["bank", "carts", "register", "sagas", "store"] {
        assert_has(&refusal, &format!("`{name}`: "));
    }
}

#[test]
fn a_member_that_has_never_answered_is_not_removed_without_force() {
    let world = World::new(17);
    let [first, _second, _third] = bootstrap(&world);
    world.time.run(first.carts.add_member(NodeId(4), "10.0.0.4:7100")).unwrap();
    world.pass(3);

    let refusal = world.time.run(first.host.remove(NodeId(4))).unwrap_err();
    assert_has(refusal, "`carts`: n4 may have the only copy");
    assert_eq!(world.time.run(first.carts.members()).unwrap().len(), 4);
}

#[test]
fn a_host_whose_values_are_stopped_or_unopened_is_not_removed_without_force() {
    let world = World::new(18);
    let [(first, _carts), _second, (_third, carts)] = [1, 2, 3].map(|id| {
        let host = world.start(config(id));
        let carts = world.time.run(Replicated::on(&host, "carts")).unwrap();
        (host, carts)
    });
    world.pass(10);

    world.time.run(carts.stop());
    assert_has(
        world.time.run(first.remove(NodeId(3))).unwrap_err(),
        "`carts`: n3 may have the only copy",
    );

    world.crash(3);
    let _without_carts = world.start(config(3));
    world.pass(10);
    assert_has(
        world.time.run(first.remove(NodeId(3))).unwrap_err(),
        "`carts`: n3 may have the only copy",
    );
}

#[test]
fn a_removed_host_takes_no_work_after_a_restart() {
    let world = World::new(15);
    let [first, _second, _third] = bootstrap(&world);
    world.time.run(first.host.force_remove(NodeId(3))).unwrap();
    let assert_refuses = |removed: &Service| {
        assert_has(world.time.run(removed.cart().write(|_| ())).unwrap_err(), "removed");
        let submitted = world.time.run(removed.sagas.submit(SagaId(9), "trip", ""));
        assert_has(submitted.unwrap_err(), "removed");
        assert_has(world.time.run(removed.host.status()), "this host was removed");
    };

    for id in [1, 2, 3] {
        world.crash(id);
    }
    assert_refuses(&Service::start(&world, config(3)));

    // Without its own files, it learns of the removal from its peers.
    let _peers = [1, 2].map(|id| Service::start(&world, config(id)));
    world.lose(3, &["_host", "carts"]);
    assert_refuses(&Service::start(&world, config(3)));
}

#[test]
fn a_host_that_was_removed_while_down_takes_no_write() {
    for peers_run_the_part in [true, false] {
        let world = World::new(16);
        let open = |config| {
            let host = world.start(config);
            (world.time.run(Replicated::on(&host, "carts")).unwrap(), host)
        };
        let [(carts, first), _second, _third] = [1, 2, 3].map(|id| open(config(id)));
        world.pass(10);
        world.crash(3);
        world.time.run(carts.remove_member(NodeId(3))).unwrap();
        world.pass(3);
        world.time.run(first.remove(NodeId(3))).unwrap();

        // Without a peer that rejects the part, only the hosts can tell of the removal.
        let restart = |id| {
            world.crash(id);
            world.start(config(id))
        };
        let _starting = (!peers_run_the_part).then(|| [1, 2].map(restart));

        let cart = open(config(3)).0.value::<OrSet<u8>>("cart");
        assert_has(world.time.run(cart.write(|cart| cart.add(1))).unwrap_err(), "removed");
    }
}

#[test]
fn a_removed_host_hands_over_each_write_that_it_has_acknowledged() {
    let world = World::new(14);
    let [first, _second, third] = bootstrap(&world);
    let before = world.time.run(first.cart().read(OrSet::len)).unwrap();

    let write_until_refused = async {
        let mut acknowledged = 0;
        for item in 100.. {
            if third.cart().write(move |cart| cart.add(item)).await.is_err() {
                break;
            }
            acknowledged += 1;
            world.time.timer().sleep_until(world.time.now() + Duration::from_millis(5)).await;
        }
        acknowledged
    };
    let (acknowledged, removed) =
        world.time.run(join(write_until_refused, first.host.force_remove(NodeId(3))));
    assert!(!removed.unwrap().contains("`carts`"));

    world.pass(10);
    assert!(acknowledged > 0);
    assert_eq!(world.time.run(first.cart().read(OrSet::len)), Ok(before + acknowledged));

    world.time.run(first.carts.add_member(NodeId(3), "10.0.0.3:7100")).unwrap();
    world.pass(10);
    world.time.run(third.cart().write(|cart| cart.add(7))).unwrap();
}
