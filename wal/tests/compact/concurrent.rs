//! Changes of the log between the steps of a compaction.

use std::io;
use std::time::Duration;

use quorate_core::Disk as _;
use quorate_sim::{Disk, Op};
use quorate_wal::maintenance::CompactionError;
use quorate_wal::{
    Batch, Compaction, Compactor, Durability, Index, Preallocate, ReadError, Visible, Wal,
    WriteError,
};

use crate::compact::keyed::{
    append, at_once, compact, fill, indexes, names, open, records, tombstone, value,
};
use crate::laws::{Records, check_kept, key_of};
use crate::small::config;

fn finish(compactor: &mut Compactor<Disk>) -> Result<(), CompactionError> {
    while compactor.step(key_of)? {}
    Ok(())
}

/// Memory for one key, for three, and for all, with and without merged segments.
fn policies() -> impl Iterator<Item = Compaction> {
    let of = |keys_bytes_max, segment_bytes| Compaction {
        keys_bytes_max,
        segment_bytes: Some(segment_bytes),
        ..at_once()
    };
    [0, 200, 1 << 20].into_iter().flat_map(move |keys| [of(keys, 10_000), of(keys, 1)])
}

/// Records that are truncated durably between two steps must not have replaced others, and do not
/// reappear.
#[test]
fn a_durable_truncation_between_two_steps_is_respected() {
    let mut overtaken = 0;
    for policy in policies() {
        for (steps, from) in (0..20).flat_map(|steps| [3, 10, 17, 20].map(|from| (steps, from))) {
            let disk = Disk::new();
            let wal = open(disk.clone());
            for _ in 0..3 {
                fill(&wal, 7);
            }
            let mut compactor = wal.compactor(&policy, 1).expect("no other compaction is running");
            (0..steps).for_each(|_| _ = compactor.step(key_of).expect("the disk works"));
            let before: Records =
                records(&wal).into_iter().filter(|(index, _)| *index < from).collect();
            wal.truncate_suffix(Index(from))
                .and_then(|ack| ack.wait())
                .expect("the index is within the log");
            match finish(&mut compactor) {
                Ok(()) => {}
                Err(CompactionError::Overtaken) => overtaken += 1,
                Err(error) => panic!("{steps} {from}: {error:?}"),
            }
            drop(compactor);
            let left = disk.list().expect("it can be listed");
            assert!(!left.iter().any(|name| name.ends_with(".tmp")), "{left:?}");
            let found = records(&wal);
            check_kept(&before, &found, |_| false)
                .unwrap_or_else(|law| panic!("{policy:?} {steps} {from}: {law}"));
            for index in (1..from).filter(|it| !found.contains_key(it)) {
                assert!(wal.read(Index(index)).is_err(), "{index} is truncated");
            }
            if steps % 2 == 0 {
                (0..3).for_each(|count| _ = append(&wal, value(8, count)));
                wal.roll().expect("there is room");
                let all = records(&wal);
                wal.compact(&policy, 1, key_of).expect("there is room");
                check_kept(&all, &records(&wal), |_| false).expect("the log works again");
                continue;
            }
            wal.abandon();
            disk.crash_losing_unsynced();
            let wal = open(disk);
            assert_eq!(records(&wal), found, "{policy:?} {steps} {from}");
            append(&wal, value(1, 99));
            assert_eq!(indexes(&wal).pop(), Some(from));
        }
    }
    assert!(20 < overtaken, "{overtaken}");
}

/// No record is removed because of a truncation, or a low-water mark, that a crash may undo.
#[test]
fn changes_that_are_not_durable_decide_nothing() {
    let disk = Disk::new();
    let mut config = config();
    config.durability = Durability::Never;
    let wal = Wal::open_on(disk.clone(), config).expect("the folder is empty").0;
    fill(&wal, 14);
    let all = records(&wal);
    wal.truncate_suffix(Index(13)).and_then(|ack| ack.wait()).expect("it is written");
    compact(&wal);
    wal.abandon();
    disk.crash_losing_unsynced();
    let wal = open(disk);
    let mut left = all;
    left.split_off(&wal.next_index().0);
    check_kept(&left, &records(&wal), |_| false).expect("the index is in the log or truncated");

    let disk = Disk::new();
    let wal = open(disk.clone());
    (0..6).for_each(|count| _ = append(&wal, value(0, count)));
    (0..2).for_each(|count| _ = append(&wal, value(1, count)));
    wal.roll().expect("there is room");
    let all = records(&wal);
    drop(wal.write(Batch::new().truncate_prefix(Index(5))).expect("it is not held"));
    compact(&wal);
    wal.abandon();
    disk.crash_losing_unsynced();
    let wal = open(disk);
    let mut left = all;
    left.retain(|index, _| wal.first_index().0 <= *index);
    check_kept(&left, &records(&wal), |_| false).expect("the index is in the log or removed");
}

