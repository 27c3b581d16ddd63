//! Which records a compaction keeps, and what concurrent readers see.

mod concurrent;
mod damage;
mod faults;
mod items;
mod keyed;
mod kill;
mod left_over;
mod shared;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use quorate_sim::Disk;
use quorate_wal::maintenance::CompactionError;
use quorate_wal::{
    Compaction, Config, Index, Keyed, Memory, Preallocate, ReadError, Retention, Tail, TailError,
    Visible, Wal,
};

use crate::laws::{check_kept, key_of};
use crate::small::config;
use keyed::{
    append, at_once, compact, fill, indexes, names, open, records, short, tombstone, value,
};

#[test]
fn the_newest_record_of_each_key_stays_at_its_index() {
    let disk = Disk::new();
    let mut wal = open(disk.clone());
    fill(&wal, 20);
    append(&wal, value(1, 99));
    assert_eq!(short(&disk), ["0001", "0002", "0003", "0004"]);
    let done = compact(&wal);
    assert_eq!((done.removed, done.kept, done.replaced, done.made), (15, 5, 3, 1), "{done:?}");
    assert_eq!(short(&disk), ["0001-0003.g1", "0004"]);
    for is_reopened in [false, true] {
        if is_reopened {
            wal.abandon();
            disk.crash_losing_unsynced();
            wal = open(disk.clone());
        }
        assert_eq!((wal.first_index(), wal.next_index()), (Index(1), Index(22)));
        assert_eq!(indexes(&wal), [16, 17, 18, 19, 20, 21]);
        for index in 1..=21_u8 {
            let read = wal.read(Index(index.into()));
            match index {
                21 => assert_eq!(read.expect("the disk works"), Some(value(1, 99))),
                16.. => {
                    assert_eq!(read.expect("the disk works"), Some(value(1 + index % 5, index)));
                }
                _ => assert!(
                    matches!(read, Err(ReadError::Compacted { first_index: Index(1) })),
                    "{index}: {read:?}"
                ),
            }
        }
        assert!(wal.read(Index(22)).expect("the disk works").is_none(), "there is none yet");
        let found: Vec<u64> =
            wal.records(Index(3)..Index(19)).map(|it| it.expect("the disk works").0.0).collect();
        assert_eq!(found, [16, 17, 18]);
        assert_eq!(wal.records(Index(3)..Index(16)).count(), 0);
        let verified = wal.verify().expect("the log is undamaged");
        assert_eq!((verified.segments, verified.records), (2, 6));
        let again = compact(&wal);
        assert_eq!((again.removed, again.made), (0, 0), "there is nothing to do");
    }
}

#[test]
fn a_tail_skips_compacted_records() {
    for see in [Visible::Durable, Visible::Written] {
        let disk = Disk::new();
        let wal = open(disk);
        fill(&wal, 20);
        let rest = |tail: &mut Tail<Disk>| -> Vec<u64> {
            let next = || tail.next_timeout(Duration::ZERO).expect("the disk works");
            std::iter::from_fn(next).map(|(index, _)| index.0).collect()
        };
        let mut begun = wal.tail(Index(1), see);
        let mut new = wal.tail(Index(12), see);
        assert!(begun.next_timeout(Duration::ZERO).expect("the disk works").is_some());
        compact(&wal);
        assert_eq!(rest(&mut new), [16, 17, 18, 19, 20]);
        let begun = rest(&mut begun);
        assert!(begun.is_sorted() && begun.ends_with(&[16, 17, 18, 19, 20]), "{begun:?}");
        fill(&wal, 20);
        assert_eq!(rest(&mut new), (21..=40).collect::<Vec<_>>());
        let mut behind = wal.tail(Index(41), see);
        compact(&wal);
        assert!(rest(&mut new).is_empty(), "all that is left was given out");
        fill(&wal, 10);
        compact(&wal);
        // The tail skips all removed records, and returns the newest of each key.
        assert_eq!(rest(&mut behind), [46, 47, 48, 49, 50]);
    }
}

