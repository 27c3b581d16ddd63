//! Damaged, mixed and copied files of compacted logs.

use quorate_core::Disk as _;
use quorate_wal::inspect::{self, Verdict};
use quorate_wal::recovery::Why;
use quorate_wal::{Compaction, Index, Memory, OpenError, ReadError, Recovery, Wal, copy};

use crate::compact::keyed::{append, at_once, compact, fill, indexes, names, open, records, value};
use crate::laws::{Records, check_kept, key_of};
use crate::small::config;

/// A closed, compacted log in memory, its records, and a copy of the log before the compaction.
fn compacted() -> (Memory, Records, Memory) {
    let disk = Memory::new();
    let wal = open(disk.clone());
    for _ in 0..2 {
        fill(&wal, 14);
        append(&wal, value(0, 1));
        let before = disk.fork();
        compact(&wal);
        if 25 < wal.next_index().0 {
            append(&wal, value(9, 9));
            let all = records(&wal);
            wal.close().expect("memory has room");
            return (disk, all, before);
        }
    }
    unreachable!("the second time")
}

fn flip(disk: &Memory, name: &str, bit: usize) {
    let mut content = disk.content(name).expect("the file exists");
    content[bit / 8] ^= 1 << (bit % 8);
    disk.set_content(name, content);
}

/// Found by `wal_open`: the footer of a compacted segment is damaged, and a head at its end as
/// well. The record after that head counted as compacted.
#[test]
fn damaged_records_do_not_look_like_compacted_ones() {
    let (disk, all, _) = compacted();
    let mut salvaged = 0;
    for name in names(&disk) {
        let whole = disk.content(&name).expect("the file exists");
        for at in (0..whole.len()).step_by(8) {
            for bytes in [16, 48, 96, 200] {
                let copy = disk.fork();
                let mut content = whole.clone();
                content[at..].iter_mut().take(bytes).for_each(|byte| *byte ^= 0x55);
                copy.set_content(&name, content);
                let mut config = config();
                config.recovery = Recovery::Salvage;
                let Ok((wal, recovered)) = Wal::open_on(copy, config) else { continue };
                salvaged += 1;
                let is_there = |index: &u64| recovered.range.contains(&Index(*index));
                for (index, record) in all.iter().filter(|it| is_there(it.0)) {
                    match wal.read(Index(*index)) {
                        Ok(Some(found)) => assert_eq!(found, *record, "{name} {at} {bytes}"),
                        Err(ReadError::Corrupt(_)) => {}
                        read => panic!("{name} {at} {bytes}: record {index}: {read:?}"),
                    }
                }
            }
        }
    }
    println!("{salvaged} damaged logs were read");
    assert!(500 < salvaged, "{salvaged}");
}

#[test]
fn any_flipped_bit_of_a_compacted_log_is_reported_or_harmless() {
    let (disk, all, _) = compacted();
    let mut refused = 0;
    let mut named = 0;
    let mut exact = 0;
    for name in names(&disk) {
        for bit in (0..disk.content(&name).expect("the file exists").len() * 8).step_by(7) {
            let copy = disk.fork();
            flip(&copy, &name, bit);
            let mut config = config();
            config.verify_sealed = true;
            match Wal::open_on(copy.fork(), config.clone()) {
                Ok((wal, recovered)) => {
                    assert_eq!(records(&wal), all, "{name} bit {bit}: {recovered:?}");
                    exact += 1;
                }
                Err(OpenError::Corrupt(damage)) => {
                    assert_eq!(damage.file(), name, "bit {bit}");
                    refused += 1;
                }
                Err(error) => panic!("{name} bit {bit}: {error:?}"),
            }
            // If sealed segments are not read at opening, each read returns the right record or an
            // error.
            config.verify_sealed = false;
            let Ok((wal, _)) = Wal::open_on(copy.fork(), config) else { continue };
            for index in 1..wal.next_index().0 {
                match wal.read(Index(index)) {
                    Ok(found) => assert_eq!(found.as_ref(), all.get(&index), "{name} bit {bit}"),
                    Err(ReadError::Compacted { .. }) => assert!(!all.contains_key(&index)),
                    Err(ReadError::Corrupt(damage)) => {
                        assert_eq!(damage.file(), name, "bit {bit}");
                        named += 1;
                    }
                    Err(error) => panic!("{name} bit {bit}: {error:?}"),
                }
            }
        }
    }
    println!("{refused} refused, {exact} exact; opened without a look, {named} reads are named");
    assert!(500 < refused && 10 < exact && 100 < named);
}

