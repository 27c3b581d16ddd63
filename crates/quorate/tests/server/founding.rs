//! How a cluster gets its identity, and how an empty host joins it.

use std::sync::atomic::Ordering;

use futures::future::join_all;
use quorate::consensus::Register;
use quorate::crdt::{OrSet, Replicated};
use quorate::host::{Founding, Init, RequestError};
use quorate::{Config, Host, Node, NodeId, WriteError};
use quorate_harness::Site;

use crate::server::notes::{add, all};
use crate::server::site::node_config;
use crate::server::world::{World, config, config_among};
use crate::site::Words;

/// Returns a world in which only the test calls `init`.
fn world(seed: u64) -> World {
    let world = World::new(seed);
    world.is_founded.store(true, Ordering::Relaxed);
    world
}

fn identities(world: &World, hosts: &[Host]) -> Vec<Option<u64>> {
    hosts.iter().map(|host| world.time.run(host.status()).identity).collect()
}

#[track_caller]
fn assert_reports(world: &World, host: &Host, text: &str) {
    let status = world.time.run(host.status()).to_string();
    assert!(status.contains(text), "{status}");
}

fn items(world: &World, node: &Replicated) -> usize {
    world.time.run(node.value::<OrSet<u64>>("set").read(OrSet::len)).unwrap()
}

fn insert(world: &World, node: &Replicated, item: u64) -> Result<(), RequestError> {
    world.time.run(node.value::<OrSet<u64>>("set").write(move |set| set.add(item))).map(drop)
}

#[test]
fn empty_hosts_wait_for_init_and_say_so() {
    for ids in [&[1][..], &[1, 2, 3]] {
        let world = world(1);
        let hosts = Vec::from_iter(ids.iter().map(|id| world.start(config_among(*id, ids))));
        let open = |host| world.time.run(Node::<Words>::on(host, "words")).unwrap();
        let nodes = Vec::from_iter(hosts.iter().map(open));
        let open = |host| world.time.run(Register::<u8>::on(host, "register")).unwrap();
        let registers = Vec::from_iter(hosts.iter().map(open));
        world.pass(60);

        assert_eq!(world.time.run(nodes[0].write("tea".to_owned())), Err(WriteError::NoLeader));
        let refusal = world.time.run(registers[0].write(1)).unwrap_err().to_string();
        assert!(refusal.contains("`quorate init`"), "{refusal}");
        let part = world.part(&hosts[0], "words");
        assert!(part.is_live && !part.is_ready);
        assert_reports(&world, &hosts[0], "`quorate init`");

        assert_eq!(world.time.run(hosts.last().unwrap().init()).unwrap(), Init::Founded);
        assert_eq!(world.time.run(nodes[0].write("tea".to_owned())), Ok(1));
        world.time.run(registers[0].write(1)).unwrap();
    }
}

#[test]
fn hosts_that_all_lose_their_disks_found_nothing() {
    let world = World::new(2);
    let _former = world.bootstrap();
    let hosts = [1, 2, 3].map(|id| {
        world.lose(id, &["notes", "_host"]);
        id
    });
    let hosts = hosts.map(|id| world.start_notes(config(id)));
    world.pass(60);

    assert!(world.time.run(add(&hosts[0].1, "lost")).is_err());
    assert_eq!(identities(&world, &hosts.map(|(host, _)| host)), [None; 3]);
}

#[test]
fn concurrent_and_repeated_calls_of_init_found_one_cluster() {
    for seed in 0..20 {
        let world = world(seed);
        let hosts = [1, 2, 3].map(|id| world.start(config(id)));
        let outcomes = world.time.run(join_all(hosts.iter().map(Host::init)));
        let founded = outcomes.into_iter().filter(|it| *it.as_ref().unwrap() == Init::Founded);
        assert_eq!(founded.count(), 1);

        let first = identities(&world, &hosts);
        assert!(first[0].is_some() && first.iter().all(|identity| *identity == first[0]));
        assert_eq!(world.time.run(hosts[1].init()).unwrap(), Init::Existed);
        assert_eq!(identities(&world, &hosts), first);
    }
}

#[test]
fn init_at_a_wiped_host_keeps_the_cluster_with_its_data() {
    let world = World::new(3);
    let former = world.bootstrap();
    world.time.run(add(&former[1].1, "kept")).unwrap();
    world.lose(1, &["notes", "_host"]);

    let (wiped, _) = world.start_notes(config(1));
    assert_eq!(world.time.run(wiped.init()).unwrap(), Init::Existed);
    let both = identities(&world, &[wiped, former[1].0.clone()]);
    assert_eq!(both[0], both[1]);
    assert_eq!(world.time.run(all(&former[1].1)), ["kept"]);
}

