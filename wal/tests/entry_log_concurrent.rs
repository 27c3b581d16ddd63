//! Concurrent reads, compactions and overwrites of entries, and other users of their log.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::channel;
use std::task::{Context, Wake, Waker};
use std::thread;
use std::time::Duration;

use futures::Stream as _;
use parking_lot::Mutex;
use quorate_sim::{Disk, Op};
use quorate_wal::entry_log::LastCompacted;
use quorate_wal::snapshot::InstallError;
use quorate_wal::{
    Durability, Entry, EntryLog, Index, Memory, ReadError, Recovery, SnapshotConfig, Snapshots,
    Visible, WriteError,
};

use crate::hooked::{At, Hooked};
use crate::small::config;
use crate::threads::{PATIENCE, run_in_thread};

fn entries(count: usize, term: u64, bytes: usize) -> Vec<Entry> {
    vec![Entry { term, data: vec![0; bytes].into() }; count]
}

/// Appends `entries`. Each one is durable before the next.
fn append<D: quorate_core::Disk>(log: &EntryLog<D>, entries: &[Entry]) {
    for entry in entries {
        let ack = log.append(log.next_index(), std::slice::from_ref(entry));
        ack.and_then(quorate_wal::Ack::wait).expect("there is room");
    }
}

/// A new leader replaces all entries while they are read for a follower.
#[test]
fn entries_come_from_one_state_of_the_log() {
    let disk = Hooked::new(Memory::new());
    let mut config = config();
    config.segment_bytes = 4 << 20;
    let (log, _) = EntryLog::open_on(disk.clone(), config).expect("the disk is empty");
    let log = Arc::new(log);
    let replace = |log: &EntryLog<Hooked<Memory>>, term| {
        let ack = log.append(Index(1), &entries(100, term, 10_000));
        ack.and_then(quorate_wal::Ack::wait).expect("there is room");
    };
    replace(&log, 2);
    let other = Arc::clone(&log);
    // The log reads 512 bytes at once, so this is in the second window of 256 KiB.
    disk.once(At::Read, 520, move || replace(&other, 3));
    let found = log.entries(Index(1)..Index(101), u64::MAX).expect("nothing is damaged");
    let terms: Vec<u64> = found.iter().map(|it| it.term).collect();
    assert_eq!(terms, [3; 100], "no log ever had both");
}

#[test]
fn a_new_boundary_is_durable_in_every_mode() {
    for durability in [Durability::Never, Durability::Interval(Duration::from_secs(1))] {
        let disk = Disk::new();
        let mut config = config();
        config.durability = durability;
        let (log, _) =
            EntryLog::open_on(disk.clone(), config.clone()).expect("the folder is empty");
        append(&log, &entries(50, 1, 100));
        log.wal().sync().expect("there is room");
        log.compact_to(Index(40)).expect("the entry exists");
        log.wal().clone().abandon();
        drop(log);
        disk.crash_losing_unsynced();
        let (log, _) = EntryLog::open_on(disk, config).expect("a log opens after a power cut");
        assert_eq!(
            log.last_compacted(),
            LastCompacted { index: Index(40), term: 1 },
            "{durability:?}"
        );
    }
}

#[test]
fn the_term_of_the_boundary_is_known_while_it_moves() {
    const LAST: u64 = 4_000;
    let (log, _) = EntryLog::open_on(Memory::new(), config()).expect("the disk is empty");
    (0..LAST / 100).for_each(|_| {
        let ack = log.append(log.next_index(), &entries(100, 7, 0));
        ack.and_then(quorate_wal::Ack::wait).expect("there is room");
    });
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            (1..=LAST).for_each(|index| log.compact_to(Index(index)).expect("the entry exists"));
            is_over.store(true, Ordering::Relaxed);
        });
        while !is_over.load(Ordering::Relaxed) {
            let next = log.last_compacted().index.plus(1).min(Index(LAST));
            match log.term(next) {
                Ok(term) => assert_eq!(term, Some(7)),
                Err(ReadError::Compacted { first_index }) => {
                    assert!(next.plus(1) < first_index, "{next} is the boundary");
                }
                Err(error) => panic!("{error:?}"),
            }
        }
    });
}

