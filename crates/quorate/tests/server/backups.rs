//! Backups, restores, recoveries and changes of the hosts, in virtual time.

use std::collections::BTreeSet;
use std::io::Cursor;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::{Either, join_all, select};
use quorate::host::AdminError;
use quorate::{Host, NodeId};
use quorate_core::{Disk as _, Timer as _};

use crate::server::notes::{Node, add, all, send};
use crate::server::world::{World, config, config_among};
use crate::site::Words;

fn backup(world: &World, host: &Host) -> Result<Vec<u8>, AdminError> {
    let mut file = Vec::new();
    world.time.run(host.backup(&mut file)).map(|()| file)
}

fn restore(world: &World, id: u64, file: &[u8]) -> Result<(), AdminError> {
    world.builder(config(id)).restore(Cursor::new(file), &[]).map(drop)
}

fn start_restored(world: &World, id: u64, file: &[u8]) -> (Host, Node) {
    restore(world, id, file).unwrap();
    world.start_notes(config(id))
}

/// Writes notes, and sends each to the peers once it is durable.
async fn keep_writing(world: &World, id: u64, notes: &Node) {
    for number in 0..=u64::MAX {
        let note = format!("{id}:{number}");
        add(notes, &note).await.unwrap();
        for peer in (1..=3).filter(|peer| *peer != id) {
            send(notes, peer, &note);
        }
        world.time.timer().sleep_until(world.time.now() + Duration::from_micros(500)).await;
    }
}

#[test]
fn a_backup_under_load_has_no_effect_without_its_cause() {
    for seed in 0..3 {
        let world = World::new(seed);
        let hosts = world.bootstrap();
        world.time.run(add(&hosts[1].1, "2:before")).unwrap();

        let mut file = Vec::new();
        let load = join_all(hosts.iter().zip(1..).map(|(it, id)| keep_writing(&world, id, &it.1)));
        world.time.run(async {
            let backup = pin!(hosts[0].0.backup(&mut file));
            assert!(matches!(select(backup, load).await, Either::Left((Ok(()), _))));
        });

        let later = World::new(seed + 100);
        let restored = [1, 2, 3].map(|id| start_restored(&later, id, &file));
        let restored =
            restored.each_ref().map(|it| BTreeSet::from_iter(later.time.run(all(&it.1))));
        assert!(restored[1].contains("2:before") && restored[1].contains("1:0"));
        for note in restored.iter().flatten() {
            let author: usize = note[..1].parse().unwrap();
            assert!(restored[author - 1].contains(note), "seed {seed}: its author lacks {note}");
        }
    }
}

#[test]
fn a_restored_cluster_refuses_the_directories_from_before() {
    let world = World::new(5);
    let former = world.bootstrap();
    let file = backup(&world, &former[0].0).unwrap();
    for id in [1, 2] {
        world.lose(id, &["notes", "_host"]);
        restore(&world, id, &file).unwrap();
    }
    world.crash(3);

    let restored = [1, 2].map(|id| world.start_notes(config(id)));
    world.time.run(add(&restored[0].1, "after")).unwrap();
    let forgotten = world.start_notes(config(3));
    world.pass(10);
    let status = world.time.run(restored[0].0.status()).to_string();
    assert!(status.contains("n3: it belongs to another cluster"), "{status}");
    assert!(world.time.run(add(&forgotten.1, "stale")).is_err());
}

#[test]
fn a_backup_without_parts_restores_a_cluster_that_needs_no_init() {
    let world = World::new(8);
    let hosts = [1, 2, 3].map(|id| world.start(config(id)));
    world.pass(5);
    let file = backup(&world, &hosts[0]).unwrap();

    let later = World::new(9);
    later.is_founded.store(true, Ordering::Relaxed);
    let restored = [1, 2, 3].map(|id| start_restored(&later, id, &file));
    assert_eq!(later.time.run(add(&restored[0].1, "first")), Ok(1));
}

fn start_words(world: &World, id: u64) -> (Host, quorate::Node<Words>) {
    let host = world.start(config(id));
    let node = open_words(world, &host);
    (host, node)
}

fn open_words(world: &World, host: &Host) -> quorate::Node<Words> {
    world.time.run(quorate::Node::on(host, "words")).unwrap()
}