#[test]
fn init_needs_all_first_members_with_the_same_peers() {
    let world = world(4);
    let hosts = [1, 2].map(|id| world.start(config(id)));
    let silent = world.time.run(hosts[1].init()).unwrap_err().to_string();
    assert!(silent.contains("all first members must run: n3"), "{silent}");

    let _third = world.start(config_among(3, &[3, 4]));
    let different = world.time.run(hosts[1].init()).unwrap_err().to_string();
    assert!(different.contains("n3 has n3, n4"), "{different}");
    assert_eq!(identities(&world, &hosts), [None; 2]);
}

#[test]
fn init_founds_nothing_at_a_wiped_host_that_its_cluster_calls() {
    let world = World::new(11);
    let _hosts = world.bootstrap();
    world.lose(3, &["_host", "notes"]);

    let alone = world.start(config_among(3, &[3]));
    world.pass(10);
    let refusal = world.time.run(alone.init()).unwrap_err().to_string();
    assert!(refusal.contains("the cluster of n1 lists it"), "{refusal}");
}

#[test]
fn a_host_that_only_joins_is_no_first_member() {
    let world = world(4);
    let mut joining = config(3);
    joining.founding = Founding::Never;
    let hosts = [config(1), config(2), joining].map(|config| world.start(config));
    for host in &hosts {
        let refusal = world.time.run(host.init()).unwrap_err().to_string();
        assert!(refusal.contains("n3 is set to only join"), "{refusal}");
    }
    assert_eq!(identities(&world, &hosts), [None; 3]);
}

#[test]
fn only_settings_from_code_with_loopback_addresses_need_no_init() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("host.toml");
    std::fs::write(&path, "node = 1\ndata = 'a'\n[peers]\n1 = '127.0.0.1:0'\n").unwrap();
    let in_code = |name: &str, address: &str| {
        let mut config =
            Config::new(NodeId(1), directory.path().join(name), [(NodeId(1), address)]);
        config.listen = Some("127.0.0.1:0".to_owned());
        config
    };

    for (config, founds_itself) in [
        (Config::from_file(&path).unwrap(), false),
        (in_code("b", "db-1.internal:7100"), false),
        (in_code("c", "localhost:7100"), true),
        (in_code("d", "[::1]:7100"), true),
    ] {
        let identity = futures::executor::block_on(async {
            let host = Host::start(config).await.unwrap();
            let identity = host.status().await.identity;
            host.stop().await;
            identity
        });
        assert_eq!(identity.is_some(), founds_itself);
    }
}

#[test]
fn a_crdt_takes_local_writes_before_init_and_exchanges_them_afterwards() {
    let world = world(5);
    let start = |id| {
        let host = world.start(config(id));
        (world.time.run(Replicated::on(&host, "carts")).unwrap(), host)
    };
    let (early, _) = start(1);
    insert(&world, &early, 1).unwrap();
    world.crash(1);

    let nodes = [1, 2, 3].map(start);
    insert(&world, &nodes[1].0, 2).unwrap();
    world.pass(10);
    assert_eq!(items(&world, &nodes[2].0), 0);

    assert_eq!(world.time.run(nodes[2].1.init()).unwrap(), Init::Founded);
    world.pass(10);
    assert_eq!(nodes.each_ref().map(|(node, _)| items(&world, node)), [2; 3]);
}

#[test]
fn a_corrected_list_of_peers_leaves_no_member_behind() {
    let world = world(8);
    let start = |config| {
        let host = world.start(config);
        (world.time.run(Replicated::on(&host, "carts")).unwrap(), host)
    };
    let mistyped = start(config_among(3, &[1, 2, 3, 4]));
    insert(&world, &mistyped.0, 1).unwrap();
    world.crash(3);

    let nodes = [1, 2, 3].map(|id| start(config(id)));
    world.time.run(nodes[0].1.init()).unwrap();
    world.pass(10);
    for (node, _) in &nodes {
        assert_eq!(world.time.run(node.members()).unwrap().len(), 3);
        assert_eq!(items(&world, node), 1);
    }
}

