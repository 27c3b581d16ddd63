//! Empty, old and full disks, and lost peers.

use quorate::replication::Index;
use quorate::{Bytes, Certainty as _, NodeId};
use quorate_crdt::OrSet;
use quorate_replication::Copies;
use quorate_replication::leaderless::Refused;
use quorate_transactions::saga::{SagaId, Sagas, StepError};

use super::{PARTS, Service, assert_has, bootstrap, files_of, trips, write};
use crate::server::world::{World, config, config_among};

#[test]
fn a_held_part_shows_no_data() {
    let world = World::new(1);
    let _former = bootstrap(&world);
    world.crash(2);
    world.crash(3);
    world.lose(1, &PARTS);
    let held = Service::start(&world, config(1));
    let remedy = "its directory is empty";
    world.time.run(async {
        assert_has(held.register.write(1).await.unwrap_err(), remedy);
        assert_has(held.log.read(Index(1)).await.unwrap_err(), remedy);
        assert_has(held.log.compact(Index(1)).await.unwrap_err(), remedy);
        assert!(held.log.primary().await.unwrap_err().is_definite());
        assert_has(held.cart().read(OrSet::len).await.unwrap_err(), remedy);
        assert_has(held.cart().changes().next().await.unwrap_err(), remedy);
        assert_has(held.bank.read(|_| ()).await.unwrap_err(), remedy);
        assert_has(held.sagas.submit(SagaId(1), "trip", "").await.unwrap_err(), remedy);
        assert_has(held.sagas.open().await.unwrap_err(), "held");

        assert_eq!(held.store.get("a", Copies::One).await, Err(Refused::Held.into()));
        assert_eq!(held.store.ready().await, Err(Refused::Held.into()));
        assert_has(held.store.status().await.unwrap(), remedy);
    });
}

#[test]
fn a_machine_is_replaced_under_its_id_and_not_under_a_new_one() {
    let world = World::new(2);
    let services = bootstrap(&world);
    world.lose(3, &PARTS);
    world.lose(3, &["_host"]);

    let fourth = Service::start(&world, config_among(4, &[1, 2, 4]));
    let remedy = "add n4 to that cluster";
    assert_has(world.time.run(fourth.register.read()).unwrap_err(), remedy);
    assert_has(world.time.run(fourth.log.read(Index(1))).unwrap_err(), remedy);
    assert_has(world.time.run(fourth.store.scan(None, 1)).unwrap_err(), "see its status");

    let mut moved = config(3);
    moved.peers.insert(NodeId(3), "10.0.0.3:7999".into());
    let third = Service::start(&world, moved);
    world.time.run(services[0].host.add(NodeId(3), "10.0.0.3:7999")).unwrap();
    world.pass(30);
    world.time.run(third.assert_copies(1));
    assert_eq!(unready_parts(&world, &third), ["bank", "sagas"]);
}

#[test]
fn an_old_copy_is_set_aside_and_rebuilt() {
    let world = World::new(3);
    let services = bootstrap(&world);
    let names = ["register", "log", "store", "carts", "bank"];
    let copies = names.map(|name| files_of(&world.disk(3, name)));
    world.time.run(write(&services, 2));
    world.pass(10);

    world.lose(3, &names);
    for (part, files) in names.iter().zip(copies) {
        for (name, bytes) in files {
            world.disk(3, part).install(&name, &bytes);
        }
    }
    let third = Service::start(&world, config(3));
    world.pass(30);

    assert_eq!(unready_parts(&world, &third), ["bank"]);
    world.time.run(third.assert_copies(2));
    let files = files_of(&world.disk(3, "log"));
    assert!(
        files.keys().any(|it| it.contains("aside") && it.contains("roles")),
        "{:?}",
        files.keys()
    );
}

#[test]
fn a_part_with_the_directory_of_another_cluster_takes_no_write() {
    let other = World::new(31);
    let _others = bootstrap(&other);
    let world = World::new(32);
    let [first, _second, _third] = bootstrap(&world);

    let names = ["store", "carts"];
    world.lose(3, &names);
    for part in names {
        for (name, bytes) in files_of(&other.disk(3, part)) {
            world.disk(3, part).install(&name, &bytes);
        }
    }
    let third = Service::start(&world, config(3));
    world.pass(10);

    assert_eq!(unready_parts(&world, &third), ["carts", "store"]);
    assert_has(world.time.run(third.cart().write(|_| ())).unwrap_err(), "another cluster");
    assert!(world.time.run(third.store.put("key", "value", Copies::One)).is_err());
    world.time.run(first.cart().write(|cart| cart.add(2))).unwrap();
}