#[test]
fn a_second_restore_at_one_host_does_not_replace_the_writes_since_the_first() {
    // Only a restore of all parts founds a new cluster.
    for (parts, lost) in [(&[][..], &["words", "_host"][..]), (&["words"], &["words"])] {
        let world = World::new(6);
        let former = [1, 2, 3].map(|id| start_words(&world, id));
        world.time.run(former[0].1.write("old".to_owned())).unwrap();
        let file = backup(&world, &former[0].0).unwrap();
        let restore = |id| {
            world.lose(id, lost);
            world.builder(config(id)).restore(Cursor::new(&file), parts).unwrap();
        };

        (1..=3).for_each(restore);
        let restored = [1, 2, 3].map(|id| start_words(&world, id));
        world.pass(20);
        assert_eq!(world.time.run(restored[1].1.write("new".to_owned())), Ok(2));

        // The peers answer before they have opened the part.
        restore(1);
        let peers = [2, 3].map(|id| {
            world.crash(id);
            world.start(config(id))
        });
        let (host, again) = start_words(&world, 1);
        world.pass(20);
        assert!(world.time.run(again.write("split".to_owned())).is_err(), "{parts:?}");

        let _opened = peers.each_ref().map(|peer| open_words(&world, peer));
        world.pass(10);
        let status = world.part(&host, "words").to_string();
        let cause = if parts.is_empty() { "admitted another" } else { "cluster runs at n2, n3" };
        assert!(status.contains(cause), "{status}");
    }
}

#[test]
fn the_note_of_a_recovery_does_not_replace_a_running_majority() {
    let world = World::new(7);
    let nodes = [1, 2, 3].map(|id| start_words(&world, id));
    world.time.run(nodes[0].1.write("old".to_owned())).unwrap();
    world.crash(1);
    world.builder(config(1)).recover(Some(NodeId(1)), &[]).unwrap();
    world.pass(10);
    world.time.run(nodes[1].1.write("new".to_owned())).unwrap();

    let (host, first) = start_words(&world, 1);
    assert_eq!(world.time.run(first.write("last".to_owned())), Ok(3));
    let status = world.time.run(host.status()).to_string();
    assert!(status.contains("was not recovered, because n2, n3 run it"), "{status}");
}

#[test]
fn a_backup_fails_without_a_member_and_the_others_keep_writing() {
    let world = World::new(1);
    let hosts = world.bootstrap();
    world.crash(3);
    let error = backup(&world, &hosts[0].0).unwrap_err().to_string();
    assert!(error.starts_with("cannot back up `notes`: n3:"), "{error}");
    assert_eq!(world.time.run(add(&hosts[1].1, "after")), Ok(1));
}

#[test]
fn a_pause_ends_although_the_collecting_host_has_failed() {
    let mut longest = Duration::ZERO;
    for crash_after_millis in 0..40 {
        let world = World::new(2);
        let hosts = world.bootstrap();
        let crash_at = world.time.now() + Duration::from_millis(crash_after_millis);
        let timer = world.time.timer();
        let backup = pin!(hosts[0].0.backup(futures::io::sink()));
        world.time.run(select(backup, pin!(timer.sleep_until(crash_at))));
        world.crash(1);

        let began = world.time.now();
        world.time.run(add(&hosts[2].1, "after")).unwrap();
        longest = longest.max(world.time.now().saturating_duration_since(began));
        if longest > Duration::from_secs(1) {
            break;
        }
    }
    assert!((1..4).contains(&longest.as_secs()), "{longest:?} of virtual time");
}

#[test]
fn a_stored_backup_of_version_1_is_restored() {
    let world = World::new(1);
    let file = include_bytes!("../vectors/backup-v1.bin");
    let info = world.builder(config(1)).restore(Cursor::new(file), &[]).unwrap();
    let _second = start_restored(&world, 2, file);
    assert_eq!(info.omissions, ["`notes` at n2: down"]);
    assert_eq!(world.time.run(all(&world.start_notes(config(1)).1)), ["tea", "milk"]);
}

#[test]
fn a_cut_or_corrupt_backup_changes_nothing() {
    let world = World::new(3);
    let file = backup(&world, &world.bootstrap()[0].0).unwrap();

    let later = World::new(4);
    for offset in 0..file.len() {
        let mut flipped = file.clone();
        flipped[offset] ^= 0x10;
        assert!(restore(&later, 1, &flipped).is_err(), "a flip at {offset}");
        assert!(restore(&later, 1, &file[..offset]).is_err(), "a cut at {offset}");
    }
    assert!(restore(&later, 1, &file.repeat(2)).is_err());
    assert_eq!(later.disk(1, "_host").count_changes() + later.disk(1, "notes").count_changes(), 0);
}

#[test]
fn a_restore_that_fills_the_disk_leaves_no_copy() {
    let world = World::new(3);
    let hosts = world.bootstrap();
    for _ in 0..20 {
        world.time.run(add(&hosts[0].1, &"long".repeat(1000))).unwrap();
    }
    let file = backup(&world, &hosts[0].0).unwrap();

    let later = World::new(4);
    later.disk(1, "notes").set_capacity(40_000);
    assert!(restore(&later, 1, &file).is_err());
    assert_eq!(later.disk(1, "notes").list().unwrap(), [""; 0]);

    later.disk(1, "notes").clear_capacity();
    restore(&later, 1, &file).unwrap();
}