#[test]
fn a_salvage_of_a_compacted_log_reports_damage_but_no_gaps() {
    let (disk, all, _) = compacted();
    let mut exact = 0;
    let mut one = 0;
    let mut read_only = 0;
    for name in names(&disk) {
        for byte in 0..disk.content(&name).expect("the file exists").len() {
            let copy = disk.fork();
            flip(&copy, &name, byte * 8 + byte % 8);
            let mut config = config();
            config.recovery = Recovery::Salvage;
            let (wal, recovered) = Wal::open_on(copy, config).expect("the rest of the log opens");
            let mut bad = 0;
            for index in 1..wal.next_index().0 {
                match wal.read(Index(index)) {
                    Ok(found) => assert_eq!(found.as_ref(), all.get(&index), "{name} at {byte}"),
                    Err(ReadError::Compacted { .. }) => {
                        assert!(!all.contains_key(&index), "{name} at {byte}: {index} is lost");
                    }
                    Err(ReadError::Corrupt(damage)) => {
                        assert_eq!(damage.file(), name, "at {byte}");
                        bad += u32::from(all.contains_key(&index));
                    }
                    Err(error) => panic!("{name} at {byte}: {error:?}"),
                }
            }
            assert!(bad <= 1, "{name} at {byte}: {bad}, {recovered:?}");
            let lost: u64 =
                recovered.lost.iter().map(|it| it.indexes.end.0 - it.indexes.start.0).sum();
            assert!(lost <= 1, "{name} at {byte}: {recovered:?}");
            exact += u32::from(bad == 0);
            one += u32::from(bad == 1);
            read_only += u32::from(recovered.read_only.is_some());
            if recovered.damaged.iter().any(|it| it.why == Why::Payload) && bad == 1 {
                let index = recovered.damaged[0].index.expect("its head is whole");
                wal.restore(index, &all[&index.0]).expect("it is restored");
                assert_eq!(records(&wal), all);
                wal.verify().expect("it is restored");
            }
        }
    }
    println!("{exact} exact, {one} with one record damaged, {read_only} take no changes");
    assert!(100 < exact && 500 < one);
}

#[test]
fn another_generation_a_renamed_and_a_foreign_file_are_refused() {
    let (disk, all, _) = compacted();
    let name = names(&disk).swap_remove(0);
    let content = disk.content(&name).expect("the file exists");
    let open_with = |change: &dyn Fn(&Memory)| {
        let copy = disk.fork();
        change(&copy);
        Wal::open_on(copy, config()).map(|(wal, _)| records(&wal))
    };
    assert_eq!(open_with(&|_| {}).expect("it is undamaged"), all);
    let other = format!("{}g3.wal", name.strip_suffix("g2.wal").expect("it was compacted twice"));
    let renamed = open_with(&|copy| copy.rename(&name, &other).expect("the file exists"));
    assert!(matches!(renamed, Err(OpenError::Corrupt(it)) if it.file() == other), "{renamed:?}");
    let plain = open_with(&|copy| {
        copy.rename(&name, "00000000000000000001.wal").expect("the file exists");
    });
    assert!(plain.is_err(), "{plain:?}");
    // The file has the same log id, but was compacted separately, so its checksums do not match.
    let (fork, ..) = compacted();
    let wal = open(fork.clone());
    fill(&wal, 20);
    compact(&wal);
    wal.abandon();
    let foreign = names(&fork).swap_remove(0);
    let content_of_fork = fork.content(&foreign).expect("the file exists");
    let overlapping = open_with(&|copy| copy.set_content(&foreign, content_of_fork.clone()));
    assert!(overlapping.is_err(), "{overlapping:?}");
    let range = |first: u64, last: u64| format!("{first:020}-{last:020}.g1.wal");
    for wrong in [range(2, 9), range(1, 9), name.replace("g2", "g1")] {
        let beside = open_with(&|copy| copy.set_content(&wrong, content.clone()));
        if wrong == name.replace("g2", "g1") {
            assert_eq!(beside.expect("the higher generation is used"), all);
        } else {
            assert!(matches!(beside, Err(OpenError::ForeignSegment { .. })), "{wrong}: {beside:?}");
        }
    }
    // The last segment is never compacted, so the log detects that it is missing.
    let last = names(&disk).pop().expect("it is not empty");
    let cut = open_with(&|copy| copy.remove(&last).expect("the file exists"));
    assert!(matches!(cut, Err(OpenError::MissingSegment { .. })), "{cut:?}");
    let missing = open_with(&|copy| copy.remove(&name).expect("the file exists"));
    assert!(matches!(missing, Err(OpenError::MissingSegment { .. })), "{missing:?}");
    let copy = disk.fork();
    copy.remove(&last).expect("the file exists");
    let mut config = config();
    config.recovery = Recovery::Salvage;
    let (wal, recovered) = Wal::open_on(copy, config).expect("the rest of the log opens");
    assert!(recovered.read_only.is_some(), "{recovered:?}");
    assert!(records(&wal).iter().all(|(index, record)| all.get(index) == Some(record)));
    assert_eq!(records(&wal).len() + 2, all.len());
}

