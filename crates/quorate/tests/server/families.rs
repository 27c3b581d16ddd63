//! The typed handles of other crates as parts.

mod accidents;
mod changes;
mod copies;
mod declared;
mod introduction;
mod losses;
mod members;
mod movable;
mod real_time;
mod recovery;
mod refusals;
mod sagas;
mod scheduled;
#[cfg(feature = "toml")]
mod upgrades;

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::join_all;
use parking_lot::Mutex;
use quorate::consensus::Register;
use quorate::crdt::{Replicated, Value};
use quorate::host::HostBuilder;
use quorate::replication::{Index, Replica, Store};
use quorate::transactions::{Participant, Resource};
use quorate::{Bytes, Certainty as _, Config, Host, NodeId};
use quorate_crdt::OrSet;
use quorate_membership::Cluster;
use quorate_replication::Copies;
use quorate_transactions::saga::{self, Definition, SagaId, Sagas};
use quorate_wal::RecordStore;
use serde::{Deserialize, Serialize};

use crate::server::world::{World, config};

/// A host with one part of each kind.
struct Service {
    host: Host,
    register: Register<u8>,
    log: Replica,
    store: Store,
    carts: Replicated,
    bank: Participant<Receipts>,
    sagas: Sagas,
    cluster: Cluster,
}

#[derive(Default, Deserialize, Serialize)]
struct Receipts(Vec<u8>);

impl Resource for Receipts {
    type Work = u8;

    fn prepare(&self, _: &u8, _: &[u8]) -> bool {
        true
    }

    fn commit(&mut self, work: u8) {
        self.0.push(work);
    }
}

impl Service {
    async fn on(host: Host) -> Self {
        let step = |_| async { Ok(Bytes::new()) };
        Self {
            register: Register::on(&host, "register").await.unwrap(),
            log: Replica::on(&host, "log").await.unwrap(),
            store: Store::on(&host, "store").await.unwrap(),
            carts: Replicated::on(&host, "carts").await.unwrap(),
            bank: Participant::on(&host, "bank").await.unwrap(),
            sagas: Sagas::on(&host, "sagas", trips(), step).await.unwrap(),
            cluster: Cluster::on(&host).await.unwrap(),
            host,
        }
    }

    fn build(world: &World, builder: HostBuilder) -> Self {
        // The box needs a future that is `Send`.
        world.time.run(Self::on(world.start_with(builder)).boxed())
    }

    fn start(world: &World, config: Config) -> Self {
        Self::build(world, world.builder(config))
    }

    fn cart(&self) -> Value<OrSet<u8>> {
        self.carts.value("cart")
    }

    /// Checks that each replicated part has the writes from 1 to `last`.
    async fn assert_copies(&self, last: u8) {
        assert_eq!(self.register.read().await.unwrap().value, Some(last));
        assert_eq!(self.log.read(Index(1)).await.unwrap().len(), usize::from(last));
        assert_eq!(self.store.scan(None, 99).await.unwrap().len(), usize::from(last));
        assert_eq!(self.cart().read(OrSet::len).await, Ok(usize::from(last)));
    }

    async fn assert_complete(&self, last: u8) {
        let status = self.host.status().await;
        assert!(status.parts.iter().all(|part| part.is_ready), "{status}");

        self.assert_copies(last).await;
        assert_eq!(self.bank.read(|it| it.0.clone()).await, Ok((1..=last).collect()));
        assert!(self.sagas.progress(SagaId(1)).await.unwrap().is_some());
        assert_eq!(self.cluster.members().len(), 3);
    }
}

fn trips() -> saga::Config {
    saga::Config::new([Definition::new("trip").step("flight", &[])])
}

fn bootstrap(world: &World) -> [Service; 3] {
    let services = [1, 2, 3].map(|id| Service::start(world, config(id)));
    world.pass(10);
    world.time.run(write(&services, 1));
    world.pass(3);
    services
}

async fn write(services: &[Service; 3], number: u8) {
    try_write(services, number).await.unwrap();
}

async fn try_write(services: &[Service; 3], number: u8) -> Result<(), quorate::Error> {
    let first = &services[0];
    first.register.write(number).await?;
    let primary = first.log.primary().await?;
    let primary = services.iter().find(|it| it.host.node() == primary).unwrap();
    primary.log.append(vec![number].into(), Copies::All).await?;
    first.store.put([number], "value", Copies::All).await?;
    first.cart().write(move |cart| cart.add(number)).await?;
    first.bank.transact([1, 2, 3].map(|id| (NodeId(id), number))).await?;
    for service in services {
        service.sagas.start(SagaId(number.into()), "trip", "").await?;
    }
    Ok(())
}

