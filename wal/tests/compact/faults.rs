//! Compactions that are interrupted, or that have no room.

use std::io;

use quorate_core::Disk as _;
use quorate_sim::{Disk, Op};
use quorate_wal::maintenance::CompactionError;
use quorate_wal::{Compaction, Wal, WriteError};

use crate::compact::keyed::{
    append, at_once, compact, fill, indexes, names, open, records, tombstone, value,
};
use crate::laws::{Records, check_kept, key_of};
use crate::small::config;

/// A log of four segments with values, records without a key, and a tombstone.
fn mixed(disk: &Disk) -> (Wal<Disk>, Records) {
    let wal = open(disk.clone());
    fill(&wal, 14);
    append(&wal, value(0, 1));
    append(&wal, tombstone(2));
    fill(&wal, 9);
    append(&wal, value(3, 77));
    let all = records(&wal);
    (wal, all)
}

#[test]
fn the_power_fails_at_each_change_of_a_compaction() {
    let total = {
        let disk = Disk::new();
        let (wal, _) = mixed(&disk);
        let before = disk.count_changes();
        compact(&wal);
        disk.count_changes() - before
    };
    assert!(6 < total, "{total}");
    let mut halfway = 0;
    for changes in 0..=total {
        for entropy in 0..24 {
            let disk = Disk::new();
            let (wal, all) = mixed(&disk);
            disk.cut_power_after(changes);
            let outcome = wal.compact(&at_once(), 1, key_of);
            assert_eq!(outcome.is_ok(), changes == total, "{changes}: {outcome:?}");
            wal.abandon();
            disk.fail_no_more();
            disk.crash(entropy);
            let several = names(&disk).len();
            let (wal, recovered) =
                Wal::open_on(disk.clone(), config()).expect("a log opens after a crash");
            assert!(recovered.damaged.is_empty(), "{recovered:?}");
            let found = records(&wal);
            check_kept(&all, &found, |_| false)
                .unwrap_or_else(|law| panic!("{changes} {entropy}: {law}"));
            halfway += u32::from(names(&disk).len() < several);
            let left = disk.list().expect("the disk works");
            assert!(!left.iter().any(|name| name.ends_with(".tmp")), "{left:?}");
            append(&wal, value(9, 9));
            compact(&wal);
            let after = records(&wal);
            assert!(outcome.is_err() || found.keys().all(|it| after.contains_key(it)));
        }
    }
    assert!(20 < halfway, "{halfway} crashes left segments to be removed");
}

/// After each step, the log is in the same state as if the compaction had ended there.
#[test]
fn a_compaction_can_be_dropped_after_each_step() {
    let left = {
        let (wal, _) = mixed(&Disk::new());
        compact(&wal);
        indexes(&wal)
    };
    for keys_bytes_max in [0, 1 << 20] {
        for steps in 0.. {
            let disk = Disk::new();
            let (wal, all) = mixed(&disk);
            let policy = Compaction { keys_bytes_max, segment_bytes: Some(300), ..at_once() };
            let mut compactor = wal.compactor(&policy, 1).expect("no other compaction is running");
            let is_over = (0..steps).any(|_| !compactor.step(key_of).expect("there is room"));
            drop(compactor);
            for is_killed in [false, true] {
                let copy = Disk::new();
                for name in names(&disk) {
                    let content =
                        if is_killed { disk.content(&name) } else { disk.durable_content(&name) };
                    copy.install(&name, &content.expect("it is durable"));
                }
                check_kept(&all, &records(&open(copy)), |_| false).expect("no step is incomplete");
            }
            wal.compact(&policy, 1, key_of).expect("the next compaction continues");
            assert_eq!(indexes(&wal), left, "however often it was interrupted");
            check_kept(&all, &records(&wal), |_| false).expect("nothing is lost");
            if is_over {
                assert!(8 < steps, "{steps}");
                break;
            }
        }
    }
}

