//! Scheduled backups, and a restore to hosts that run.

use std::fs;
use std::path::Path;
use std::time::Duration;

use quorate::Config;
use quorate::host::BackupSchedule;

use super::assert_has;
use super::movable::{DISKS, Movable, probe};
use crate::server::world::{World, config};

fn with_schedule(id: u64, place: &Path) -> Config {
    let mut schedule = BackupSchedule::new(place.to_str().unwrap());
    schedule.every = Duration::from_secs(20);
    schedule.keep = 2;
    let mut config = config(id);
    config.backup = Some(schedule);
    config
}

/// Returns the number and the extension of each file, such as `3.backup`.
fn files_in(place: &Path) -> Vec<String> {
    let names =
        fs::read_dir(place).unwrap().map(|it| it.unwrap().file_name().into_string().unwrap());
    let short = |name: String| {
        format!("{}.{}", name[..8].trim_start_matches('0'), name.rsplit('.').next().unwrap())
    };
    let mut files = Vec::from_iter(names.map(short));
    files.sort();
    files
}

fn age_of_backup(world: &World, host: &Movable) -> u64 {
    let metrics = world.time.run(host.host.metrics());
    let age =
        metrics.lines().find_map(|line| line.strip_prefix("quorate_host_backup_age_seconds "));
    let rules = include_str!("../../../../../examples/deploy/alerts.yml");
    for name in ["backup_age_seconds", "backup_interval_seconds", "changes"]
        .map(|it| format!("quorate_host_{it}"))
    {
        assert!(rules.contains(&name) && metrics.contains(&name), "{name}");
    }
    age.unwrap().parse().unwrap()
}

#[test]
fn one_host_takes_each_backup_and_deletes_only_after_a_complete_one() {
    let place = tempfile::tempdir().unwrap();
    let place = place.path();
    let world = World::new(1);
    let hosts = [1, 2, 3].map(|id| Movable::start(&world, with_schedule(id, place)));
    world.pass(3);
    fs::write(place.join("00000001_19700101T000000Z_00000000000000ab_00000000.backup"), "foreign")
        .unwrap();

    world.pass(57);
    assert_eq!(files_in(place), ["1.backup", "3.backup", "4.backup"]);
    assert!(age_of_backup(&world, &hosts[2]) <= 30);

    // The next host takes over, and the backups lack the first one.
    world.crash(1);
    world.pass(50);
    assert_eq!(
        files_in(place)[..5],
        ["1.backup", "3.backup", "4.backup", "5.degraded", "6.degraded"]
    );
    assert!(age_of_backup(&world, &hosts[2]) >= 50);
}

#[test]
fn hosts_that_have_lost_all_disks_wait_and_are_restored_by_one_call() {
    let place = tempfile::tempdir().unwrap();
    let world = World::new(2);
    let start = |id| Movable::start(&world, with_schedule(id, place.path()));
    let [first, _second, _third] = [1, 2, 3].map(start);
    world.pass(10);
    first.write(&world, 1);
    assert_has(world.time.run(first.host.restore_last()).unwrap_err(), "the cluster exists");
    world.pass(25);

    for id in 1..=3 {
        world.lose(id, &DISKS);
    }
    let empty = [1, 2, 3].map(start);
    world.pass(10);
    assert_has(world.time.run(empty[0].host.init()).unwrap_err(), "run `quorate restore`");
    assert_has(
        world.time.run(empty[0].host.restore(&b"no backup"[..])).unwrap_err(),
        "not a host backup",
    );
    assert_eq!(probe(&world, &empty[0].host, "/livez"), Ok(()));

    world.time.run(empty[1].host.restore_last()).unwrap();
    world.time.run(empty[0].host.force_init()).unwrap_err();
    let restored = [3, 1, 2].map(|id| {
        assert_has(
            probe(&world, &empty[usize::try_from(id).unwrap() - 1].host, "/livez").unwrap_err(),
            "restart",
        );
        world.crash(id);
        let restored = start(id);
        world.pass(5);
        restored
    });
    for host in &restored {
        host.assert_settled(&world, &[1, 2, 3], 1);
    }
}

#[test]
fn a_host_that_has_missed_the_commit_of_a_restore_follows_its_peers() {
    let world = World::new(3);
    let [first, _second, _third] = Movable::bootstrap(&world);
    let mut backup = Vec::new();
    world.time.run(first.host.backup(&mut backup)).unwrap();
    for id in 1..=3 {
        world.lose(id, &DISKS);
    }
    let [first, _second, _third] = [1, 2, 3].map(|id| Movable::start(&world, config(id)));
    world.time.run(first.host.restore(std::io::Cursor::new(backup))).unwrap();

    for id in 1..=3 {
        world.crash(id);
    }
    quorate_core::Disk::rename(&world.disk(3, "_host"), "host.restore", "host.staged").unwrap();
    let [_first, _second, third] = [1, 2, 3].map(|id| Movable::start(&world, config(id)));
    world.pass(10);
    assert_has(probe(&world, &third.host, "/livez").unwrap_err(), "a backup waits to be restored");

    world.crash(3);
    let third = Movable::start(&world, config(3));
    third.assert_settled(&world, &[1, 2, 3], 1);
}
