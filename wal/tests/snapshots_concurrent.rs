//! Snapshots and changes of their log at the same time.

use std::io;

use quorate_core::Disk as _;
use quorate_sim::{Disk, Op};
use quorate_wal::snapshot::SnapshotWhy;
use quorate_wal::{Batch, Index, Memory, SnapshotConfig, Snapshots, Wal, WriteError};

use crate::hooked::{At, Hooked};
use crate::small::{config, read_all};
use crate::threads::{PATIENCE, run_in_thread};

fn open<D: quorate_core::Disk + Clone>(disk: &D) -> (Wal<D>, Snapshots<D>) {
    let (wal, _) = Wal::open_on(disk.clone(), config()).expect("a log opens after a crash");
    let snapshots = Snapshots::open_on(disk.clone(), &wal, SnapshotConfig::default());
    (wal, snapshots.expect("a crash closes no store"))
}

fn append<D: quorate_core::Disk>(wal: &Wal<D>, records: u64) {
    (0..records).for_each(|_| {
        wal.append("a record").and_then(quorate_wal::Ack::wait).expect("there is room");
    });
}

fn take<D: quorate_core::Disk>(snapshots: &Snapshots<D>, index: u64) {
    let mut writer = snapshots.create(Index(index), b"").expect("there is room");
    writer.append(b"state").expect("there is room");
    writer.finish().expect("there is room");
}

/// A snapshot of records that were applied, but not awaited.
#[test]
fn a_crash_leaves_no_snapshot_ahead_of_its_log() {
    let disk = Disk::new();
    let (wal, snapshots) = open(&disk);
    (0..10).for_each(|_| drop(wal.append("a record").expect("a valid length")));
    take(&snapshots, 10);
    wal.abandon();
    drop(snapshots);
    disk.crash_losing_unsynced();
    let (wal, snapshots) = open(&disk);
    let newest = snapshots.newest().expect("the disk works");
    assert!(newest.ahead.is_empty() && newest.missing.is_empty(), "{newest:?}");
    append(&wal, 1);
    assert_eq!(wal.next_index(), Index(12), "new records are after the snapshot");
}

#[test]
fn a_snapshot_ahead_of_its_log_is_reported() {
    let (wal, snapshots) = open(&Memory::new());
    append(&wal, 10);
    take(&snapshots, 10);
    let batch = Batch::new().truncate_suffix(Index(5)).append("another");
    wal.write(batch).and_then(quorate_wal::Ack::wait).expect("there is room");
    assert_eq!(snapshots.newest().expect("the disk works").ahead, Index(6)..Index(11));
    // This is the next snapshot from another node.
    take(&snapshots, 20);
    assert_eq!(snapshots.newest().expect("the disk works").ahead, Index(6)..Index(21));
    snapshots.install(Index(20)).expect("there is room");
    assert!(snapshots.newest().expect("the disk works").ahead.is_empty());
}

#[test]
fn damage_of_the_first_snapshot_loses_nothing() {
    let disk = Disk::new();
    let (wal, snapshots) = open(&disk);
    append(&wal, 100);
    take(&snapshots, 90);
    snapshots.install(Index(90)).expect("there is room");
    assert!(disk.flip("00000000000000000090.snapshot", 72, 0));
    let newest = snapshots.newest().expect("the disk works");
    assert!(newest.missing.is_empty() && newest.damaged.len() == 1, "{newest:?}");
}

/// While the newest snapshot is read, two newer ones are finished, and it is removed.
#[test]
fn the_newest_snapshot_is_found_while_others_are_finished() {
    let disk = Hooked::new(Memory::new());
    let (wal, snapshots) = open(&disk);
    append(&wal, 40);
    take(&snapshots, 10);
    take(&snapshots, 20);
    let other = snapshots.clone();
    disk.once(At::Read, 2, move || {
        take(&other, 30);
        take(&other, 40);
    });
    let newest = snapshots.newest().expect("the disk works");
    assert_eq!(newest.reader.expect("there is always one").index(), Index(40));
}

#[test]
fn an_unreadable_snapshot_is_skipped_if_it_is_not_needed() {
    let disk = Hooked::new(Memory::new());
    let (wal, snapshots) = open(&disk);
    append(&wal, 40);
    take(&snapshots, 10);
    take(&snapshots, 20);
    let fail_first = |disk: &Hooked<Memory>| {
        disk.each(At::Read, |nth| if nth == 1 { Err(io::Error::other("bad")) } else { Ok(()) });
    };
    fail_first(&disk);
    let newest = snapshots.newest().expect("the one before reaches the log");
    assert_eq!(newest.reader.expect("it is undamaged").index(), Index(10));
    assert_eq!(newest.damaged[0].why, SnapshotWhy::Unreadable);
    snapshots.remove(Index(10)).expect("the snapshot exists");
    wal.truncate_prefix(Index(15)).expect("there is room");
    fail_first(&disk);
    assert!(snapshots.newest().is_err(), "it is needed, and another try may read it");
}