#[test]
fn appending_does_not_wait_for_a_concurrent_compaction() {
    let disk = Hooked::new(Memory::new());
    let (log, _) = EntryLog::open_on(disk.clone(), config()).expect("the disk is empty");
    append(&log, &entries(8, 1, 10));
    let (reads, has_begun) = channel();
    let (go, may_go) = channel();
    disk.once(At::Read, 1, move || {
        reads.send(()).expect("the test waits");
        may_go.recv().expect("a word comes");
    });
    let log = Arc::new(log);
    let compacting = Arc::clone(&log);
    let appending = Arc::clone(&log);
    let compacted = run_in_thread(move || compacting.compact_to(Index(4)));
    has_begun.recv_timeout(PATIENCE).expect("it reads a term");
    let appended = run_in_thread(move || drop(appending.append(Index(9), &entries(1, 1, 10))));
    appended.recv_timeout(PATIENCE).expect("it waits for no read");
    go.send(()).expect("the disk waits");
    compacted.recv_timeout(PATIENCE).expect("the other thread answers").expect("the entry exists");
}

#[test]
fn one_entry_costs_one_small_read() {
    let disk = Disk::new();
    let mut config = config();
    config.segment_bytes = 4 << 20;
    let (log, _) = EntryLog::open_on(disk.clone(), config).expect("the disk is empty");
    let ack = log.append(Index(1), &entries(10_000, 1, 100));
    ack.and_then(quorate_wal::Ack::wait).expect("there is room");
    disk.clear_operations();
    assert_eq!(log.entries(Index(5)..Index(6), 0).expect("the disk works").len(), 1);
    let operations = disk.operations();
    let read: u64 = operations.iter().filter(|it| it.op == Op::Read).map(|it| it.bytes).sum();
    assert!(read <= 16 << 10, "{read} bytes for an entry of 100");
}

/// Otherwise, a follower would never receive the undamaged entries.
#[test]
fn entries_before_a_damaged_one_are_read() {
    let disk = Disk::new();
    let (log, _) = EntryLog::open_on(disk.clone(), config()).expect("the disk is empty");
    append(&log, &entries(8, 1, 10));
    let frames = quorate_wal::inspect::frames(&disk, 1).expect("the disk works");
    let fifth = frames.iter().find(|it| it.index == Index(5)).expect("the entry exists").offset;
    assert!(disk.flip("00000000000000000001.wal", fifth + 30, 0));
    assert_eq!(log.entries(Index(1)..Index(9), u64::MAX).expect("four are right").len(), 4);
    let damaged = log.entries(Index(5)..Index(9), u64::MAX);
    assert!(matches!(damaged, Err(ReadError::Corrupt(_))), "{damaged:?}");
}

#[test]
fn entries_of_a_damaged_log_are_salvaged() {
    let disk = Disk::new();
    let (log, _) = EntryLog::open_on(disk.clone(), config()).expect("the disk is empty");
    append(&log, &entries(8, 1, 10));
    log.compact_to(Index(4)).expect("the entry exists");
    append(&log, &entries(4, 2, 10));
    log.close().expect("there is room");
    let frames = quorate_wal::inspect::frames(&disk, 1).expect("the disk works");
    let state = frames.iter().find(|it| it.kind == "state").expect("the boundary").offset;
    assert!(disk.flip("00000000000000000001.wal", state + 24 + 9, 0));
    let mut config = config();
    config.recovery = Recovery::Salvage;
    let (log, _) = EntryLog::open_on(disk, config).expect("the entries are all there");
    assert_eq!(
        log.last_compacted(),
        LastCompacted { index: Index(4), term: 0 },
        "its term is not known"
    );
    assert_eq!(log.entries(Index(5)..Index(13), u64::MAX).expect("the disk works").len(), 8);
}

#[test]
fn truncating_below_the_boundary_is_refused() {
    let (log, _) = EntryLog::open_on(Memory::new(), config()).expect("the disk is empty");
    append(&log, &entries(8, 1, 10));
    log.compact_to(Index(4)).expect("the entry exists");
    let refused = log.append(Index(3), &[]).map(drop);
    assert!(matches!(refused, Err(WriteError::OutOfRange { .. })), "{refused:?}");
}

/// An append may wake a task that changes the log at once.
#[test]
fn a_waker_may_use_the_log() {
    struct Votes(Mutex<Option<Arc<EntryLog<Memory>>>>);
    impl Wake for Votes {
        fn wake(self: Arc<Self>) {
            let log = self.0.lock().take();
            drop(log.map(|log| log.set_state(b"vote").map(drop)));
        }
    }
    let (log, _) = EntryLog::open_on(Memory::new(), config()).expect("the disk is empty");
    let log = Arc::new(log);
    let mut tail = log.wal().tail(Index(1), Visible::Written);
    let waker = Waker::from(Arc::new(Votes(Mutex::new(Some(Arc::clone(&log))))));
    assert!(Pin::new(&mut tail).poll_next(&mut Context::from_waker(&waker)).is_pending());
    let appending = Arc::clone(&log);
    let appended = run_in_thread(move || drop(appending.append(Index(1), &entries(1, 1, 0))));
    appended.recv_timeout(PATIENCE).expect("it does not wait for itself");
    assert_eq!(&log.state()[..], b"vote");
}

