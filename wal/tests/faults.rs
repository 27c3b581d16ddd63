//! Waiting callers, leaders and failures: threads, futures, full disks and failed syncs.

use std::io;
use std::thread;

use bytes::Bytes;
use futures::executor::block_on;
use futures::future::join_all;
use quorate_core::Disk as _;
use quorate_sim::{Disk, Op};
use quorate_wal::{Directory, Index, Memory, OpenError, Preallocate, Wal, WriteError};

use crate::hooked::Hooked;
use crate::small::{config, read_all};

#[test]
fn after_a_failed_sync_nothing_is_acknowledged() {
    for nth in 1..20 {
        let disk = Disk::new();
        let (wal, _) = Wal::open_on(disk.clone(), config()).expect("the disk is empty");
        disk.fail(Op::Sync, nth, io::ErrorKind::Other);
        let mut acknowledged = 0;
        let mut has_failed = false;
        for number in 0..30_u32 {
            let result = wal.append(vec![7; 300]).and_then(|ack| ack.wait());
            match result {
                Ok(()) if !has_failed => acknowledged = number + 1,
                Ok(()) => panic!("sync {nth} failed, record {number} was acknowledged"),
                Err(WriteError::Poisoned { since, .. }) => {
                    assert_eq!(since.0, u64::from(acknowledged) + 1);
                    has_failed = true;
                }
                Err(error) => panic!("{error:?}"),
            }
        }
        assert!(has_failed);
        assert_eq!(read_all(&wal).len(), acknowledged as usize, "durable records can be read");
        assert!(matches!(wal.close(), Err(WriteError::Poisoned { .. })));
    }
}

#[test]
fn every_waiting_caller_gets_an_error_when_the_leader_fails() {
    for nth in 1..10 {
        let disk = Disk::new();
        let (wal, _) = Wal::open_on(disk.clone(), config()).expect("the disk is empty");
        disk.fail(Op::Sync, nth, io::ErrorKind::Other);
        thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| while wal.append("x").and_then(|ack| ack.wait()).is_ok() {});
            }
        });
        assert!(matches!(wal.append("x"), Err(WriteError::Poisoned { .. })));
    }
}

#[test]
fn a_full_disk_at_any_byte_loses_nothing_acknowledged() {
    let record = |number: u8| Bytes::from(vec![number; 100]);
    for (room, preallocate) in (0..2_500).step_by(7).flat_map(|room| {
        [Preallocate::None, Preallocate::ZeroAhead { step: 4_096 }].map(|it| (room, it))
    }) {
        let mut config = config();
        config.preallocate = preallocate;
        let disk = Disk::new();
        let (wal, _) = Wal::open_on(disk.clone(), config.clone()).expect("the disk is empty");
        disk.set_capacity(disk.used_bytes() + room);
        let mut kept = Vec::new();
        for number in 0..30 {
            match wal.append(record(number)).and_then(|ack| ack.wait()) {
                Ok(()) => kept.push(record(number)),
                Err(WriteError::DiskFull) => {
                    assert_eq!(wal.next_index().0, kept.len() as u64 + 1, "it falls back");
                }
                Err(error) => panic!("{room} bytes: {error:?}"),
            }
        }
        assert!(kept.len() < 30, "{room} bytes are too many for this test");
        disk.clear_capacity();
        kept.push(record(99));
        wal.append(record(99)).and_then(|ack| ack.wait()).expect("there is room again");
        assert_eq!(read_all(&wal), kept);
        wal.abandon();
        disk.crash(room);
        let (wal, _) = Wal::open_on(disk, config).expect("a log opens after a crash");
        assert_eq!(read_all(&wal), kept, "{room} bytes");
    }
}

#[test]
fn a_sync_reports_dropped_records_whose_ack_did_not() {
    let disk = Disk::new();
    let (wal, _) = Wal::open_on(disk.clone(), config()).expect("the disk is empty");
    drop(wal.append("no caller waits for this").expect("the value is within its limits"));
    let ack = wal.append("x").expect("the value is within its limits");
    disk.set_capacity(0);
    assert!(matches!(ack.wait(), Err(WriteError::DiskFull)));
    disk.clear_capacity();
    assert!(matches!(wal.sync(), Err(WriteError::DiskFull)), "the first was appended before");
    assert_eq!(wal.sync().expect("all errors were reported"), Index(1));
}

#[test]
fn a_second_opener_is_refused_in_one_process() {
    let folder = tempfile::tempdir().expect("there is a temporary folder");
    let path = folder.path().join("log");
    let (wal, _) = Wal::open(&path, config()).expect("the folder is empty");
    let again = Wal::open(&path, config()).map(drop);
    assert!(matches!(again, Err(OpenError::Locked { .. })), "{again:?}");
    let clone = wal.clone();
    wal.close().expect("there is room");
    assert!(matches!(clone.append("x"), Err(WriteError::Closed)));
    let (wal, _) = Wal::open(&path, config()).expect("it was closed");
    drop(clone);
    wal.abandon();
    Wal::open(&path, config()).expect("the last handle is dropped");
}