#[test]
fn a_restore_replaces_no_data_and_one_restored_host_is_an_old_copy() {
    let world = World::new(5);
    let hosts = world.bootstrap();
    let file = backup(&world, &hosts[0].0).unwrap();
    world.time.run(add(&hosts[2].1, "later")).unwrap();
    send(&hosts[2].1, 1, "later");
    world.pass(3);

    assert!(restore(&world, 3, &file).unwrap_err().to_string().contains("is in use"));
    world.crash(3);
    assert!(restore(&world, 3, &file).unwrap_err().to_string().contains("has data of `notes`"));

    world.lose(3, &["notes"]);
    world.builder(config(3)).restore(Cursor::new(&file), &["notes"]).unwrap();
    let (third, notes) = world.start_notes(config(3));
    world.pass(5);
    assert!(!world.part(&third, "notes").is_ready && notes.status().connected.is_empty());
    assert!(backup(&world, &hosts[0].0).is_err(), "a restore would hide the finding");

    // The consent holds for one start.
    world.crash(3);
    world.builder(config(3)).recover(None, &["notes"]).unwrap();
    assert_eq!(world.disk(3, "_host").content("host.recover").unwrap(), b"notes anew\n");
    let (third, notes) = world.start_notes(config(3));
    world.pass(5);
    assert!(world.part(&third, "notes").is_ready && notes.status().connected.len() == 2);
    assert_eq!(world.disk(3, "_host").content("host.recover"), None);
}

#[test]
fn a_restore_and_its_first_start_survive_a_power_failure_at_any_point() {
    let world = World::new(6);
    let hosts = world.bootstrap();
    world.time.run(add(&hosts[0].1, "kept")).unwrap();
    let file = backup(&world, &hosts[0].0).unwrap();

    for changes in 0.. {
        let later = World::new(changes);
        let disk = later.disk(1, "notes");
        disk.cut_power_after(changes);
        let is_restored = restore(&later, 1, &file).is_ok();
        let has_started = is_restored && later.open(&later.start(config(1)), "notes").is_ok();
        later.network.runtime(NodeId(1)).crash();
        disk.crash(changes);
        disk.fail_no_more();

        if !is_restored {
            restore(&later, 1, &file).unwrap();
        }
        let _second = start_restored(&later, 2, &file);
        assert_eq!(later.time.run(all(&later.start_notes(config(1)).1)), ["kept"], "{changes}");
        assert!(!disk.list().unwrap().iter().any(|name| name.starts_with("RESTORE")));
        if has_started {
            assert!(changes > 10);
            break;
        }
    }
}

#[test]
fn changes_of_the_hosts_reach_a_host_that_was_down_and_can_be_repeated() {
    let world = World::new(7);
    let hosts = world.bootstrap();
    let first = &hosts[0].0;
    let hosts_of = |host: &Host| Vec::from_iter(world.time.run(host.status()).hosts.into_keys());
    for (address, text) in [("10.0.0.4:7100", "start n4"), ("10.0.0.2:7100", "n2 answers")] {
        let error = world.time.run(first.add(NodeId(4), address)).unwrap_err().to_string();
        assert!(error.contains(text), "{error}");
    }
    assert!(world.time.run(first.remove(NodeId(4))).is_err());

    world.crash(3);
    let _fourth = world.start_notes(config_among(4, &[1, 4]));
    for _ in 0..2 {
        let report = world.time.run(first.add(NodeId(4), "10.0.0.4:7100")).unwrap();
        assert!(report.starts_with("notes: its members are fixed"), "{report}");
        world.time.run(first.force_remove(NodeId(1))).unwrap();
    }

    world.crash(1);
    let (third, _) = world.start_notes(config(3));
    world.pass(1);
    assert_eq!(hosts_of(&third), [2, 3, 4].map(NodeId));
}

#[test]
fn a_stored_part_that_no_host_has_opened_is_not_left_out_until_it_is_retired() {
    let world = World::new(8);
    let _former = world.bootstrap();
    let hosts = [1, 2, 3].map(|id| {
        world.crash(id);
        world.start(config(id))
    });
    assert!(backup(&world, &hosts[0]).unwrap_err().to_string().contains("is not open"));
    let error = world.time.run(hosts[0].remove(NodeId(3))).unwrap_err();
    assert!(error.to_string().contains("quorate retire notes"), "{error}");

    // A directory that has vanished may be a disk that is not mounted.
    for id in 1..=3 {
        world.disk(id, "notes").wipe();
    }
    world.pass(6);
    world.time.run(hosts[0].remove(NodeId(3))).unwrap_err();

    world.time.run(hosts[0].retire("other")).unwrap_err();
    world.time.run(hosts[0].retire("notes")).unwrap();
    backup(&world, &hosts[0]).unwrap();
    world.time.run(hosts[0].remove(NodeId(3))).unwrap();
    assert!(world.open(&hosts[1], "notes").unwrap_err().to_string().contains("was retired"));
}

