//! Writes that a host refuses, because no peer would take them or its directory is in doubt.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::time::Duration;

use quorate::host::RequestError;
use quorate::{Bytes, Certainty as _, Host, NodeId};
use quorate_core::Timer as _;
use quorate_crdt::{BoundedCounter, LwwRegister, NotEnough};
use quorate_replication::Copies;
use quorate_sim::Op;

use super::copies::{Shop, timed};
use super::{PARTS, Service, assert_has, bootstrap, files_of};
use crate::server::world::{World, config, config_among};

type Files = BTreeMap<String, Vec<u8>>;

fn install(world: &World, id: u64, part: &str, files: &Files) {
    world.lose(id, &[part]);
    for (name, bytes) in files {
        world.disk(id, part).install(name, bytes);
    }
}

fn stock(world: &World, shop: &Shop, count: u64) {
    let tickets = shop.carts.value::<BoundedCounter>("tickets");
    world.time.run(tickets.write(move |it| it.add(count))).unwrap();
}

async fn sell(shop: &Shop, count: u64) -> Result<Result<(), NotEnough>, RequestError> {
    shop.carts.value::<BoundedCounter>("tickets").write(move |it| it.subtract(count)).await
}

#[test]
fn a_restored_host_spends_nothing_until_a_peer_has_confirmed_its_directory() {
    let world = World::new(1);
    let [first, _second] = Shop::bootstrap(&world);
    stock(&world, &first, 12);
    let snapshot = files_of(&world.disk(1, "carts"));
    assert_eq!(world.time.run(sell(&first, 10)), Ok(Ok(())));
    world.pass(1);
    world.crash(2);

    install(&world, 1, "carts", &snapshot);
    let first = Shop::start(&world, config_among(1, &[1, 2]));
    world.pass(5);
    let (sold, took) = timed(&world, sell(&first, 10));
    assert!(sold.as_ref().is_err_and(|it| it.is_definite() && !it.is_permanent()), "{sold:?}");
    assert_eq!(took, Duration::ZERO);
    stock(&world, &first, 1);

    let _second = Shop::start(&world, config_among(2, &[1, 2]));
    world.time.run(first.carts.ready()).unwrap();
    assert_eq!(world.time.run(sell(&first, 10)), Ok(Err(NotEnough { have: 3, need: 10 })));
    assert_eq!(world.time.run(sell(&first, 3)), Ok(Ok(())));
}

#[test]
fn one_peer_confirms_an_intact_directory_and_an_old_copy_needs_all() {
    let world = World::new(2);
    let [first, _second, _third] = Shop::bootstrap(&world);
    stock(&world, &first, 10);
    let snapshot = files_of(&world.disk(1, "carts"));
    assert_eq!(world.time.run(sell(&first, 1)), Ok(Ok(())));
    world.pass(1);
    let newest = files_of(&world.disk(1, "carts"));
    world.crash(3);

    for (files, is_confirmed) in [(&newest, true), (&snapshot, false)] {
        install(&world, 1, "carts", files);
        let first = Shop::start(&world, config(1));
        world.pass(5);
        assert_eq!(world.time.run(sell(&first, 1)).is_ok(), is_confirmed);
    }
}

#[test]
fn a_cluster_of_one_spends_after_a_restart() {
    let world = World::new(3);
    let [only] = Shop::bootstrap(&world);
    stock(&world, &only, 10);
    world.crash(1);
    let only = Shop::start(&world, config_among(1, &[1]));
    assert_eq!(world.time.run(sell(&only, 10)), Ok(Ok(())));
}

/// Starts a copy of host 3 on machine 4.
fn start_clone(world: &World) -> Host {
    for part in PARTS.iter().chain(&["_host"]) {
        install(world, 4, part, &files_of(&world.disk(3, part)));
    }
    let mut settings = config(3);
    settings.peers.insert(NodeId(3), "10.0.0.4:7100".into());
    world.time.run(world.builder_on(4, settings).start()).unwrap()
}