#[test]
fn one_error_keeps_the_certainty_of_each_part() {
    let world = World::new(21);
    let services = bootstrap(&world);
    world.crash(2);
    world.crash(3);
    let error = world.time.run(try_write(&services, 2)).unwrap_err();
    assert!(!error.is_definite() && !error.is_permanent(), "{error}");

    let too_large = world.time.run(services[0].store.put("key", vec![0; 2 << 20], Copies::One));
    let error = quorate::Error::from(too_large.unwrap_err());
    assert!(error.is_definite() && error.is_permanent(), "{error}");
}

#[track_caller]
fn assert_has(found: impl ToString, text: &str) {
    let found = found.to_string();
    assert!(found.contains(text), "{found}");
}

#[test]
fn all_kinds_survive_crashes_and_repeat_from_a_seed() {
    let run = || {
        let world = World::new(1);
        let mut services = bootstrap(&world);
        for (index, id) in [1, 2, 3].into_iter().enumerate() {
            world.crash(id);
            world.pass(5);
            services[index] = Service::start(&world, config(id));
            world.pass(10);
        }

        // Above 30 futures, `join_all` polls in the order of the wakes.
        let woken = Mutex::new(Vec::new());
        let note = |reader| woken.lock().push(reader);
        let readers = (0..40).map(|it| services[0].log.read(Index(2)).map(move |_| note(it)));
        world.time.run(futures::future::join(join_all(readers), write(&services, 2)));
        world.pass(3);
        world.time.run(join_all(services.iter().map(|it| it.assert_complete(2))));

        let metrics = world.time.run(services[0].host.metrics());
        assert_has(&metrics, "quorate_store_keys{part=\"store\"} 2");
        assert_documented(&metrics);
        let files = PARTS.map(|name| files_of(&world.disk(1, name)));
        (world.time.now(), world.network.stats(), metrics, woken.into_inner(), files)
    };
    assert!(run() == run());
}

fn assert_documented(metrics: &str) {
    let manual = include_str!("../../../../docs/monitoring.md");
    for line in metrics.lines().filter_map(|line| line.strip_prefix("# TYPE quorate_")) {
        let (name, _) = line.split_once(' ').unwrap();
        assert!(manual.contains(name), "the manual lacks {name}");
    }
}

#[test]
fn all_kinds_run_on_a_transport_and_a_storage_of_the_user() {
    let world = World::new(2);
    let start = |id| {
        let disks: BTreeMap<_, _> = PARTS
            .iter()
            .chain(&["_host", "members"])
            .map(|name| (*name, world.disk(id, name)))
            .collect();
        let open = move |name: &str| {
            let opened =
                RecordStore::open_inline(disks[name].clone(), quorate_wal::Config::default());
            Ok(opened.unwrap().0)
        };
        let builder = world.builder(config(id)).transport(world.network.join(NodeId(id)));
        Service::build(&world, builder.storage(open))
    };
    let mut services = [1, 2, 3].map(start);
    world.pass(10);
    world.time.run(write(&services, 1));

    world.crash(3);
    services[2] = start(3);
    world.pass(20);
    world.time.run(services[2].assert_complete(1));
    assert_eq!(services[2].cluster.address().to_string(), "[100::3]:1");
}

#[test]
fn an_authority_is_asked_only_after_the_release() {
    let world = World::new(3);
    let stored = Arc::new(Mutex::new(None));
    let start = |id| {
        let stored = Arc::clone(&stored);
        let authority = move |proposed: quorate_replication::primary::Roles| {
            let mut stored = stored.lock();
            let roles = stored.get_or_insert_with(|| proposed.clone());
            _ = roles.compare_and_set(proposed);
            std::future::ready(Ok::<_, String>(roles.clone()))
        };
        let host = world.start(config(id));
        world.time.run(Replica::on_with_authority(&host, "log", |_| {}, authority).boxed()).unwrap()
    };
    let first = start(1);
    world.pass(15);
    assert_eq!(*stored.lock(), None);

    let _others = [2, 3].map(start);
    world.pass(10);
    assert_eq!(world.time.run(first.append("a".into(), Copies::All)).unwrap().copies, 3);
}

fn files_of(disk: &quorate_sim::Disk) -> BTreeMap<String, Vec<u8>> {
    let names = quorate_core::Disk::list(disk).unwrap().into_iter();
    names.map(|name| (name.clone(), disk.content(&name).unwrap())).collect()
}

/// The parts with a directory.
const PARTS: [&str; 6] = ["register", "log", "store", "carts", "bank", "sagas"];
