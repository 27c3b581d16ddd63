//! Full disks: records can be read, the log opens, and truncating it frees space.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use quorate_core::{Disk as _, File as _};
use quorate_sim::{Disk, Op};
use quorate_wal::{Batch, Config, Entry, EntryLog, Index, Memory, Preallocate, Wal, WriteError};

use crate::hooked::{At, Hooked};
use crate::small::{config, read_all};

fn append<D: quorate_core::Disk>(wal: &Wal<D>, record: impl Into<bytes::Bytes>) {
    wal.append(record).and_then(quorate_wal::Ack::wait).expect("there is room");
}

/// Some file systems need free space even to overwrite existing bytes.
#[test]
fn a_log_opens_if_not_even_old_bytes_can_be_overwritten() {
    for (is_closed, is_torn) in [(true, false), (false, false), (false, true)] {
        let disk = Hooked::new(Memory::new());
        let (wal, _) = Wal::open_on(disk.clone(), config()).expect("the disk is empty");
        append(&wal, "one");
        append(&wal, "two");
        if is_closed {
            wal.close().expect("there is room");
        } else {
            wal.abandon();
        }
        if is_torn {
            let name = "00000000000000000001.wal";
            let mut content = disk.disk.content(name).expect("the file exists");
            content[64 + 32 + 24] ^= 1;
            disk.disk.set_content(name, content);
        }
        disk.each(At::Write, |_| Err(io::ErrorKind::StorageFull.into()));
        let (wal, _) = Wal::open_on(disk.clone(), config()).expect("it opens on a full disk");
        let expected = if is_torn { &["one"][..] } else { &["one", "two"] };
        assert_eq!(read_all(&wal), expected, "closed {is_closed}, torn {is_torn}");
        let refused = wal.append("more").and_then(quorate_wal::Ack::wait);
        assert!(matches!(refused, Err(WriteError::DiskFull)), "{refused:?}");
        disk.forget();
        append(&wal, "more");
        wal.abandon();
        let (wal, _) = Wal::open_on(disk, config()).expect("a log opens after a kill");
        assert_eq!(read_all(&wal).len(), expected.len() + 1);
    }
}

/// A failed sync may leave bytes that are only in memory, marked as written. If there is no room to
/// write them again, the log must not certify them.
#[test]
fn a_tail_without_room_for_a_copy_is_rewritten_before_the_next_write() {
    let mut config = config();
    config.segment_bytes = 1 << 20;
    let disk = Disk::new();
    let (wal, _) = Wal::open_on(disk.clone(), config.clone()).expect("the disk is empty");
    append(&wal, "one");
    // Thin volumes and network file systems report a full disk in this way.
    disk.fail(Op::Sync, 1, io::ErrorKind::StorageFull);
    let failed = wal.append(vec![2; 20_000]).and_then(quorate_wal::Ack::wait);
    assert!(matches!(failed, Err(WriteError::Poisoned { .. })), "{failed:?}");
    wal.abandon();
    disk.set_capacity(disk.used_bytes());
    let (wal, recovered) = Wal::open_on(disk.clone(), config.clone()).expect("the log opens");
    assert_eq!(recovered.range, Index(1)..Index(3), "it may be there, and so it is served");
    let refused = wal.append("three").and_then(quorate_wal::Ack::wait);
    assert!(matches!(refused, Err(WriteError::DiskFull)), "{refused:?}");
    disk.clear_capacity();
    append(&wal, "three");
    wal.abandon();
    disk.crash_losing_unsynced();
    let (wal, _) = Wal::open_on(disk, config).expect("a log opens after a power cut");
    assert_eq!(wal.read(Index(3)).expect("the log is undamaged").as_deref(), Some(&b"three"[..]));
}

/// Appends records of `record_bytes` until the disk is full.
fn fill(config: &Config, record_bytes: usize) -> (Disk, Wal<Disk>) {
    let disk = Disk::new();
    let (wal, _) = Wal::open_on(disk.clone(), config.clone()).expect("the disk is empty");
    disk.set_capacity(64 << 10);
    while wal.append(vec![1; record_bytes]).and_then(quorate_wal::Ack::wait).is_ok() {}
    (disk, wal)
}