#[test]
fn hosts_refuse_a_mix_of_two_backups() {
    let world = World::new(20);
    let hosts = world.bootstrap();
    let older = backup(&world, &hosts[0].0).unwrap();
    world.pass(1);
    let newer = backup(&world, &hosts[0].0).unwrap();

    let later = World::new(21);
    restore(&later, 1, &newer).unwrap();
    let _first = later.start_notes(config(1));
    restore(&later, 2, &older).unwrap();
    let error = later.open(&later.start(config(2)), "notes").unwrap_err().to_string();
    assert!(error.contains("n1 has restored it from a newer backup"), "{error}");

    later.crash(2);
    restore(&later, 2, &newer).unwrap();
    let _second = later.start_notes(config(2));

    // A host that starts alone learns of the mistake later.
    later.crash(1);
    later.crash(2);
    restore(&later, 3, &older).unwrap();
    let (third, _notes) = later.start_notes(config(3));
    let _first = later.start_notes(config(1));
    later.pass(10);
    assert!(later.time.run(third.status()).to_string().contains("a newer backup"));
}

#[test]
fn a_change_that_cannot_finish_is_refused() {
    let world = World::new(22);
    let hosts = world.bootstrap();
    let first = &hosts[0].0;
    let error = world.time.run(first.remove(NodeId(2))).unwrap_err().to_string();
    assert!(error.contains("`notes`: its members are fixed as n1, n2, n3"), "{error}");

    world.crash(2);
    world.crash(3);
    let error = world.time.run(first.force_remove(NodeId(2))).unwrap_err().to_string();
    assert!(error.contains("start or repair n2, n3"), "{error}");
    assert_eq!(world.time.run(first.status()).hosts.len(), 3);
}

#[test]
fn a_restored_node_serves_only_once_most_hosts_have_the_backup() {
    let start = |world: &World, settings| {
        let host = world.start(settings);
        let node = world.time.run(quorate::Node::<Sum>::on(&host, "sum")).unwrap();
        (host, node)
    };
    let world = World::new(23);
    let former = [1, 2, 3].map(|id| start(&world, config(id)));
    world.pass(10);
    world.time.run(former[0].1.write(1)).unwrap();
    let file = backup(&world, &former[0].0).unwrap();
    world.time.run(former[0].1.write(2)).unwrap();

    // Only one host is restored. It must neither serve, nor make the others yield.
    for id in 1..=3 {
        world.crash(id);
    }
    world.lose(1, &["sum", "_host"]);
    restore(&world, 1, &file).unwrap();
    let (host, node) = start(&world, config(1));
    assert_eq!(world.time.run(node.write(10)), Err(quorate::WriteError::NoLeader));
    assert!(world.time.run(node.read(|sum| sum.0)).is_err());
    assert!(world.part(&host, "sum").to_string().contains("needs a majority of its members"));

    world.crash(1);
    let hosts = [1, 2, 3].map(|id| {
        let started = start(&world, config(id));
        world.pass(10);
        started
    });
    assert_eq!(world.time.run(hosts[1].1.write(4)), Ok(7));
    assert!(
        world.part(&hosts[0].0, "sum").to_string().contains("has admitted another directory of n1")
    );

    let later = World::new(24);
    // A restore needs a clock that is past the backup.
    later.pass(60);
    let restored = [1, 3].map(|id| {
        restore(&later, id, &file).unwrap();
        start(&later, config(id))
    });
    assert_eq!(later.time.run(restored[0].1.write(100)), Ok(101));
}

#[test]
fn a_second_survivor_is_refused() {
    let world = World::new(25);
    let _former = world.bootstrap();
    for id in 1..=3 {
        world.crash(id);
        world.builder(config(id)).recover(Some(NodeId(id)), &[]).unwrap();
    }

    let _first = world.start_notes(config(1));
    let error = world.open(&world.start(config(2)), "notes").unwrap_err().to_string();
    assert!(error.contains("n1 is also the survivor"), "{error}");
}

#[derive(Clone, Default, serde::Deserialize, serde::Serialize)]
struct Sum(u64);

impl quorate::StateMachine for Sum {
    type Command = u64;
    type Answer = u64;

    fn apply(&mut self, amount: u64) -> u64 {
        self.0 += amount;
        self.0
    }
}
