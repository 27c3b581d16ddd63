//! Parts in virtual time.

use std::time::Duration;

use quorate::coordination::{ConsistentCore, WorkQueue};
use quorate::host::AdminError;
use quorate::internal::{open_part, recover_node, restore_node};
use quorate::{Host, Machine, Node, NodeId, OnDisk, Query as _};
use quorate_redb::Redb;
use quorate_sim::Bandwidth;
use quorate_transport::any_runtime::AnyRuntime;

use super::kinds::{Handle, Items, KINDS, Kind};
use super::world::{World, address};
use crate::cluster::{Length, Text};

#[test]
fn crashes_and_partitions_lose_nothing_and_repeat_from_a_seed() {
    for kind in KINDS {
        assert_eq!(run_with_faults(kind, false), run_with_faults(kind, false), "{kind:?}");
    }
}

#[test]
#[ignore = "campaign"]
fn a_plain_transport_and_storage_lose_nothing_and_repeat_from_a_seed() {
    for kind in KINDS {
        assert_eq!(run_with_faults(kind, true), run_with_faults(kind, true), "{kind:?}");
    }
}

/// Returns a trace that depends on each message.
fn run_with_faults(kind: Kind, is_plain: bool) -> String {
    let mut world = World::new(7);
    world.is_plain = is_plain;
    let [first, second, third] = [1, 2, 3].map(|id| start(&world, id, kind));
    world.run(first.1.add(0)).unwrap();
    assert_eq!(world.run(second.1.count()).unwrap(), 1);

    world.isolate(3);
    world.run(second.1.add(1)).unwrap();
    world.network.heal();
    world.crash(1, first);
    world.run(third.1.add(2)).unwrap();
    world.crash(2, second);
    world.crash(3, third);

    let mut trace = String::new();
    for (host, handle) in &[1, 2, 3].map(|id| start(&world, id, kind)) {
        assert_eq!(world.run(handle.count()).unwrap(), 3, "{kind:?}");
        let status = world.run(host.status());
        assert!(status.parts[0].is_ready && status.parts[0].members.len() == 3, "{status}");
        trace += &format!("{status:?} {:?} {:?}", world.time.now(), world.network.stats());
    }
    trace
}

#[test]
fn founders_that_have_lost_their_directories_stay_held() {
    for kind in KINDS {
        let world = World::new(1);
        let machines = [1, 2, 3].map(|id| start(&world, id, kind));
        world.run(machines[0].1.add(0)).unwrap();
        for (id, machine) in (1..).zip(machines) {
            world.crash(id, machine);
            world.lose_disk(id, &kind.name());
        }

        let [(host, handle), _second, _third] = [1, 2, 3].map(|id| start(&world, id, kind));
        assert!(!can_write(&world, &handle), "{kind:?}");
        assert!(world.run(host.status()).to_string().contains("it is held"));
    }
}

#[test]
#[ignore = "campaign"]
fn a_sole_founder_that_has_lost_its_directory_founds_no_second_cluster() {
    for kind in KINDS {
        let mut world = World::new(2);
        world.parts.entry(kind.name()).or_default().members = Some([NodeId(1)].into());
        let hosts = [1, 2, 3].map(|id| world.start(id));
        world.pass(6);
        let [first, _second, _third] = hosts.map(|host| world.run(kind.open(&host)).unwrap());
        world.run(first.add(0)).unwrap();
        for id in [2, 3] {
            world.run(first.admit(NodeId(id), &address(id)));
        }
        world.pass(15);

        // The host learns that its peers run the part, and then loses contact with them.
        world.crash(1, first);
        world.lose_disk(1, &kind.name());
        let host = world.start(1);
        world.pass(1);
        world.isolate(1);
        let first = world.run(kind.open(&host)).unwrap();
        assert!(!can_write(&world, &first), "{kind:?}");

        // The stop discards the write, which is still waiting.
        world.run(first.stop());
        world.network.heal();
        let first = world.run(kind.open(&host)).unwrap();
        assert_eq!(world.run(first.count()).unwrap(), 1, "{kind:?}");
    }
}

#[test]
fn each_kind_follows_the_replacement_of_a_host() {
    for kind in KINDS {
        let world = World::new(6);
        let [first, second, third] = [1, 2, 3].map(|id| start(&world, id, kind));
        world.run(first.1.add(0)).unwrap();

        let fourth = start(&world, 4, kind);
        world.run(first.0.add(NodeId(4), &address(4))).unwrap();
        world.run(first.0.remove(NodeId(3))).unwrap();

        // Hosts 1 and 4 are a majority only after both changes.
        world.crash(3, third);
        world.crash(2, second);
        world.run(fourth.1.add(1)).unwrap();
        assert_eq!(world.run(first.1.count()).unwrap(), 2, "{kind:?}");
    }
}