#[test]
fn a_tombstone_is_removed_when_it_is_old_enough() {
    let disk = Disk::new();
    let mut wal = open(disk.clone());
    let policy = Compaction { tombstone_age: Duration::from_millis(1_000), ..at_once() };
    append(&wal, value(1, 1));
    append(&wal, value(2, 1));
    append(&wal, tombstone(1));
    wal.roll().expect("there is room");
    let at = |wal: &Wal<Disk>, now| {
        wal.compact(&policy, now, key_of).expect("there is room");
        indexes(wal)
    };
    assert_eq!(at(&wal, 10_000), [2, 3], "it is sealed by now");
    append(&wal, value(3, 1));
    wal.roll().expect("there is room");
    assert_eq!(at(&wal, 10_999), [2, 3, 4]);
    assert_eq!(short(&disk)[0], "0001-0001.g1", "it was made no younger");
    wal.abandon();
    disk.crash_losing_unsynced();
    wal = open(disk.clone());
    assert_eq!(at(&wal, 10_999), [2, 3, 4], "the next Seal has the time 10,000");
    assert_eq!(at(&wal, 11_000), [2, 4]);
    assert_eq!(short(&disk)[0], "0001-0002.g2", "now there is nothing that waits");
    // A newer record of its key replaces it like any other record.
    append(&wal, tombstone(2));
    append(&wal, value(2, 2));
    wal.roll().expect("there is room");
    assert_eq!(at(&wal, 12_000), [4, 6]);
}

/// If the older value is held, or does not fit into the memory for keys, the tombstone stays too.
#[test]
fn a_tombstone_stays_as_long_as_an_older_value_does() {
    let wal = open(Disk::new());
    append(&wal, value(1, 1));
    append(&wal, value(2, 1));
    wal.roll().expect("there is room");
    append(&wal, tombstone(1));
    wal.roll().expect("there is room");
    for held in [1, 2] {
        let hold = wal.hold(Index(held));
        compact(&wal);
        assert_eq!(indexes(&wal), [1, 2, 3]);
        drop(hold);
    }
    let hold = wal.hold(Index(3));
    compact(&wal);
    assert_eq!(indexes(&wal), [1, 2, 3], "what supersedes it is held itself");
    drop(hold);
    // One step at a time, with memory for one key.
    let policy = Compaction { keys_bytes_max: 0, ..at_once() };
    let mut compactor = wal.compactor(&policy, 1).expect("no other compaction is running");
    let mut seen = vec![indexes(&wal)];
    while compactor.step(key_of).expect("there is room") {
        seen.push(indexes(&wal));
    }
    seen.dedup();
    assert!(seen.iter().all(|it| it.contains(&3) || !it.contains(&1)), "{seen:?}");
    drop(compactor);
    assert_eq!(indexes(&wal), [2]);
}

#[test]
fn a_compacted_segment_can_be_compacted_again() {
    let disk = Disk::new();
    let mut wal = open(disk.clone());
    for generation in 1..=4 {
        fill(&wal, 16);
        compact(&wal);
        let last = wal.next_index().0 - 1;
        assert_eq!(indexes(&wal), (last - 4..=last).collect::<Vec<_>>());
        let first = short(&disk).swap_remove(0);
        assert!(
            first.starts_with("0001-") && first.ends_with(&format!(".g{generation}")),
            "{first}"
        );
        wal.abandon();
        disk.crash_losing_unsynced();
        wal = open(disk.clone());
        assert_eq!(indexes(&wal), (last - 4..=last).collect::<Vec<_>>());
    }
    // A compacted segment is removed like any other.
    let last = wal.next_index().0;
    let one = Retention { records: Some(0), ..Retention::default() };
    assert_eq!(wal.retain(&one, 0).expect("there is room").0, last);
    assert_eq!(names(&disk).len(), 1);
}