#[test]
fn truncating_the_front_frees_a_full_disk() {
    let all = [
        Preallocate::ZeroAhead { step: 4_096 },
        Preallocate::ZeroAhead { step: 1 << 20 },
        Preallocate::Recycle { files: 2 },
    ];
    for (preallocate, segment_bytes) in all.into_iter().flat_map(|it| [(it, 1 << 10), (it, 9_000)])
    {
        for record_bytes in [0, 8, 100, 500, 3_000] {
            let mut config = config();
            (config.preallocate, config.segment_bytes) = (preallocate, segment_bytes);
            let (disk, wal) = fill(&config, record_bytes);
            let case = format!("{preallocate:?}, {segment_bytes}, records of {record_bytes}");
            let before = disk.used_bytes();
            // Other writers keep trying, and may find the disk full.
            let end =
                wal.append(vec![1; 3_000]).expect("the value is within its limits").indexes().end;
            wal.truncate_prefix(end).unwrap_or_else(|error| panic!("{case}: {error:?}"));
            assert!(disk.used_bytes() < before / 2, "{case}: {} bytes", disk.used_bytes());
            append(&wal, "there is room again");
            wal.abandon();
            disk.crash_losing_unsynced();
            let (wal, _) = Wal::open_on(disk, config).expect("a log opens after a power cut");
            assert_eq!(wal.first_index(), end, "{case}");
            assert_eq!(read_all(&wal), ["there is room again"], "{case}");
        }
    }
}

#[test]
fn a_full_disk_can_be_freed_after_a_record_that_is_longer_than_a_segment() {
    let all = [Preallocate::default(), Preallocate::Reserve, Preallocate::Recycle { files: 1 }];
    for (preallocate, restarts) in all.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let case = format!("{preallocate:?}, restarts: {restarts}");
        let mut config = config();
        config.preallocate = preallocate;
        let (disk, mut wal) = with_long_records(&config);

        let before = disk.used_bytes();
        disk.set_capacity(before);
        if restarts {
            wal.abandon();
            (wal, _) = Wal::open_on(disk.clone(), config.clone()).expect("it opens on a full disk");
        }
        wal.truncate_prefix(Index(4)).unwrap_or_else(|error| panic!("{case}: {error:?}"));
        assert!(disk.used_bytes() < before, "{case}");

        append(&wal, "there is room again");
        wal.abandon();
        disk.crash_losing_unsynced();
        let (_, recovered) = Wal::open_on(disk, config).expect("a log opens after a power cut");
        assert_eq!(recovered.range, Index(4)..Index(6), "{case}");
    }
}

#[test]
fn a_disk_that_becomes_full_right_after_a_recovery_can_be_freed() {
    let mut config = config();
    config.preallocate = Preallocate::default();
    let (disk, wal) = with_long_records(&config);
    wal.abandon();
    let (wal, _) = Wal::open_on(disk.clone(), config).expect("a log opens after a kill");

    let before = disk.used_bytes();
    disk.set_capacity(before);
    wal.truncate_prefix(Index(4)).expect("the recovery has kept the reserve");
    assert!(disk.used_bytes() < before);
}

#[test]
fn a_torn_tail_that_is_cut_on_a_full_disk_leaves_the_reserve() {
    let mut config = config();
    config.preallocate = Preallocate::default();
    let (disk, wal) = with_long_records(&config);
    wal.abandon();
    let last_segment = disk.open("00000000000000000004.wal").unwrap();
    last_segment.write_all_at(500, b"torn").unwrap();
    drop(last_segment);

    disk.set_capacity(disk.used_bytes());
    let (wal, recovered) = Wal::open_on(disk.clone(), config).expect("it opens on a full disk");
    assert_eq!(recovered.range, Index(1)..Index(4));

    // Another program takes the space of the tail.
    disk.set_capacity(disk.used_bytes());
    wal.truncate_prefix(Index(3)).expect("the recovery has kept the reserve");
}