#[test]
fn a_folder_keeps_synced_records() {
    let folder = tempfile::tempdir().expect("there is a temporary folder");
    let records: Vec<Bytes> = (0..50).map(|number| Bytes::from(vec![number; 90])).collect();
    for run in 0..3 {
        let mut config = config();
        config.preallocate = Preallocate::ZeroAhead { step: 4_096 };
        let (wal, recovered) = Wal::open(folder.path(), config).expect("the log opens");
        assert_eq!(recovered.range.end.0, run * 50 + 1);
        for record in &records {
            drop(wal.append(record.clone()).expect("the value is within its limits"));
        }
        assert_eq!(wal.sync().expect("there is room"), wal.next_index());
        let found: Vec<Bytes> =
            read_all(&wal).split_off(usize::try_from(run).expect("the number is small") * 50);
        assert_eq!(found, records);
        if run == 1 {
            wal.close().expect("there is room");
        }
    }
    let disk = Directory::new(folder.path()).expect("the folder exists");
    let names = disk.list().expect("it can be listed");
    assert!(10 < names.len(), "{names:?}");
    assert!(!names.iter().any(|name| name.ends_with(".tmp")), "{names:?}");
}

#[test]
fn truncation_frees_whole_segments() {
    let disk = Disk::new();
    let (wal, _) = Wal::open_on(disk.clone(), config()).expect("the disk is empty");
    for _ in 0..30 {
        drop(wal.append(vec![7; 400]).expect("the value is within its limits"));
    }
    wal.sync().expect("there is room");
    let segments =
        || disk.list().expect("the disk works").iter().filter(|it| it.ends_with("wal")).count();
    assert_eq!(segments(), 15);
    wal.truncate_prefix(Index(2)).expect("there is room");
    assert_eq!(segments(), 15, "each still holds a live record");
    wal.truncate_prefix(Index(22)).expect("there is room");
    assert_eq!(segments(), 5);
    assert!(wal.read(Index(21)).is_err());
    wal.truncate_prefix(Index(100)).expect("there is room");
    assert_eq!((wal.first_index(), wal.next_index()), (Index(100), Index(100)));
    let ack = wal.append("x").expect("the value is within its limits");
    assert_eq!(ack.indexes(), Index(100)..Index(101));
    assert!(matches!(wal.truncate_suffix(Index(99)), Err(WriteError::OutOfRange { .. })));
}

#[test]
fn append_and_read_do_not_wait_for_a_sync_in_flight() {
    let disk = Hooked::<Memory>::default();
    let mut config = config();
    config.segment_bytes = 1 << 20;
    let (wal, _) = Wal::open_on(disk.clone(), config).expect("the disk is empty");
    let (has_begun, go) = disk.gate();
    thread::scope(|scope| {
        let first = wal.append("first").expect("the value is within its limits");
        let leader = scope.spawn(|| first.wait());
        has_begun.recv().expect("the leader syncs");

        // All of this happens while the sync is blocked.
        let others: Vec<_> = (0..100)
            .map(|_| wal.append("other").expect("the value is within its limits"))
            .collect();
        assert_eq!(wal.next_index(), Index(102));
        assert_eq!(wal.durable_end(), Index(1));
        assert_eq!(wal.read(Index(101)).expect("in memory").as_deref(), Some(&b"other"[..]));

        go.send(()).expect("the leader waits");
        leader.join().expect("the thread does not panic").expect("the disk works");
        assert_eq!(wal.durable_end(), Index(2));
        go.send(()).expect("the next leader waits, or will");
        others.into_iter().for_each(|ack| ack.wait().expect("the disk works"));
        assert_eq!(wal.stats().groups, 2, "one sync for all that came together");
    });
}

#[test]
fn a_panic_of_the_disk_wakes_all_waiting_callers() {
    let disk = Hooked::<Memory>::default();
    let (wal, _) = Wal::open_on(disk.clone(), config()).expect("the disk is empty");
    let (has_begun, go) = disk.gate();
    let first = wal.append("first").expect("the value is within its limits");
    let second = wal.append("second").expect("the value is within its limits");
    thread::scope(|scope| {
        let leader = scope.spawn(|| first.wait());
        let follower = scope.spawn(|| second.wait());
        has_begun.recv().expect("one of them syncs");
        drop(go);
        let outcomes = [leader.join(), follower.join()];
        let panicked = outcomes.iter().filter(|it| it.is_err()).count();
        assert_eq!(panicked, 1, "the leader");
        let woken = outcomes.into_iter().flatten().next().expect("the other did not");
        assert!(matches!(woken, Err(WriteError::Poisoned { .. })), "{woken:?}");
    });
}

#[test]
fn futures_share_a_group_with_and_without_a_thread() {
    for has_thread in [false, true] {
        let disk = Disk::new();
        let mut config = config();
        config.segment_bytes = 1 << 20;
        let (wal, _) = Wal::open_on(disk.clone(), config).expect("the disk is empty");
        let thread = has_thread.then(|| wal.spawn_io_thread().expect("a thread can be started"));
        let before = disk.count(Op::Sync);
        let acks: Vec<_> =
            (0..100).map(|_| wal.append("x").expect("the value is within its limits")).collect();
        for outcome in block_on(join_all(acks)) {
            outcome.expect("the disk works");
        }
        assert_eq!(disk.count(Op::Sync) - before, 1);
        drop(thread);
        wal.append("y").and_then(|ack| ack.wait()).expect("the waiting caller leads again");
    }
}

#[test]
fn many_writers_are_all_acknowledged_and_share_syncs() {
    let (wal, _) = Wal::open_on(Memory::new(), config()).expect("the disk is empty");
    thread::scope(|scope| {
        for writer in 0..8_u8 {
            let wal = wal.clone();
            scope.spawn(move || {
                for _ in 0..200 {
                    let ack = wal.append(vec![writer; 50]).expect("the value is within its limits");
                    let index = ack.indexes().start;
                    ack.wait().expect("memory has room");
                    let found = wal.read(index).expect("the disk works").expect("it is durable");
                    assert_eq!(found, vec![writer; 50]);
                }
            });
        }
    });
    assert_eq!(wal.stats().records, 1_600);
}