#[test]
fn a_second_process_with_the_id_of_a_running_host_is_not_added() {
    let world = World::new(9);
    let members = world.bootstrap();
    let address = "10.0.0.4:7100";
    let mut settings = config(3);
    settings.peers.insert(NodeId(3), address.to_owned());
    let builder = Host::builder(settings).runtime(world.network.runtime(NodeId(4)));
    let _second = world.time.run(builder.disks(|_| Ok(quorate_sim::Disk::new())).start()).unwrap();

    let refusal = world.time.run(members[0].0.add(NodeId(3), address)).unwrap_err().to_string();
    assert!(refusal.contains("another process runs as n3"), "{refusal}");
}

#[test]
fn a_new_host_at_the_address_of_a_member_exchanges_nothing() {
    // Production calls the host after staging was founded, or while it is still empty.
    for is_founded_first in [true, false] {
        let world = world(6);
        let start = |config| {
            let host = world.start(config);
            (world.time.run(Replicated::on(&host, "carts")).unwrap(), host)
        };
        let production = [1, 2].map(|id| start(config_among(id, &[1, 2])));
        world.time.run(production[0].1.init()).unwrap();
        insert(&world, &production[0].0, 1).unwrap();
        world.pass(10);
        world.lose(2, &["carts", "_host"]);

        let staging = [2, 3].map(|id| start(config_among(id, &[2, 3])));
        insert(&world, &staging[0].0, 2).unwrap();
        if is_founded_first {
            assert_eq!(world.time.run(staging[0].1.init()).unwrap(), Init::Founded);
        }
        world.pass(30);

        assert_eq!(items(&world, &production[0].0), 1);
        let staged = staging.each_ref().map(|(node, _)| items(&world, node));
        if is_founded_first {
            assert_eq!(staged, [1, 1]);
            assert_reports(&world, &production[0].1, "n2: it belongs to another cluster");
            assert!(world.time.run(staging[0].1.status()).refused > 0);
        } else {
            assert_eq!(staged, [1, 0]);
            let refusal = world.time.run(staging[0].1.init()).unwrap_err().to_string();
            assert!(refusal.contains("the cluster of n1 lists it"), "{refusal}");
        }
    }
}

#[test]
fn an_empty_host_does_not_join_a_cluster_that_has_its_id_at_another_address() {
    let world = World::new(7);
    let _members = world.bootstrap();
    let mut settings = config(3);
    settings.peers.insert(NodeId(3), "10.0.0.4:7100".to_owned());
    let builder = Host::builder(settings).runtime(world.network.runtime(NodeId(4)));
    let stranger = world.time.run(builder.disks(|_| Ok(quorate_sim::Disk::new())).start()).unwrap();
    world.pass(30);

    assert_reports(&world, &stranger, "has not called it");
    assert_eq!(identities(&world, &[stranger]), [None]);
}

#[test]
fn hosts_of_two_clusters_ask_each_other_rarely() {
    let world = world(10);
    let hosts = [(1, "staging"), (2, "production")].map(|(id, cluster)| {
        let mut settings = config_among(id, &[1, 2]);
        cluster.clone_into(&mut settings.cluster);
        world.start_with(world.builder(settings).transport(world.network.join(NodeId(id))))
    });
    world.pass(10);
    assert_reports(&world, &hosts[0], "belongs to the cluster `production`");

    let before = world.network.stats().sent;
    world.pass(10);
    let frames = world.network.stats().sent - before;
    assert!((1..300).contains(&frames), "{frames} frames");
}

#[test]
fn a_host_that_its_peers_refuse_serves_nothing() {
    let staging = World::new(8);
    let hosts = staging.bootstrap();
    staging.time.run(add(&hosts[2].1, "of staging")).unwrap();

    let production = World::new(9);
    let _members = production.bootstrap();
    production.crash(3);
    staging.crash(3);
    for name in ["_host", "notes"] {
        production.mount(3, name, staging.disk(3, name));
    }

    let (host, notes) = production.start_notes(config(3));
    let refusal = production.time.run(notes.with(|_, _, _| ())).unwrap_err().to_string();
    assert!(refusal.contains("most hosts belong to another cluster"), "{refusal}");
    assert!(!production.part(&host, "notes").is_ready);
}

#[tokio::test]
async fn a_port_beyond_loopback_needs_tls_or_consent() {
    let site = Site::new();
    let config = node_config(&site, 1, &[1]);
    let ports: [fn(&mut Config) -> &mut Option<String>; 2] =
        [|config| &mut config.listen, |config| &mut config.client_address];

    for port in ports {
        let mut config = config.clone();
        *port(&mut config) = Some("0.0.0.0:0".to_owned());
        let error = Node::<Words>::start(config).await.unwrap_err();
        assert!(format!("{error:?}").contains("trusts_network"), "{error:?}");
        assert!(!site.directory(1).join("main").exists());
    }
}