/// A held segment is neither compacted nor merged.
#[test]
fn a_held_segment_is_not_replaced() {
    for policy in policies() {
        for (steps, held) in (0..20).flat_map(|steps| [5, 12, 19].map(|held| (steps, held))) {
            let disk = Disk::new();
            let wal = open(disk.clone());
            for _ in 0..3 {
                fill(&wal, 7);
            }
            let mut compactor = wal.compactor(&policy, 1).expect("no other compaction is running");
            (0..steps).for_each(|_| _ = compactor.step(key_of).expect("the disk works"));
            let before = names(&disk);
            let hold = wal.hold(Index(held));
            match finish(&mut compactor) {
                Ok(()) | Err(CompactionError::Overtaken) => {}
                Err(error) => panic!("{steps} {held}: {error:?}"),
            }
            // Each segment has 7 records.
            let is_of_held = |name: &String| {
                let last = name.split('-').next_back().and_then(|it| it[..20].parse::<u64>().ok());
                held <= 7 * last.expect("it has a number")
            };
            let kept: Vec<&String> = before.iter().filter(|it| is_of_held(it)).collect();
            let after = names(&disk);
            assert!(kept.iter().all(|it| after.contains(it)), "{steps} {held}: {after:?}");
            drop(hold);
        }
    }
}

/// The new segment truncates at the lowest index of all truncations in the replaced ones.
#[test]
fn a_merged_segment_keeps_its_truncations_of_earlier_ones() {
    for is_first in [true, false] {
        let disk = Disk::new();
        let wal = open(disk.clone());
        fill(&wal, 7);
        let cut = || {
            wal.truncate_suffix(Index(4))
                .and_then(|ack| ack.wait())
                .expect("the index is within the log");
        };
        let begin = |keys: [u8; 2]| {
            keys.iter().for_each(|key| _ = append(&wal, value(*key, *key)));
            wal.roll().expect("there is room");
        };
        if is_first {
            cut();
        }
        begin([11, 12]);
        if !is_first {
            cut();
        }
        begin([13, 14]);
        let policy = Compaction { segment_bytes: Some(700), ..at_once() };
        wal.compact(&policy, 1, key_of).expect("there is room");
        assert_eq!(names(&disk).len(), 3, "the first is alone");
        let all = records(&wal);
        wal.abandon();
        disk.crash_losing_unsynced();
        assert_eq!(records(&open(disk.clone())), all);
        compact(&open(disk.clone()));
        assert_eq!(records(&open(disk)), all);
    }
}

/// Whichever operation fails, all acknowledged records are there, and the log is either in a known
/// state or poisoned.
#[test]
fn a_failed_rename_poisons_the_log_only_if_its_effect_is_unknown() {
    for is_known in [true, false] {
        let disk = Disk::new();
        let wal = open(disk.clone());
        fill(&wal, 20);
        let all = records(&wal);
        let before = disk.list().expect("it can be listed");
        disk.fail(Op::Rename, 1, io::ErrorKind::Other);
        if !is_known {
            // The first removal is that of an older leftover.
            disk.fail(Op::Remove, 2, io::ErrorKind::Other);
        }
        let outcome = wal.compact(&at_once(), 1, key_of);
        assert_eq!(records(&wal), all);
        if is_known {
            assert!(matches!(outcome, Err(CompactionError::Write(_))), "{outcome:?}");
            assert_eq!(disk.list().expect("it can be listed"), before);
            assert_eq!(compact(&wal).made, 1);
        } else {
            let is_poisoned =
                matches!(outcome, Err(CompactionError::Refused(WriteError::Poisoned { .. })));
            assert!(is_poisoned, "{outcome:?}");
            assert!(wal.append("x").is_err());
        }
        wal.abandon();
        disk.crash_losing_unsynced();
        check_kept(&all, &records(&open(disk)), |_| false).expect("nothing is lost");
    }
}

/// Replaced files are removed during the compaction, so that their space is free.
#[test]
fn a_compaction_needs_room_for_one_segment_only() {
    let disk = Disk::new();
    let wal = open(disk.clone());
    for count in 1..=12 {
        append(&wal, value(1, count));
        (0..6).for_each(|_| _ = append(&wal, value(0, count)));
        wal.roll().expect("there is room");
    }
    disk.set_capacity(disk.used_bytes() + 1_100);
    let policy = Compaction { segment_bytes: Some(1), ..at_once() };
    let done = wal.compact(&policy, 1, key_of).expect("there is room for one");
    assert_eq!((done.removed, done.made), (11, 11), "{done:?}");
}