#[test]
fn little_memory_for_keys_gives_the_same_result() {
    let all = Disk::new();
    let one = Disk::new();
    for (disk, keys_bytes_max) in [(&all, 1 << 20), (&one, 0)] {
        let wal = open(disk.clone());
        for _ in 0..4 {
            fill(&wal, 15);
        }
        let policy = Compaction { keys_bytes_max, ..at_once() };
        wal.compact(&policy, 1, key_of).expect("there is room");
    }
    let found = [all, one].map(|disk| records(&open(disk)));
    assert_eq!(found[0].len(), 5);
    assert_eq!(found[0], found[1]);
}

#[test]
fn held_records_and_the_active_segment_stay() {
    let wal = open(Disk::new());
    fill(&wal, 7);
    fill(&wal, 7);
    append(&wal, value(1, 1));
    let all: Vec<u64> = (1..=15).collect();
    for held in 1..=7 {
        let hold = wal.hold(Index(held));
        assert_eq!(compact(&wal).made, 0);
        assert_eq!(indexes(&wal), all, "{held} is in the first segment");
        drop(hold);
    }
    let hold = wal.hold(Index(8));
    compact(&wal);
    assert_eq!(indexes(&wal), (3..=15).collect::<Vec<_>>(), "up to the second");
    drop(hold);
    let mut compactor = wal.compactor(&at_once(), 1).expect("no other compaction is running");
    let hold = wal.hold(Index(10));
    let outcome =
        std::iter::repeat_with(|| compactor.step(key_of)).find(|it| !matches!(it, Ok(true)));
    assert!(matches!(outcome, Some(Err(CompactionError::Overtaken))), "{outcome:?}");
    let busy = wal.compact(&at_once(), 1, key_of);
    assert!(matches!(busy, Err(CompactionError::Busy)), "{busy:?}");
    drop((hold, compactor));
    compact(&wal);
    assert_eq!(indexes(&wal), (10..=15).collect::<Vec<_>>());
}

#[test]
fn a_compacted_segment_can_be_truncated() {
    for from in 1..=21 {
        let disk = Disk::new();
        let mut wal = open(disk.clone());
        fill(&wal, 20);
        compact(&wal);
        wal.truncate_suffix(Index(from))
            .and_then(|ack| ack.wait())
            .expect("the index is within the log");
        assert_eq!(append(&wal, value(7, 1)), from);
        assert_eq!(append(&wal, value(8, 1)), from + 1);
        let expected: Vec<u64> = (16..from).chain([from, from + 1]).collect();
        for _ in 0..3 {
            assert_eq!(indexes(&wal), expected, "from {from}");
            for index in 1..from.min(16) {
                let read = wal.read(Index(index));
                assert!(matches!(read, Err(ReadError::Compacted { .. })), "{index}: {read:?}");
            }
            wal.roll().expect("there is room");
            compact(&wal);
            wal.abandon();
            disk.crash_losing_unsynced();
            wal = open(disk.clone());
        }
    }
}

/// A truncation counts as soon as it is appended, although it is not durable yet.
#[test]
fn a_record_that_is_being_truncated_replaces_no_other() {
    for is_during in [false, true] {
        let disk = Disk::new();
        let wal = open(disk);
        fill(&wal, 20);
        let cut = || drop(wal.truncate_suffix(Index(16)).expect("the index is within the log"));
        if is_during {
            let mut compactor =
                wal.compactor(&at_once(), 1).expect("no other compaction is running");
            cut();
            let outcome = std::iter::repeat_with(|| compactor.step(key_of))
                .find(|it| !matches!(it, Ok(true)));
            assert!(matches!(outcome, Some(Err(CompactionError::Overtaken))), "{outcome:?}");
        } else {
            cut();
        }
        compact(&wal);
        assert_eq!(indexes(&wal), [11, 12, 13, 14, 15]);
    }
}