#[test]
fn a_change_that_shards_refuse_reaches_no_other_part() {
    let world = World::new(7);
    let start_both = |id| {
        let (host, node) = start(&world, id, Kind::Node);
        let shards = world.run(Kind::Shards.open(&host)).unwrap();
        (host, node, shards)
    };
    let [(first, _, shards), _second, third] = [1, 2, 3].map(start_both);
    world.run(shards.add(0)).unwrap();
    let assert_refused = |outcome: Result<String, AdminError>, reason: &str| {
        let error = outcome.unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");

        let status = world.run(first.status());
        assert_eq!(status.hosts.len(), 3, "{status}");
        assert!(status.parts.iter().all(|part| part.members.len() == 3), "{status:?}");
    };
    assert_refused(world.run(first.remove(NodeId(3))), "a range needs 3 nodes");

    let _fourth = start_both(4);
    world.run(first.add(NodeId(4), address(4))).unwrap();
    world.pass(3);
    world.run(first.remove(NodeId(3))).unwrap();

    // The removed host returns under its id, and takes the place of another one.
    world.crash(3, third);
    let (_third, _, returned) = start_both(3);
    world.run(first.add(NodeId(3), address(3))).unwrap();
    world.pass(3);
    world.run(first.remove(NodeId(2))).unwrap();
    assert_eq!(world.run(returned.count()).unwrap(), 1);
}

#[test]
#[ignore = "campaign"]
fn a_large_snapshot_on_a_slow_link_causes_no_election_in_another_part() {
    let mut world = World::new(3);
    for name in ["source", "large"] {
        world.parts.entry(name.into()).or_default().members = Some([NodeId(1)].into());
    }
    world.parts.entry("small".into()).or_default().members = Some([NodeId(1), NodeId(2)].into());
    let hosts = [1, 2, 3].map(|id| world.start(id));
    world.pass(6);

    // A restore is the quickest way to a log that begins with a snapshot.
    let large = world.run(async {
        let source = Node::<Text>::on(&hosts[0], "source").await.unwrap();
        for _ in 0..4 {
            source.write("x".repeat(1_000_000)).await.unwrap();
        }
        let (opening, config) = open_part(&hosts[0], "large", "node", |_| {}).await.unwrap();
        restore_node(&config, &backup_of(&source).await[..]).unwrap();
        drop(opening);
        let first = Node::<Text>::on(&hosts[0], "large").await;
        [first.unwrap(), Node::on(&hosts[1], "large").await.unwrap()]
    });

    let small = [0, 1].map(|at| world.run(Node::<Text>::on(&hosts[at], "small")).unwrap());
    world.run(small[0].write("x".into())).unwrap();
    let changes = || small.each_ref().map(|node| world.run(node.status()).unwrap().leader_changes);
    let before = changes();

    let began_at = world.time.now();
    world.network.throttle(NodeId(1), NodeId(2), Bandwidth::new(400_000));
    world.run(large[0].add(NodeId(2), address(2))).unwrap();
    assert_eq!(world.run(large[1].read(|text| Length.run(text))), Ok(4_000_000));
    assert!(world.time.now() > began_at + Duration::from_secs(10), "the link was not slow");
    world.run(small[0].write("x".into())).unwrap();
    assert_eq!(changes(), before);
}

#[test]
fn restore_and_recovery_use_the_disk_of_the_part() {
    let world = World::new(4);
    let machines = [1, 2, 3].map(|id| start(&world, id, Kind::Disk));
    let (host, Handle::Disk(original)) = &machines[0] else { unreachable!() };

    world.run(async {
        original.write(7).await.unwrap();
        let file = backup_of(original).await;
        original.stop().await;

        for name in ["copy", "disk"] {
            let (opening, config) = open_part(host, name, "disk-node", |_| {}).await.unwrap();
            match name {
                "copy" => _ = restore_node(&config, &file[..]).unwrap(),
                _ => recover_node(&config).unwrap(),
            }
            drop(opening);

            let node = Node::<OnDisk<Items>>::on_disk(host, name, Redb::new()).await.unwrap();
            assert_eq!(node.read(|data| data.get("7").is_some()).await, Ok(true));
            assert_eq!(node.status().await.unwrap().membership.voters.len(), 1);
        }
    });
}

#[test]
fn a_host_ends_delays_while_it_runs_and_its_locks_when_it_stops() {
    let world = World::new(5);
    let hosts = [1, 2, 3].map(|id| world.start(id));
    let cores = hosts.each_ref().map(|host| world.run(ConsistentCore::on(host, "core")).unwrap());
    let queues = hosts.each_ref().map(|host| world.run(WorkQueue::on(host, "queue")).unwrap());

    world.run(async {
        queues[0].with_delay(Duration::from_secs(2)).send(7_u8).await.unwrap();
        assert_eq!(queues[1].receive().await.unwrap().job, 7);

        let _lock = cores[0].lock("lock").await.unwrap();
        hosts[0].stop().await;
        assert_eq!(cores[1].leader("lock").await.unwrap(), None);
    });
}

fn start(world: &World, id: u64, kind: Kind) -> (Host, Handle) {
    let host = world.start(id);
    let handle = world.run(kind.open(&host)).unwrap();
    (host, handle)
}

async fn backup_of<S: Machine>(node: &Node<S>) -> Vec<u8> {
    let mut backup = node.backup().await.unwrap();
    let mut file = Vec::new();
    while let Some(piece) = backup.next_piece().await.unwrap() {
        file.extend(piece);
    }
    file
}

/// Waits twice as long as a bootstrap and an election can take.
fn can_write(world: &World, handle: &Handle) -> bool {
    let runtime = AnyRuntime::new(world.network.runtime(NodeId(1)));
    matches!(world.run(runtime.within(Duration::from_secs(10), handle.add(1))), Some(Ok(())))
}