/// A crash left the old and the new files, and one of them gets damaged before the log is opened.
#[test]
fn a_damaged_compacted_segment_is_ignored_if_the_replaced_ones_exist() {
    let (disk, all, before) = compacted();
    let name = names(&disk).swap_remove(0);
    for bit in (0..disk.content(&name).expect("the file exists").len() * 8).step_by(7) {
        let copy = before.fork();
        let last = names(&disk).pop().expect("it is not empty");
        for file in [&name, &last] {
            copy.set_content(file, disk.content(file).expect("the file exists"));
        }
        flip(&copy, &name, bit);
        let verdict = inspect::log(&copy).expect("memory does not fail").verdict;
        assert!(matches!(verdict, Verdict::Damaged(..)), "bit {bit}: {verdict:?}");
        let (wal, recovered) = Wal::open_on(copy.clone(), config()).expect("all is there");
        let [damage] = recovered.damaged[..] else { panic!("bit {bit}: {recovered:?}") };
        assert_eq!(damage.file(), name);
        assert!(!names(&copy).contains(&name), "it is removed");
        let found = records(&wal);
        check_kept(&found, &all, |_| false).expect("only removed records reappear");
        compact(&wal);
        assert_eq!(records(&wal), all);
        wal.abandon();
        // Some old files are missing, so the damaged segment is needed.
        let copy = copy.fork();
        let some = names(&before);
        copy.set_content(&name, disk.content(&name).expect("the file exists"));
        names(&copy).iter().filter(|it| **it != name && **it != last).for_each(|it| {
            copy.remove(it).expect("the file exists");
        });
        copy.set_content(&some[1], before.content(&some[1]).expect("the file exists"));
        flip(&copy, &name, bit);
        let mut strict = config();
        strict.verify_sealed = true;
        match Wal::open_on(copy.fork(), strict) {
            Ok((wal, _)) => assert_eq!(records(&wal), all, "bit {bit}: a footer"),
            Err(OpenError::Corrupt(damage)) => assert_eq!(damage.file(), name, "bit {bit}"),
            Err(error) => panic!("bit {bit}: {error:?}"),
        }
    }
}

#[test]
fn a_copy_keeps_indexes_and_gaps() {
    let (disk, all, _) = compacted();
    let (wal, _) = Wal::open_on(Memory::new(), config()).expect("the folder is empty");
    let copied = copy(&disk, &wal).expect("memory has room");
    assert!(copied.damaged.is_empty(), "{copied:?}");
    assert_eq!((copied.range.end, copied.found_end), (Index(32), Index(32)));
    assert_eq!(records(&wal), all);
    wal.verify().expect("it is undamaged");
    // The copy ends before the damage.
    let name = names(&disk).swap_remove(0);
    let frames = {
        let found = inspect::log(&disk).expect("memory does not fail");
        assert_eq!((found.segments[0].last_sequence, found.segments[0].generation), (5, 2));
        assert_eq!(found.segments[0].file(), name);
        found.segments[0].frames(&disk).expect("memory does not fail")
    };
    let bad = &frames[2];
    flip(&disk, &name, usize::try_from(bad.offset).expect("the number is small") * 8 + 300);
    let (wal, _) = Wal::open_on(Memory::new(), config()).expect("the folder is empty");
    let copied = copy(&disk, &wal).expect("memory has room");
    assert_eq!(copied.damaged.len(), 1, "{copied:?}");
    assert_eq!(indexes(&wal), [frames[0].index.0, frames[1].index.0]);
}

