//! How often the disk is synced: as often as necessary, but not more often.

use crate::small;
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::thread;

use futures::executor::block_on;
use futures::future::join_all;
use parking_lot::Mutex;
use quorate_wal::{Config, Index, Memory, Preallocate, Wal};

use crate::hooked::{At, Hooked};

type Disk = Hooked<Memory>;

/// Returns a configuration with segments that none of these tests fills.
fn config(preallocate: Preallocate) -> Config {
    let mut config = small::config();
    config.segment_bytes = 16 << 20;
    config.preallocate = preallocate;
    config
}

fn open(preallocate: Preallocate) -> (Wal<Disk>, Disk) {
    let disk = Disk::default();
    let (wal, _) = Wal::open_on(disk.clone(), config(preallocate)).expect("the disk is empty");
    (wal, disk)
}

#[test]
fn each_durable_append_is_one_sync() {
    for preallocate in [Preallocate::None, Preallocate::ZeroAhead { step: 1 << 20 }] {
        let (wal, disk) = open(preallocate);
        for count in 1..=5 {
            let before = disk.count(At::Sync);
            wal.append("x").and_then(|ack| ack.wait()).expect("memory has room");
            assert_eq!(disk.count(At::Sync) - before, 1, "append {count}, {preallocate:?}");
        }
        let before = disk.count(At::Sync);
        wal.sync().expect("memory has room");
        assert_eq!(disk.count(At::Sync), before, "there was nothing to sync");
    }
}

#[test]
fn records_that_wait_together_share_a_sync() {
    let (wal, disk) = open(Preallocate::None);
    let before = disk.count(At::Sync);
    let acks: Vec<_> =
        (0..1_000).map(|_| wal.append("x").expect("the value is within its limits")).collect();
    assert_eq!(disk.count(At::Sync), before, "appending does not touch the disk");
    for outcome in block_on(join_all(acks)) {
        outcome.expect("memory has room");
    }
    assert_eq!(disk.count(At::Sync) - before, 1);
    let batch = wal.append_batch(vec!["x"; 1_000]).expect("the value is within its limits");
    batch.wait().expect("memory has room");
    assert_eq!(disk.count(At::Sync) - before, 2);
}

/// The first sync is blocked until all others have appended. One more sync is then enough for them.
#[test]
fn followers_share_the_next_sync() {
    const WRITERS: usize = 64;
    let (wal, disk) = open(Preallocate::None);
    let before = disk.count(At::Sync);
    let (has_begun, go) = disk.gate();
    thread::scope(|scope| {
        let first = wal.append("first").expect("the value is within its limits");
        let leader = scope.spawn(|| first.wait());
        has_begun.recv().expect("the leader syncs");
        let (appended, all) = channel();
        let others: Vec<_> = (1..WRITERS)
            .map(|_| {
                let wal = wal.clone();
                let appended = appended.clone();
                scope.spawn(move || {
                    let ack = wal.append("other").expect("the value is within its limits");
                    appended.send(()).expect("the test counts");
                    ack.wait()
                })
            })
            .collect();
        (1..WRITERS).for_each(|_| all.recv().expect("each appends"));
        (0..2).for_each(|_| go.send(()).expect("the leader waits, and then the next one"));
        for writer in others.into_iter().chain([leader]) {
            writer.join().expect("the thread does not panic").expect("memory has room");
        }
    });
    assert_eq!(wal.durable_end(), Index(1 + WRITERS as u64));
    assert_eq!(disk.count(At::Sync) - before, 2, "one of the leader, and one for all others");
}

/// Concurrent writers cause no unnecessary syncs.
#[test]
fn there_are_no_more_syncs_than_commits() {
    let (wal, disk) = open(Preallocate::None);
    let before = disk.count(At::Sync);
    thread::scope(|scope| {
        for _ in 0..16 {
            let wal = wal.clone();
            scope.spawn(move || {
                for _ in 0..100 {
                    wal.append("x").and_then(|ack| ack.wait()).expect("memory has room");
                }
            });
        }
    });
    let syncs = disk.count(At::Sync) - before;
    let stats = wal.stats();
    assert_eq!((stats.records, stats.groups), (1_600, syncs));
    assert!(syncs <= 1_600, "{syncs} syncs");
}

/// Data that a killed process left in memory may not be on the disk.
#[test]
fn recovered_records_are_synced_before_they_are_returned() {
    for record in [None, Some("durable once")] {
        let (wal, disk) = open(Preallocate::None);
        if let Some(record) = record {
            wal.append(record).and_then(|ack| ack.wait()).expect("memory has room");
        }
        wal.abandon();
        let before = disk.count(At::Sync);
        let (wal, _) = Wal::open_on(disk.clone(), config(Preallocate::None))
            .expect("a log opens after a kill");
        assert!(before < disk.count(At::Sync), "{record:?}");
        let synced = disk.count(At::Sync);
        assert_eq!(small::read_all(&wal).len(), usize::from(record.is_some()));
        assert_eq!(disk.count(At::Sync), synced, "reading syncs nothing");
    }
}

/// A sync writes no metadata if the length of the file did not change.
#[test]
fn zeros_ahead_change_the_length_once_per_step() {
    const STEP: u32 = 16 << 10;
    let frame_bytes = 24 + 104;
    let (wal, disk) = open(Preallocate::ZeroAhead { step: STEP });
    let lengths = Arc::new(Mutex::new(Vec::new()));
    let file_lengths = Arc::clone(&lengths);
    let memory = disk.disk.clone();
    disk.each(At::Sync, move |_| {
        let content = memory.content("00000000000000000001.wal");
        file_lengths.lock().push(content.map_or(0, |content| content.len()));
        Ok(())
    });
    for _ in 0..1_000 {
        wal.append(vec![7; 100]).and_then(|ack| ack.wait()).expect("memory has room");
    }
    let lengths = lengths.lock();
    assert_eq!(lengths.len(), 1_000, "a sync for each");
    // The syncs before which the length of the file changed.
    let moved: Vec<usize> =
        (1..lengths.len()).filter(|at| lengths[*at - 1] != lengths[*at]).collect();
    // There is always space for a truncation after the frames.
    let expected = (1_000 * frame_bytes + (1 << 10)) / STEP as usize;
    assert_eq!(moved.len(), expected, "{moved:?}");
    let per_step = STEP as usize / frame_bytes;
    assert!(moved.windows(2).all(|two| two[1] - two[0] == per_step), "{moved:?}");
}

/// The longest waits of a log come from zeros and from new segments, so no group does both.
#[test]
fn no_append_writes_many_zeros_or_any_after_beginning_a_segment() {
    let mut config = Config::default();
    config.segment_bytes = 1 << 20;
    let (wal, _) = Wal::open_on(Memory::new(), config).unwrap();

    while wal.stats().rolls < 3 {
        let before = wal.stats();
        wal.append(vec![7; 16 << 10]).unwrap().wait().unwrap();
        let after = wal.stats();

        let has_rolled = after.rolls > before.rolls;
        let max_bytes = if has_rolled { 18 << 10 } else { (256 + 18) << 10 };
        assert!(after.bytes_written - before.bytes_written <= max_bytes, "{before:?}, {after:?}");
        assert_eq!(after.syncs - before.syncs, if has_rolled { 4 } else { 1 });
    }
}

#[test]
fn long_groups_are_written_once() {
    let (wal, _) = Wal::open_on(Memory::new(), Config::default()).unwrap();
    for _ in 0..10 {
        wal.append(vec![7; 300_000]).unwrap().wait().unwrap();
    }
    assert!(wal.stats().bytes_written <= 10 * 302_000, "{:?}", wal.stats());
}