#[test]
fn logs_with_every_preallocation_can_be_compacted() {
    for preallocate in [
        Preallocate::ZeroAhead { step: 4_096 },
        Preallocate::Reserve,
        Preallocate::Recycle { files: 2 },
    ] {
        let disk = Disk::new();
        let mut config: Config = config();
        config.preallocate = preallocate;
        let open = || Wal::open_on(disk.clone(), config.clone()).expect("it is undamaged").0;
        let mut wal = open();
        for round in 1..=6_u64 {
            fill(&wal, 16);
            compact(&wal);
            let mark = wal.retain(&Retention { records: Some(20), ..Retention::default() }, 1);
            mark.expect("there is room");
            let end = round * 16;
            assert_eq!(indexes(&wal), (end - 4..=end).collect::<Vec<_>>(), "{preallocate:?}");
            if round % 2 == 0 {
                wal.abandon();
                disk.crash_losing_unsynced();
                wal = open();
            }
        }
    }
}

/// Concurrent appends, reads, tails and truncations see a log in which some records are removed,
/// and no other difference.
#[test]
fn a_log_can_be_used_during_a_compaction() {
    let wal = open(Memory::new());
    let is_over = AtomicBool::new(false);
    let made = AtomicU64::new(0);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut tail = wal.tail(Index(1), Visible::Durable);
            let mut last = 0;
            loop {
                let (index, record) = match tail.next_timeout(Duration::from_secs(60)) {
                    Ok(found) => found.expect("a record is written within a minute"),
                    Err(TailError::Compacted { .. }) => continue,
                    Err(error) => panic!("{error:?}"),
                };
                assert!(last < index.0, "{index} after {last}");
                assert_eq!(record[1..9], index.0.to_le_bytes(), "{index}");
                last = index.0;
                if record[0] == LAST {
                    break;
                }
            }
            assert_eq!(last, wal.next_index().0 - 1);
        });
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                for item in wal.records(..) {
                    let (index, record) = match item {
                        // The low-water mark passed this record.
                        Err(ReadError::Compacted { .. }) => break,
                        item => item.expect("nothing is damaged"),
                    };
                    assert_eq!(record[1..9], index.0.to_le_bytes(), "{index}");
                    let again = wal.read(index);
                    let is_gone = matches!(again, Err(ReadError::Compacted { .. }));
                    assert!(is_gone || again.expect("nothing is damaged") == Some(record));
                }
                wal.verify().expect("nothing is damaged");
            }
        });
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                match wal.compact(&at_once(), 1, |record| Keyed::Value(record[..1].into())) {
                    Ok(done) => _ = made.fetch_add(done.made, Ordering::Relaxed),
                    Err(CompactionError::Overtaken) => {}
                    Err(error) => panic!("{error:?}"),
                }
            }
        });
        let record = |key: u8| {
            let index = wal.next_index().0;
            [&[key][..], &index.to_le_bytes(), &[0; 50]].concat()
        };
        let mut round = 0_u64;
        while round < 3_000 || made.load(Ordering::Relaxed) < 50 {
            round += 1;
            let key = round.to_le_bytes()[0] % 7;
            wal.append(record(key)).and_then(|ack| ack.wait()).expect("memory has room");
            if round % 500 == 499 {
                wal.truncate_prefix(Index(wal.next_index().0 - 100)).expect("memory has room");
            }
        }
        wal.append(record(LAST)).and_then(|ack| ack.wait()).expect("memory has room");
        is_over.store(true, Ordering::Relaxed);
    });
    compact(&wal);
}

/// The key of the last record.
const LAST: u8 = 99;