#[test]
fn snapshots_can_be_read_on_a_read_only_disk() {
    let disk = Hooked::new(Memory::new());
    let (wal, snapshots) = open(&disk);
    append(&wal, 1);
    take(&snapshots, 1);
    drop(snapshots);
    wal.close().expect("there is room");
    disk.each(At::Folder, |_| Err(io::ErrorKind::ReadOnlyFilesystem.into()));
    let (wal, snapshots) = open(&disk);
    assert!(matches!(wal.append("x").map(drop), Err(WriteError::ReadOnly { .. })));
    assert_eq!(read_all(&wal).len(), 1);
    assert_eq!(snapshots.newest().expect("it can be read").reader.expect("one").index(), Index(1));
}

/// The space is freed before the writer is dropped, because the log needs it too.
#[test]
fn a_snapshot_without_room_frees_its_space_at_once() {
    let disk = Disk::new();
    let (wal, snapshots) = open(&disk);
    disk.set_capacity(disk.used_bytes() + (1 << 20));
    let mut writer = snapshots.create(Index(1), b"").expect("there is room");
    while writer.append(&[1; 100_000]).is_ok() {}
    append(&wal, 10);
    let names = disk.list().expect("the disk works");
    assert!(!names.iter().any(|it| it.ends_with(".snapshot.tmp")), "{names:?}");
}

#[test]
fn snapshots_are_read_only_without_the_lock() {
    let disk = Hooked::new(Memory::new());
    let (wal, _) = Wal::open_on(disk.clone(), config()).expect("the disk is empty");
    append(&wal, 1);
    let open = || Snapshots::open_on(disk.clone(), &wal, SnapshotConfig::default());
    let writer = open().map(|it| it.create(Index(1), b"")).expect("there are none");
    disk.refuse_lock();
    let second = open().expect("they can be read");
    assert!(second.create(Index(0), b"").is_err());
    writer.and_then(|it| it.finish()).expect("the second took nothing away");
}

/// Another program removed the file.
#[test]
fn a_removed_snapshot_is_reported() {
    let disk = Memory::new();
    let (wal, _) = Wal::open_on(disk.clone(), config()).expect("the disk is empty");
    let snapshots = Snapshots::open_on(disk.clone(), &wal, SnapshotConfig::default());
    let snapshots = snapshots.expect("there are none");
    append(&wal, 1);
    snapshots.create(Index(1), b"").and_then(|it| it.finish()).expect("there is room");
    disk.remove("00000000000000000001.snapshot").expect("the file exists");
    let newest = run_in_thread(move || snapshots.newest().map(|it| it.damaged));
    let damaged =
        newest.recv_timeout(PATIENCE).expect("the other thread answers").expect("the disk works");
    assert_eq!(damaged[0].why, SnapshotWhy::Unreadable);
}

#[test]
fn a_snapshot_is_not_ahead_of_records_that_replace_others() {
    let disk = Disk::new();
    let (wal, _) = Wal::open_on(disk.clone(), config()).expect("the disk is empty");
    let snapshots = Snapshots::open_on(disk.clone(), &wal, SnapshotConfig::default());
    let snapshots = snapshots.expect("there are none");
    append(&wal, 10);
    let batch = Batch::new().truncate_suffix(Index(5)).append("new");
    drop(wal.write(batch).expect("the index is within the log"));
    snapshots.create(Index(5), b"").and_then(|it| it.finish()).expect("there is room");
    wal.abandon();
    drop(snapshots);
    disk.crash_losing_unsynced();
    let (wal, _) = Wal::open_on(disk, config()).expect("a log opens after a power cut");
    assert_eq!(read_all(&wal)[4], "new", "the record that the snapshot contains");
}

#[test]
fn a_failed_log_gets_no_snapshot_of_doubtful_records() {
    let disk = Disk::new();
    let (wal, snapshots) = open(&disk);
    append(&wal, 5);
    drop(wal.append("in doubt").expect("a valid length"));
    let writer = snapshots.create(Index(6), b"").expect("there is room");
    disk.fail(Op::Sync, 1, io::ErrorKind::Other);
    assert!(wal.sync().is_err());
    assert!(writer.finish().is_err());
    assert_eq!(snapshots.indexes(), []);
}