/// The next opener finds the log as the compactor left it, and sees no later changes by it.
#[test]
fn a_compactor_of_a_closed_log_changes_nothing() {
    for steps in 0..8 {
        let disk = Disk::new();
        let wal = open(disk.clone());
        for _ in 0..3 {
            fill(&wal, 7);
        }
        let policy = Compaction { segment_bytes: Some(1), ..at_once() };
        let mut compactor = wal.compactor(&policy, 1).expect("no other compaction is running");
        (0..steps).for_each(|_| _ = compactor.step(key_of).expect("the disk works"));
        wal.close().expect("there is room");
        let (next, _) = Wal::open_on(disk.clone(), config()).expect("it was closed");
        let all = records(&next);
        disk.clear_operations();
        let outcome = finish(&mut compactor);
        let is_refused =
            matches!(outcome, Ok(()) | Err(CompactionError::Refused(WriteError::Closed)));
        assert!(is_refused, "{steps}: {outcome:?}");
        let changes = [Op::Create, Op::Write, Op::SetLen, Op::Rename, Op::Remove];
        let found = disk.operations();
        assert!(found.iter().all(|it| !changes.contains(&it.op)), "{found:?}");
        assert_eq!(records(&next), all);
    }
}

/// During the last step, the log is closed, and another opener creates a file with the same name.
#[test]
fn a_file_of_the_next_opener_is_not_removed() {
    let disk = Disk::new();
    let wal = open(disk.clone());
    fill(&wal, 14);
    let mut compactor = wal.compactor(&at_once(), 1).expect("no other compaction is running");
    let temporary = || disk.list().ok()?.into_iter().find(|name| name.ends_with(".wal.tmp"));
    let mut next = None;
    let outcome = loop {
        let step = compactor.step(|record| {
            if next.is_none()
                && let Some(name) = temporary()
            {
                wal.clone().close().expect("there is room");
                next = Some(open(disk.clone()));
                assert_eq!(temporary(), None, "it is removed at open");
                disk.create_new(&name).expect("it is not there");
            }
            key_of(record)
        });
        if !matches!(step, Ok(true)) {
            break step;
        }
    };
    let is_refused = matches!(outcome, Err(CompactionError::Refused(WriteError::Closed)));
    assert!(is_refused, "{outcome:?}");
    assert!(temporary().is_some(), "it is of another");
    drop(next);
}

/// A log of 20 records, of which a compaction has left five.
fn compacted() -> Wal<Disk> {
    let wal = open(Disk::new());
    fill(&wal, 20);
    compact(&wal);
    assert_eq!(indexes(&wal), [16, 17, 18, 19, 20]);
    wal
}

/// New records can be read before they are durable, even where all older ones were removed.
#[test]
fn new_records_in_the_place_of_removed_ones_can_be_read_before_a_sync() {
    let wal = compacted();
    let batch = Batch::new().truncate_suffix(Index(10)).append(value(9, 9));
    let ack = wal.write(batch).expect("the index is within the log");
    for is_durable in [false, true] {
        assert_eq!(indexes(&wal), [10], "{is_durable}");
        assert_eq!(wal.read(Index(10)).expect("the record exists"), Some(value(9, 9)));
        assert!(matches!(wal.read(Index(9)), Err(ReadError::Compacted { .. })));
        assert_eq!(wal.read(Index(16)).expect("it was truncated"), None);
        let mut tail = wal.tail(Index(1), Visible::Written);
        let found =
            tail.next_timeout(Duration::ZERO).expect("the disk works").expect("a record exists");
        assert_eq!(found.0, Index(10), "{is_durable}");
        if !is_durable {
            wal.sync().expect("there is room");
        }
    }
    drop(ack);
}

/// After a truncation, the part that was already compacted has new records, and is compacted again.
#[test]
fn a_tombstone_in_a_rewritten_range_is_removed_after_the_record_it_deletes() {
    let wal = compacted();
    wal.truncate_suffix(Index(18)).and_then(|ack| ack.wait()).expect("the index is within the log");
    let deleted = records(&wal)[&17][0];
    append(&wal, tombstone(deleted));
    wal.roll().expect("there is room");
    compact(&wal);
    assert_eq!(indexes(&wal), [16]);
}

#[test]
fn reused_files_are_not_damage_to_a_compaction() {
    let mut config = config();
    config.preallocate = Preallocate::Recycle { files: 4 };
    for steps in 0..12 {
        let (wal, _) = Wal::open_on(Disk::new(), config.clone()).expect("the disk is empty");
        fill(&wal, 28);
        let mut compactor = wal.compactor(&at_once(), 1).expect("no other compaction is running");
        for _ in 0..steps {
            compactor.step(key_of).expect("there is room");
        }
        wal.truncate_prefix(wal.next_index()).expect("there is room");
        fill(&wal, 28);
        let outcome = finish(&mut compactor);
        let is_over = matches!(outcome, Ok(()) | Err(CompactionError::Overtaken));
        assert!(is_over, "after {steps} steps: {outcome:?}");
        wal.verify().expect("nothing is damaged");
    }
}