#[test]
fn a_part_without_its_quorum_or_without_room_is_not_ready() {
    let world = World::new(4);
    let [first, _second, _third] = bootstrap(&world);
    world.crash(3);
    world.pass(30);
    assert_eq!(unready_parts(&world, &first), [""; 0]);

    world.crash(2);
    world.pass(30);
    assert_eq!(unready_parts(&world, &first), ["log", "register", "store"]);

    world.disk(1, "carts").set_capacity(0);
    let texts = first.carts.value::<OrSet<String>>("texts");
    let add = |number: u32| texts.write(move |it| it.add(number.to_string().repeat(9000)));
    assert!((0..999).any(|number| world.time.run(add(number)).is_err()));
    assert_has(world.part(&first.host, "carts").reason.unwrap(), "full");
}

#[test]
fn an_open_saga_continues_after_a_crash() {
    let world = World::new(5);
    let hosts = [1, 2, 3].map(|id| world.start(config(id)));
    let hang = |_| std::future::pending::<Result<Bytes, StepError>>();
    let sagas = world.time.run(Sagas::on(&hosts[0], "sagas", trips(), hang)).unwrap();
    world.time.run(sagas.submit(SagaId(1), "trip", "")).unwrap();
    assert_eq!(world.part(&hosts[0], "sagas").summary, "1 open sagas");

    world.crash(1);
    let first = Service::start(&world, config(1));
    world.pass(1);
    assert!(world.time.run(first.sagas.open()).unwrap().is_empty());
    assert!(world.time.run(first.sagas.progress(SagaId(1))).unwrap().is_some());
}

#[test]
fn all_kinds_are_restored_from_a_backup() {
    let world = World::new(7);
    let mut file = Vec::new();
    let services = bootstrap(&world);
    world.time.run(services[0].host.backup(&mut file)).unwrap();

    let later = World::new(8);
    let restored = [1, 2, 3].map(|id| {
        later.builder(config(id)).restore(std::io::Cursor::new(&file), &[]).unwrap();
        Service::start(&later, config(id))
    });
    later.pass(20);
    later.time.run(write(&restored, 2));
    later.pass(3);
    later.time.run(restored[2].assert_complete(2));
}

#[test]
fn all_kinds_recover_from_one_survivor() {
    let world = World::new(9);
    let _former = bootstrap(&world);
    world.crash(3);
    for id in [1, 2] {
        world.lose(id, &PARTS);
        world.lose(id, &["_host"]);
    }

    let services = [1, 2, 3].map(|id| {
        world.builder(config(id)).recover(Some(NodeId(3)), &[]).unwrap();
        let stored = if id == 3 { "* survivor\n_host survivor\n" } else { "* loss\n" };
        assert_eq!(world.disk(id, "_host").content("host.recover").unwrap(), stored.as_bytes());
        Service::start(&world, config(id))
    });
    world.pass(30);
    for service in &services {
        assert_eq!(unready_parts(&world, service), [""; 0]);
        world.time.run(service.assert_copies(1));
    }
}

#[cfg(feature = "tracing")]
#[test]
fn each_loss_and_return_of_a_peer_is_logged_once() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let subscriber =
        tracing_subscriber::fmt().with_ansi(false).with_writer(file.reopen().unwrap()).finish();
    // With a single subscriber, another thread could turn an event off for all.
    let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
    let _default = tracing::subscriber::set_default(subscriber);
    let count = |text| std::fs::read_to_string(&file).unwrap().matches(text).count();
    let changes = || ["peer is unreachable node=1 peer=3", "peer is back node=1 peer=3"].map(count);

    let world = World::new(6);
    let hosts = world.bootstrap();
    let before = changes();
    world.crash(3);
    world.pass(30);
    let _third = world.start_notes(config(3));
    world.pass(30);
    assert_eq!(changes(), before.map(|count| count + 1));

    world.time.run(hosts[0].0.stop());
    assert_eq!(["node has started node=1", "node has ended node=1"].map(count), [1, 1]);
}

fn unready_parts(world: &World, service: &Service) -> Vec<String> {
    let parts = world.time.run(service.host.status()).parts.into_iter();
    parts.filter(|part| !part.is_ready).map(|part| part.name).collect()
}