#[test]
fn a_compaction_on_a_full_disk_changes_nothing() {
    let mut outcomes = [0, 0];
    // Frames are padded to 8 bytes. Steps of 7 end at each place in 8 bytes.
    for room in (0..).step_by(7) {
        let disk = Disk::new();
        let (wal, all) = mixed(&disk);
        let before = names(&disk);
        disk.set_capacity(disk.used_bytes() + room);
        let outcome = wal.compact(&at_once(), 1, key_of);
        disk.clear_capacity();
        outcomes[usize::from(outcome.is_ok())] += 1;
        match outcome {
            Ok(_) => {}
            Err(CompactionError::DiskFull) => {
                assert_eq!(names(&disk), before, "{room}");
                let left = disk.list().expect("the disk works");
                assert!(!left.iter().any(|name| name.ends_with(".tmp")), "{left:?}");
                assert_eq!(records(&wal), all);
            }
            Err(error) => panic!("{room}: {error:?}"),
        }
        append(&wal, value(9, 9));
        compact(&wal);
        let mut found = records(&wal);
        found.retain(|index, _| all.contains_key(index));
        check_kept(&all, &found, |_| false).unwrap_or_else(|law| panic!("{room}: {law}"));
        if 8 < outcomes[1] {
            break;
        }
    }
    assert!(40 < outcomes[0], "{outcomes:?}");
}

#[test]
fn only_a_failed_sync_of_the_folder_poisons_the_log() {
    for nth in 1..=3 {
        let disk = Disk::new();
        let (wal, all) = mixed(&disk);
        match nth {
            1 => disk.fail(Op::Sync, 1, io::ErrorKind::Other),
            _ => disk.fail(Op::SyncDir, nth - 1, io::ErrorKind::Other),
        }
        let outcome = wal.compact(&at_once(), 1, key_of);
        assert_eq!(records(&wal).len() < all.len(), nth == 3, "{outcome:?}");
        match nth {
            1 => {
                assert!(matches!(outcome, Err(CompactionError::Write(_))), "{outcome:?}");
                append(&wal, value(9, 9));
                assert_eq!(compact(&wal).made, 1);
            }
            _ => {
                let is_poisoned =
                    matches!(outcome, Err(CompactionError::Refused(WriteError::Poisoned { .. })));
                assert!(is_poisoned, "{outcome:?}");
                assert!(matches!(wal.append("x").map(drop), Err(WriteError::Poisoned { .. })));
            }
        }
        wal.abandon();
        disk.crash(nth);
        check_kept(
            &all,
            &{
                let mut found = records(&open(disk));
                found.retain(|index, _| all.contains_key(index));
                found
            },
            |_| false,
        )
        .expect("nothing is lost");
    }
}

#[test]
fn the_next_compaction_removes_files_that_could_not_be_removed() {
    let disk = Disk::new();
    let (wal, all) = mixed(&disk);
    disk.fail(Op::Remove, 2, io::ErrorKind::PermissionDenied);
    let outcome = wal.compact(&at_once(), 1, key_of);
    assert!(matches!(outcome, Err(CompactionError::NotFreed(_))), "{outcome:?}");
    check_kept(&all, &records(&wal), |_| false).expect("the compaction took effect");
    compact(&wal);
    assert_eq!(names(&disk).len(), 2);
    let wal = {
        wal.abandon();
        disk.crash_losing_unsynced();
        open(disk)
    };
    check_kept(&all, &records(&wal), |_| false).expect("the compaction took effect");
}

#[test]
fn readers_of_a_replaced_segment_continue() {
    let disk = Disk::new();
    let (wal, all) = mixed(&disk);
    let mut reading = wal.records(..);
    let first = reading.next().expect("it is not empty").expect("the disk works");
    assert_eq!(all.get(&first.0.0), Some(&first.1));
    compact(&wal);
    let rest: Records =
        reading.map(|it| it.expect("the disk works")).map(|(i, r)| (i.0, r)).collect();
    assert!(rest.iter().all(|(index, record)| all.get(index) == Some(record)));
    assert!(records(&wal).keys().all(|index| rest.contains_key(index)));
}