#[test]
fn a_clone_takes_no_write_until_its_original_is_gone() {
    let world = World::new(4);
    let [first, _second, third] = bootstrap(&world);
    world.pass(10);
    let clone = world.time.run(Service::on(start_clone(&world)));
    let add =
        |service: &Service, item| world.time.run(service.cart().write(move |it| it.add(item)));

    assert_has(add(&clone, 7).unwrap_err(), "clone");
    assert_has(world.time.run(clone.bank.transact([(NodeId(3), 7)])).unwrap_err(), "clone");
    assert_has(world.time.run(clone.store.put("key", "", Copies::One)).unwrap_err(), "clone");
    let status = world.part(&clone.host, "carts");
    assert_has(status.reason.unwrap(), "clone");
    assert_has(status.warnings.concat(), "clone");
    add(&third, 3).unwrap();

    // The clone remembers the warning while it reaches no peer.
    for peer in [1, 2] {
        world.network.cut(NodeId(4), NodeId(peer));
    }
    world.pass(30);
    assert_has(add(&clone, 7).unwrap_err(), "clone");

    world.crash(3);
    world.network.heal();
    world.pass(60);
    add(&clone, 8).unwrap();
    world.pass(1);
    let cart = first.cart();
    let items = cart.read(|cart| cart.iter().copied().collect::<Vec<_>>());
    assert_eq!(world.time.run(items).unwrap(), [1, 3, 8]);
}

#[test]
fn a_removed_member_takes_no_write_after_a_restart_without_peers() {
    let world = World::new(5);
    let [first, _second, _third] = Shop::bootstrap(&world);
    let add = |shop: &Shop| world.time.run(shop.cart().write(|cart| cart.add(1)));
    world.crash(3);
    world.time.run(first.carts.remove_member(NodeId(3))).unwrap();
    world.pass(3);
    let third = Shop::start(&world, config(3));
    world.pass(10);
    assert_has(add(&third).unwrap_err(), "removed");
    assert_eq!(world.disk(3, "carts").durable_content("REJECTED").unwrap(), b"1\n");

    let restart_alone = || {
        for id in [1, 2, 3] {
            world.crash(id);
        }
        Shop::start(&world, config(3))
    };
    let third = restart_alone();
    assert_has(add(&third).unwrap_err(), "removed");
    assert_has(world.part(&third.host, "carts").reason.unwrap(), "removed");

    // The first hello of a restarted peer has no rejection.
    let first = Shop::start(&world, config(1));
    for _ in 0..2000 {
        add(&third).unwrap_err();
        world.time.run(world.time.timer().sleep_until(world.time.now() + Duration::from_millis(1)));
    }

    let _second = Shop::start(&world, config(2));
    world.time.run(first.carts.add_member(NodeId(3), "10.0.0.3:7100")).unwrap();
    world.pass(10);
    add(&third).unwrap();
    add(&restart_alone()).unwrap();
}

#[test]
fn the_first_write_without_a_file_handle_names_the_cause() {
    let world = World::new(6);
    let [only] = Shop::bootstrap(&world);
    let disk = world.disk(1, "carts");
    for nth in 1..100 {
        disk.fail(Op::Create, nth, ErrorKind::Other);
    }
    let text = only.carts.value::<LwwRegister<String>>("text");
    let write = || world.time.run(text.write(|it| it.set("x".repeat(1 << 20))));

    let unknown = (0..200).find_map(|_| write().err()).unwrap();
    assert!(!unknown.is_definite());
    assert_has(unknown, "ulimit -n");
    let refused = write().unwrap_err();
    assert!(refused.is_definite() && !refused.is_permanent());
    assert_has(refused, "ulimit -n");

    disk.fail_no_more();
    world.pass(1);
    write().unwrap();
}

#[test]
fn a_log_and_a_store_without_a_file_handle_name_the_cause() {
    let world = World::new(7);
    let only = Service::start(&world, config_among(1, &[1]));
    world.pass(10);
    for part in ["log", "store"] {
        for nth in 1..1000 {
            world.disk(1, part).fail(Op::Create, nth, ErrorKind::Other);
        }
    }

    // The write that needs the file has an unknown outcome, and the next one is refused.
    let data = Bytes::from(vec![7; 512 << 10]);
    let append = |_| world.time.run(only.log.append(data.clone(), Copies::One)).err();
    assert_has((0..400).filter_map(append).find(|it| it.is_definite()).unwrap(), "ulimit -n");
    let put = |_| world.time.run(only.store.put("key", data.clone(), Copies::One)).err();
    assert_has((0..400).filter_map(put).find(|it| it.is_definite()).unwrap(), "ulimit -n");
}