/// A truncation without a new boundary would leave entries that follow nothing.
#[test]
fn only_the_entry_log_truncates_for_a_snapshot() {
    let disk = Disk::new();
    let (log, _) = EntryLog::open_on(disk.clone(), config()).expect("the disk is empty");
    append(&log, &entries(50, 1, 100));
    let snapshots = Snapshots::open_on(disk.clone(), log.wal(), SnapshotConfig::default());
    let snapshots = snapshots.expect("there are none");
    for index in [20, 40] {
        snapshots.create(Index(index), b"").and_then(|it| it.finish()).expect("there is room");
    }
    let refused = snapshots.install(Index(40));
    assert!(matches!(refused, Err(InstallError::Write(WriteError::Owned))), "{refused:?}");
    assert!(matches!(log.wal().truncate_prefix(Index(9)), Err(WriteError::Owned)));
    #[cfg(feature = "compact")]
    assert!(log.wal().compactor(&quorate_wal::Compaction::default(), 1).is_err());
    log.compact_to(Index(snapshots.kept_from().0 - 1)).expect("the entry exists");
    assert_eq!(log.last_compacted(), LastCompacted { index: Index(20), term: 1 }, "two are kept");
    drop(snapshots);
    log.close().expect("there is room");
    let (_, recovered) = EntryLog::open_on(disk, config()).expect("its boundary fits");
    assert_eq!(recovered.range, Index(21)..Index(51));
}

/// Creates a log of eight entries of term 2, and calls `what` at its `nth` read.
fn log(
    nth: u64,
    what: impl FnOnce(&EntryLog<Hooked<Memory>>) + Send + 'static,
) -> Arc<EntryLog<Hooked<Memory>>> {
    let disk = Hooked::new(Memory::new());
    let (log, _) = EntryLog::open_on(disk.clone(), config()).expect("the disk is empty");
    let log = Arc::new(log);
    let ack = log.append(Index(1), &entries(8, 2, 10));
    ack.and_then(quorate_wal::Ack::wait).expect("there is room");
    let other = Arc::clone(&log);
    disk.once(At::HasRead, nth, move || what(&other));
    log
}

#[test]
fn an_installed_boundary_is_not_changed() {
    for nth in 1..12 {
        let given = LastCompacted { index: Index(5), term: 2 };
        let overwritten = log(nth, |log| {
            let ack = log.append(Index(5), &entries(2, 3, 10));
            ack.and_then(quorate_wal::Ack::wait).expect("there is room");
        });
        overwritten.install(given).expect("there is room");
        assert_eq!(overwritten.last_compacted(), given, "overwritten at read {nth}");
        let given = LastCompacted { index: Index(5), term: 4 };
        let compacted = log(nth, |log| log.compact_to(Index(3)).expect("the entry exists"));
        compacted.install(given).expect("there is room");
        assert_eq!(compacted.last_compacted(), given, "compacted at read {nth}");
    }
}

/// The last entry changes during each read. The first ones never change.
#[test]
fn entries_are_read_and_compacted_during_overwrites_of_later_ones() {
    let disk = Hooked::new(Memory::new());
    let (log, _) = EntryLog::open_on(disk.clone(), config()).expect("the disk is empty");
    let log = Arc::new(log);
    let ack = log.append(Index(1), &entries(8, 1, 10));
    ack.and_then(quorate_wal::Ack::wait).expect("there is room");
    let other = Arc::clone(&log);
    disk.each(At::Read, move |number| {
        let appended = other.append(Index(8), &entries(1, number, 10));
        appended.and_then(quorate_wal::Ack::wait).map_err(io::Error::other)
    });
    let reading = Arc::clone(&log);
    let compacting = log;
    let read = run_in_thread(move || reading.entries(Index(1)..Index(3), 1_000).map(|it| it.len()));
    assert_eq!(
        read.recv_timeout(PATIENCE).expect("the other thread answers").expect("the disk works"),
        2
    );
    let compacted = run_in_thread(move || compacting.compact_to(Index(2)));
    compacted.recv_timeout(PATIENCE).expect("the other thread answers").expect("the entry exists");
}