/// If a tail reaches a damaged record after a gap, the error has its index, so that it can be
/// restored.
#[test]
fn a_damaged_record_after_a_gap_is_reported_with_its_index() {
    let disk = Memory::new();
    let wal = open(disk.clone());
    fill(&wal, 7);
    for key in [1, 2] {
        append(&wal, value(0, key));
        fill(&wal, 3);
    }
    compact(&wal);
    let all = records(&wal);
    wal.close().expect("memory has room");
    let name = names(&disk).swap_remove(0);
    let inspected = inspect::log(&disk).expect("memory does not fail");
    let frames = inspected.segments[0].frames(&disk).expect("memory does not fail");
    let mut behind_gaps = 0;
    for (at, frame) in frames.iter().enumerate().filter(|(_, it)| it.kind == "data") {
        behind_gaps += u32::from(0 < at && frames[at - 1].index.0 + 1 < frame.index.0);
        let copy = disk.fork();
        flip(&copy, &name, usize::try_from(frame.offset + 30).expect("the number is small") * 8);
        let wal = open(copy);
        let found = wal.records(..).find_map(Result::err);
        let Some(ReadError::Corrupt(damage)) = found else { panic!("{found:?}") };
        assert_eq!((damage.index, damage.offset), (Some(frame.index), frame.offset));
        wal.restore(frame.index, &all[&frame.index.0]).expect("it is restored");
        assert_eq!(records(&wal), all);
    }
    assert!(0 < behind_gaps);
}

/// After the low-water mark moved far beyond the end, the copy needs no empty records for the jump.
#[test]
fn a_copy_of_a_log_with_a_large_jump_is_not_longer() {
    let disk = Memory::new();
    let wal = open(disk.clone());
    fill(&wal, 7);
    wal.truncate_prefix(Index(1 << 40)).expect("it is not held");
    fill(&wal, 7);
    wal.truncate_prefix(Index(1 << 41)).expect("it is not held");
    fill(&wal, 14);
    compact(&wal);
    let all = records(&wal);
    wal.abandon();
    let (wal, _) = Wal::open_on(Memory::new(), config()).expect("the folder is empty");
    let copied = copy(&disk, &wal).expect("memory has room");
    assert!(copied.damaged.is_empty(), "{copied:?}");
    assert_eq!(copied.range, Index(1 << 41)..Index((1 << 41) + 14));
    assert_eq!(records(&wal), all);
    assert!(wal.stats().records < 100, "{:?}", wal.stats());
}

/// A segment has records that replaced earlier ones, with indexes below its start. They are also
/// below the low-water mark.
#[test]
fn a_copy_has_no_records_below_the_low_water_mark() {
    let disk = Memory::new();
    let wal = open(disk.clone());
    fill(&wal, 7);
    wal.truncate_suffix(Index(5)).and_then(|ack| ack.wait()).expect("the index is within the log");
    for key in [10, 11, 12, 13, 10] {
        append(&wal, value(key, key));
    }
    wal.roll().expect("there is room");
    let apart = Compaction { segment_bytes: Some(1), ..at_once() };
    wal.compact(&apart, 1, key_of).expect("memory has room");
    assert_eq!(indexes(&wal), [1, 2, 3, 4, 6, 7, 8, 9]);
    wal.truncate_prefix(Index(8)).expect("it is not held");
    assert_eq!(names(&disk).len(), 2);
    let all = records(&wal);
    wal.abandon();
    let (wal, _) = Wal::open_on(Memory::new(), config()).expect("the folder is empty");
    copy(&disk, &wal).expect("memory has room");
    assert_eq!(records(&wal), all);
}

#[test]
fn names_with_the_largest_numbers_do_not_panic() {
    let (disk, all, _) = compacted();
    let max = u64::MAX;
    for name in [
        format!("{:020}-{max:020}.g1.wal", 1),
        format!("{:020}-{max:020}.g4294967295.wal", 1),
        format!("{max:020}-{max:020}.g1.wal"),
        format!("{max:020}.wal"),
    ] {
        for recovery in [Recovery::CutTail, Recovery::Salvage] {
            let mut config = config();
            config.recovery = recovery;
            let copy = disk.fork();
            copy.set_content(&name, vec![7; 200]);
            if let Ok((wal, _)) = Wal::open_on(copy.fork(), config.clone()) {
                assert_eq!(records(&wal), all);
            }
            _ = inspect::log(&copy).expect("memory does not fail");
            let alone = Memory::new();
            alone.set_content(&name, vec![7; 200]);
            drop(Wal::open_on(alone, config));
        }
    }
}