/// The compaction reads a file that is reused for a new segment. That is not damage.
#[test]
fn a_file_that_is_reused_during_a_compaction_is_not_damage() {
    for steps in 0..12 {
        let disk = Disk::new();
        let mut config: Config = config();
        config.preallocate = Preallocate::Recycle { files: 4 };
        let wal = Wal::open_on(disk, config).expect("the folder is empty").0;
        for _ in 0..4 {
            fill(&wal, 7);
        }
        let mut compactor = wal.compactor(&at_once(), 1).expect("no other compaction is running");
        (0..steps).for_each(|_| _ = compactor.step(key_of).expect("the disk works"));
        wal.truncate_prefix(Index(15)).expect("it is not held");
        for _ in 0..3 {
            fill(&wal, 7);
        }
        let outcome =
            std::iter::repeat_with(|| compactor.step(key_of)).find(|it| !matches!(it, Ok(true)));
        assert!(matches!(outcome, Some(Ok(false))), "after {steps} steps: {outcome:?}");
        drop(compactor);
        compact(&wal);
        wal.verify().expect("the log is undamaged");
        assert_eq!(indexes(&wal), (45..50).collect::<Vec<_>>());
    }
}

/// A window that ends before a tombstone does not merge its segment with a newer one.
#[test]
fn a_tombstone_in_a_later_window_keeps_its_age() {
    let wal = open(Disk::new());
    for (now, key) in [(1_000, 1), (2_000, 2), (3_000, 3)] {
        append(&wal, value(key, 1));
        append(&wal, tombstone(key));
        wal.roll().expect("there is room");
        wal.observe_wall(now);
    }
    let tombstone_age = Duration::from_millis(1_500);
    let policy = Compaction { tombstone_age, keys_bytes_max: 0, ..at_once() };
    wal.compact(&policy, 3_100, key_of).expect("there is room");
    assert_eq!(indexes(&wal), [4, 6]);
    wal.compact(&policy, 3_600, key_of).expect("there is room");
    assert_eq!(indexes(&wal), [6], "it was sealed at 2,000");
}

/// A hold begins during the compaction. Records must not be removed because of held ones.
#[test]
fn a_hold_during_a_compaction_keeps_older_records() {
    for steps in 0..16 {
        let wal = open(Disk::new());
        for _ in 0..3 {
            fill(&wal, 7);
        }
        let policy = Compaction { segment_bytes: Some(1), ..at_once() };
        let mut compactor = wal.compactor(&policy, 1).expect("no other compaction is running");
        (0..steps).for_each(|_| _ = compactor.step(key_of).expect("the disk works"));
        let before = records(&wal);
        let hold = wal.hold(Index(15));
        let outcome =
            std::iter::repeat_with(|| compactor.step(key_of)).find(|it| !matches!(it, Ok(true)));
        let is_over = matches!(outcome, Some(Ok(_) | Err(CompactionError::Overtaken)));
        assert!(is_over, "{outcome:?}");
        wal.truncate_suffix(Index(15))
            .and_then(|ack| ack.wait())
            .expect("the index is within the log");
        let all = before.into_iter().filter(|(index, _)| *index < 15).collect();
        check_kept(&all, &records(&wal), |_| false)
            .unwrap_or_else(|law| panic!("a hold after {steps} steps: {law}"));
        drop((hold, compactor));
    }
}

/// A hold does not affect the part of the log before it that is already compacted.
#[test]
fn below_a_hold_a_compaction_continues_after_the_last_one() {
    let wal = open(Disk::new());
    append(&wal, value(9, 1));
    append(&wal, tombstone(9));
    wal.roll().expect("there is room");
    fill(&wal, 7);
    let policy = Compaction { tombstone_age: Duration::from_millis(100), ..at_once() };
    wal.compact(&Compaction { segment_bytes: Some(1), ..policy }, 1_000, key_of)
        .expect("the disk works");
    assert_eq!(indexes(&wal), [2, 5, 6, 7, 8, 9]);
    let hold = wal.hold(Index(3));
    wal.compact(&policy, 1_100, key_of).expect("held records are not removed");
    assert_eq!(indexes(&wal), [5, 6, 7, 8, 9]);
    drop(hold);
}
