//! Removals that would lose data.

use std::time::Duration;

use futures::future::select;
use quorate::NodeId;
use quorate_core::{Runtime as _, Timer as _};
use quorate_transactions::saga::SagaId;

use super::{PARTS, Service, assert_has, bootstrap};
use crate::server::world::{World, config, config_among};

fn add_fourth(world: &World, first: &Service) -> Service {
    let fourth = Service::start(world, config_among(4, &[1, 2, 3, 4]));
    world.time.run(first.host.add(NodeId(4), "10.0.0.4:7100")).unwrap();
    world.pass(3);
    fourth
}

#[test]
fn a_coordinator_stays_until_its_decisions_are_delivered() {
    let world = World::new(1);
    let [first, second, _third] = bootstrap(&world);
    let fourth = add_fourth(&world, &first);

    // n2 votes, and dies before it hears the decision.
    let transaction = Box::pin(fourth.bank.transact([1, 2].map(|id| (NodeId(id), 7))));
    let has_voted = Box::pin(async {
        while first.bank.read(|receipts| receipts.0.len()).await == Ok(1) {
            if !second.bank.in_doubt().await.unwrap().is_empty() {
                world.network.cut(NodeId(4), NodeId(2));
            }
            world.time.timer().sleep_until(world.time.now() + Duration::from_micros(100)).await;
        }
    });
    world.time.run(select(transaction, has_voted));
    world.crash(2);
    world.network.heal();

    let refusal = world.time.run(first.host.remove(NodeId(4))).unwrap_err();
    assert_has(refusal, "`bank`: 1 of its transactions have not ended");

    let second = Service::start(&world, config(2));
    world.pass(30);
    world.time.run(first.host.remove(NodeId(4))).unwrap();
    assert_eq!(world.time.run(second.bank.read(|receipts| receipts.0.clone())), Ok(vec![1, 7]));
}

#[test]
fn only_force_gives_up_a_resource_and_the_record_names_it() {
    let world = World::new(2);
    let [first, second, _third] = bootstrap(&world);
    let fourth = add_fourth(&world, &first);
    world.time.run(first.bank.transact([(NodeId(4), 7)])).unwrap();

    let loss = "`bank`: it has the only copy of its resource";
    assert_has(world.time.run(first.host.remove(NodeId(4))).unwrap_err(), loss);
    world.pass(1);
    world.time.run(fourth.bank.transact([(NodeId(4), 8)])).unwrap();

    assert_has(world.time.run(first.host.force_remove(NodeId(4))).unwrap(), loss);
    world.pass(1);
    assert_eq!(world.time.run(second.host.status()).losses, [format!("n4: {loss}")]);
}

#[test]
fn a_host_still_drains_after_a_restart_without_its_peers() {
    let world = World::new(3);
    let [first, _second, _third] = bootstrap(&world);
    let fourth = add_fourth(&world, &first);

    // Without n3, the removal cannot end.
    world.crash(3);
    let host = first.host;
    world.network.runtime(NodeId(1)).spawn(async move { _ = host.remove(NodeId(4)).await });
    world.pass(2);
    assert_has(world.time.run(fourth.host.status()), "n4 is draining");
    for id in [1, 2, 4] {
        world.crash(id);
    }

    let fourth = Service::start(&world, config_among(4, &[1, 2, 3, 4]));
    assert_has(world.time.run(fourth.sagas.submit(SagaId(9), "trip", "")).unwrap_err(), "removed");
    assert_has(world.time.run(fourth.cart().write(|_| ())).unwrap_err(), "removed");
    assert_has(world.time.run(fourth.bank.transact([(NodeId(4), 1)])).unwrap_err(), "removed");

    let [first, _second, _third] = [1, 2, 3].map(|id| Service::start(&world, config(id)));
    world.pass(60);
    let status = world.time.run(first.host.status());
    assert!(status.hosts.len() == 3 && status.changes.is_empty(), "{status}");
}

#[test]
fn a_host_has_not_left_a_part_that_no_host_has_opened() {
    let world = World::new(4);
    let [first, _second, _third] = bootstrap(&world);
    let _fourth = add_fourth(&world, &first);
    let host = first.host.clone();
    world.network.runtime(NodeId(1)).spawn(async move { _ = host.remove(NodeId(4)).await });
    while !world.time.run(first.host.status()).to_string().contains("n4 is leaving") {
        world.time.advance(Duration::from_micros(100));
    }
    for id in 1..=4 {
        world.crash(id);
    }

    let without_parts = [1, 2, 3].map(|id| world.start(config(id)));
    world.pass(30);
    assert_has(world.time.run(without_parts[0].status()), "is open at no host that answers");
}

#[test]
fn only_the_first_empty_disks_after_a_removal_are_no_loss() {
    let world = World::new(5);
    let [first, _second, _third] = bootstrap(&world);
    let wipe = || world.lose(4, &[&PARTS[..], &["_host"]].concat());
    let are_ready =
        |it: &Service| ["bank", "sagas"].map(|name| world.part(&it.host, name).is_ready);
    let _former = add_fourth(&world, &first);
    world.pass(10);
    world.time.run(first.host.remove(NodeId(4))).unwrap();

    wipe();
    let returned = add_fourth(&world, &first);
    world.pass(10);
    assert_eq!(are_ready(&returned), [true; 2]);

    wipe();
    let wiped = Service::start(&world, config_among(4, &[1, 2, 3, 4]));
    world.pass(10);
    assert_eq!(are_ready(&wiped), [false; 2]);
}