/// With gaps between short records, each record is a range of its own.
#[test]
fn many_gaps_do_not_slow_a_salvage_down() {
    let disk = Memory::new();
    let mut config = config();
    config.segment_bytes = 16 << 20;
    let wal = Wal::open_on(disk.clone(), config.clone()).expect("the folder is empty").0;
    for index in 0..60_000_u32 {
        let key = if index % 2 == 0 { 0 } else { 1 };
        drop(wal.append(vec![key, 0]).expect("the value is within its limits"));
    }
    wal.roll().expect("there is room");
    compact(&wal);
    let all = records(&wal);
    assert_eq!(all.len(), 30_001);
    append(&wal, value(0, 1));
    append(&wal, value(0, 2));
    wal.close().expect("memory has room");
    let name = names(&disk).pop().expect("it is not empty");
    flip(&disk, &name, (64 + 30) * 8);
    config.recovery = Recovery::Salvage;
    let (wal, recovered) = Wal::open_on(disk, config).expect("the rest of the log opens");
    assert_eq!(recovered.damaged.len(), 1, "{recovered:?}");
    for (index, record) in all.iter().step_by(1_000) {
        assert_eq!(wal.read(Index(*index)).expect("the disk works").as_ref(), Some(record));
    }
}

/// Damages or removes the footers of the first `count` segments. Returns the records that a salvage
/// finds, and the number of lost ranges.
fn salvaged(disk: &Memory, count: usize, are_gone: bool) -> (Records, usize) {
    let inspected = inspect::log(disk).expect("memory does not fail");
    for segment in &inspected.segments[..count] {
        let frames = segment.frames(disk).expect("memory does not fail");
        let seal = frames.last().expect("it is sealed");
        assert_eq!(seal.kind, "seal");
        let name = segment.file();
        let at = usize::try_from(seal.offset).expect("the number is small");
        if are_gone {
            let content = disk.content(&name).expect("the file exists");
            disk.set_content(&name, &content[..at]);
        } else {
            // The checksum of the content in the footer.
            flip(disk, &name, (at + 24 + 40) * 8);
        }
    }
    let mut config = config();
    config.recovery = Recovery::Salvage;
    let (wal, recovered) = Wal::open_on(disk.clone(), config).expect("the rest of the log opens");
    (records(&wal), recovered.lost.len())
}

#[test]
fn without_footers_compacted_records_do_not_count_as_lost() {
    for (count, are_gone) in [(0, false), (1, false), (2, false), (1, true), (2, true)] {
        let disk = Memory::new();
        let wal = open(disk.clone());
        for keys in [&[1, 2, 3, 1, 2][..], &[4, 5, 4, 1, 4, 1], &[1, 2, 4, 9]] {
            keys.iter().for_each(|key| _ = append(&wal, value(*key, 1)));
            wal.roll().expect("memory has room");
        }
        let apart = Compaction { segment_bytes: Some(1), ..at_once() };
        wal.compact(&apart, 1, key_of).expect("memory has room");
        append(&wal, value(0, 1));
        let all = records(&wal);
        assert_eq!(indexes(&wal), [3, 7, 12, 13, 14, 15, 16]);
        wal.close().expect("memory has room");
        assert_eq!(salvaged(&disk, count, are_gone), (all, 0), "{count} {are_gone}");
    }
}

#[test]
fn without_a_footer_a_compacted_segment_keeps_its_truncations() {
    let disk = Memory::new();
    let wal = open(disk.clone());
    fill(&wal, 7);
    wal.truncate_suffix(Index(4)).and_then(|ack| ack.wait()).expect("the index is within the log");
    for key in [11, 12, 11] {
        append(&wal, value(key, key));
    }
    wal.roll().expect("memory has room");
    let apart = Compaction { segment_bytes: Some(1), ..at_once() };
    wal.compact(&apart, 1, key_of).expect("memory has room");
    append(&wal, value(0, 1));
    let all = records(&wal);
    assert_eq!(indexes(&wal), [1, 2, 3, 5, 6, 7]);
    wal.close().expect("memory has room");
    let name = names(&disk).swap_remove(1);
    let inspected = inspect::log(&disk).expect("memory does not fail");
    let frames = inspected.segments[1].frames(&disk).expect("memory does not fail");
    let seal = frames.last().expect("it is sealed");
    flip(&disk, &name, (usize::try_from(seal.offset).expect("the number is small") + 24 + 40) * 8);
    assert_eq!(salvaged(&disk, 0, false).0, all);
}