#[test]
fn a_segment_that_is_copied_for_a_refused_append_keeps_the_reserve() {
    let mut config = config();
    config.preallocate = Preallocate::default();
    let (disk, wal) = with_long_records(&config);
    wal.abandon();
    disk.set_capacity(disk.used_bytes());
    let (wal, _) = Wal::open_on(disk.clone(), config).expect("it opens on a full disk");

    // The first new file is the copy, and the second one is the next segment.
    disk.clear_capacity();
    disk.fail(Op::Create, 2, io::ErrorKind::StorageFull);
    let refused = wal.append("five").and_then(quorate_wal::Ack::wait);
    assert!(matches!(refused, Err(WriteError::DiskFull)), "{refused:?}");

    disk.set_capacity(disk.used_bytes());
    wal.truncate_prefix(Index(4)).expect("the copy has kept the reserve");
}

#[test]
fn a_short_append_after_a_recovery_reserves_the_whole_segment_again() {
    let mut config = config();
    config.preallocate = Preallocate::Reserve;
    config.segment_bytes = 1 << 16;
    let directory = tempfile::tempdir().unwrap();
    let append_and_crash = || {
        let (wal, _) = Wal::open(directory.path(), config.clone()).expect("the log opens");
        append(&wal, "short");
        directory.path().join("00000000000000000001.wal").metadata().unwrap().len()
    };

    let reserved_bytes = append_and_crash();
    assert!(append_and_crash() >= reserved_bytes);
}

#[test]
fn truncations_begin_a_new_segment_once_they_have_used_the_reserve() {
    let mut config = config();
    config.preallocate = Preallocate::default();
    let (_, wal) = with_long_records(&config);
    let rolls = wal.stats().rolls;

    // `write` deletes no files, so the old segments stay, and each truncation may use the reserve.
    for to in 4..50 {
        wal.write(Batch::new().truncate_prefix(Index(to))).unwrap().wait().unwrap();
    }
    assert_eq!(wal.stats().rolls, rolls + 1);
}

/// Returns a log with four records, each longer than a segment and its reserve.
fn with_long_records(config: &Config) -> (Disk, Wal<Disk>) {
    let disk = Disk::new();
    let (wal, _) = Wal::open_on(disk.clone(), config.clone()).expect("the disk is empty");
    for _ in 0..4 {
        append(&wal, vec![1; config.segment_bytes as usize + 2_000]);
    }
    (disk, wal)
}

#[test]
fn zeros_are_tried_once_on_a_nearly_full_disk() {
    let disk = Disk::new();
    let (wal, _) = Wal::open_on(disk.clone(), Config::default()).expect("the disk is empty");
    disk.set_capacity(disk.used_bytes() + 900_000);
    disk.clear_operations();
    (0..100).for_each(|_| append(&wal, vec![1; 100]));
    let operations = disk.operations();
    let writes = operations.iter().filter(|it| it.op == Op::Write);
    let written: u64 = writes.map(|it| it.bytes).sum();
    let syncs = operations.iter().filter(|it| it.op == Op::Sync).count();
    assert!(syncs <= 101 && written < 2 << 20, "{written} bytes, {syncs} syncs");
}

#[test]
fn a_close_without_room_for_its_mark_loses_nothing() {
    let disk = Disk::new();
    let (wal, _) = Wal::open_on(disk.clone(), config()).expect("the disk is empty");
    append(&wal, "one");
    disk.set_capacity(disk.used_bytes());
    wal.close().expect("all is durable");
    let (wal, _) = Wal::open_on(disk, config()).expect("it is undamaged");
    assert_eq!(read_all(&wal), ["one"]);
}

/// For example, because too many files are open. The log was not changed.
#[test]
fn a_log_works_again_after_a_segment_could_not_be_created() {
    let disk = Disk::new();
    let (wal, _) = Wal::open_on(disk.clone(), config()).expect("the disk is empty");
    append(&wal, "one");
    disk.fail(Op::Create, 1, io::ErrorKind::Other);
    let refused = wal.roll();
    assert!(matches!(refused, Err(WriteError::NoSegment { .. })), "{refused:?}");
    append(&wal, "two");
    wal.roll().expect("it can be made now");
    wal.abandon();
    disk.crash_losing_unsynced();
    let (wal, _) = Wal::open_on(disk, config()).expect("a log opens after a power cut");
    assert_eq!(read_all(&wal), ["one", "two"]);
}

/// The file was removed by another program, or there is no room to overwrite it.
#[test]
fn a_useless_spare_file_does_not_stop_a_log() {
    for op in [Op::Open, Op::SetLen, Op::Write, Op::Sync] {
        let mut config = config();
        config.preallocate = Preallocate::Recycle { files: 1 };
        let disk = Disk::new();
        let (wal, _) = Wal::open_on(disk.clone(), config.clone()).expect("the disk is empty");
        append(&wal, "one");
        wal.roll().expect("there is room");
        append(&wal, "two");
        wal.truncate_prefix(Index(2)).expect("there is room");
        let kind = if op == Op::Sync { io::ErrorKind::StorageFull } else { io::ErrorKind::Other };
        disk.fail(op, 1, kind);
        wal.roll().unwrap_or_else(|error| panic!("{op:?}: another file will do: {error:?}"));
        append(&wal, "three");
        wal.abandon();
        disk.crash_losing_unsynced();
        let (wal, _) = Wal::open_on(disk, config).expect("a log opens after a power cut");
        assert_eq!(read_all(&wal), ["two", "three"], "{op:?}");
    }
}

#[test]
fn a_full_disk_can_be_freed_after_a_restart_and_during_other_writes() {
    let mut config = config();
    (config.preallocate, config.segment_bytes) = (Preallocate::ZeroAhead { step: 4_096 }, 9_000);
    for record_bytes in [8, 100, 500, 3_000] {
        let (disk, wal) = fill(&config, record_bytes);
        wal.abandon();
        disk.crash_keeping_unsynced();
        let (wal, _) = Wal::open_on(disk, config.clone()).expect("it opens on a full disk");
        let end = wal.next_index();
        wal.truncate_prefix(end).unwrap_or_else(|error| panic!("{record_bytes}: {error:?}"));
    }
    for _ in 0..20 {
        let (_disk, wal) = fill(&config, 100);
        let is_over = AtomicBool::new(false);
        thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    while !is_over.load(Ordering::Relaxed) {
                        _ = wal.append(vec![1; 8_000]).and_then(quorate_wal::Ack::wait);
                    }
                });
            }
            let freed = wal.truncate_prefix(Index(300));
            is_over.store(true, Ordering::Relaxed);
            freed.expect("it is written before changes that find no room");
        });
    }
}

/// A truncation within a segment frees nothing, so it must not use the reserved space.
#[test]
fn small_steps_of_the_mark_do_not_use_the_reserved_space() {
    let mut config = config();
    (config.preallocate, config.segment_bytes) = (Preallocate::ZeroAhead { step: 4_096 }, 9_000);
    let (_disk, wal) = fill(&config, 8);
    let end = wal.next_index();
    (2..100).for_each(|to| _ = wal.truncate_prefix(Index(to)));
    wal.truncate_prefix(end).expect("it frees segments");
}

#[test]
fn an_entry_log_with_a_long_state_frees_a_full_disk() {
    let mut config = config();
    (config.preallocate, config.segment_bytes) = (Preallocate::ZeroAhead { step: 4_096 }, 9_000);
    let disk = Disk::new();
    let (log, _) = EntryLog::open_on(disk.clone(), config).expect("the disk is empty");
    log.set_state(&[7; 2_000]).and_then(quorate_wal::Ack::wait).expect("there is room");
    disk.set_capacity(64 << 10);
    let entry = [Entry { term: 1, data: vec![0; 100].into() }];
    while log.append(log.next_index(), &entry).and_then(quorate_wal::Ack::wait).is_ok() {}
    let last = Index(log.next_index().0 - 1);
    log.compact_to(last).expect("it frees the disk");
}
