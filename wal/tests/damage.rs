//! Small logs with a flipped bit, or cut off at any byte.

use bytes::Bytes;
use quorate_core::Disk as _;
use quorate_wal::inspect::{self, Verdict};
use quorate_wal::{
    Batch, Config, Damage, Index, Memory, OpenError, Preallocate, ReadError, Recovery, Wal, copy,
};

use crate::hooked::{At, Hooked};
use crate::small::{config, read_all};

/// The records of the log that is damaged. The last two are one batch, and one group.
fn records() -> Vec<Bytes> {
    let long = |byte| Bytes::from(vec![byte; 500]);
    ["one", "two"]
        .map(Bytes::from)
        .into_iter()
        .chain([long(3), long(4), long(5)])
        .chain([Bytes::new(), "seven".into(), long(8), "nine".into(), "ten".into()])
        .collect()
}

/// Writes the log. Each record is a group, except the last two.
fn log(preallocate: Preallocate) -> (Memory, Wal<Memory>) {
    let disk = Memory::new();
    let mut config = config();
    config.preallocate = preallocate;
    let (wal, _) = Wal::open_on(disk.clone(), config).expect("the disk is empty");
    let records = records();
    let last = &records[8..];
    let others = &records[..8];
    for record in others {
        wal.append(record.clone()).and_then(|ack| ack.wait()).expect("memory has room");
    }
    wal.append_batch(last.to_vec()).and_then(|ack| ack.wait()).expect("memory has room");
    (disk, wal)
}

/// Returns the segments, oldest first.
fn segments(disk: &Memory) -> Vec<(String, Vec<u8>)> {
    let names = (1..).map(|sequence| format!("{sequence:020}.wal"));
    names.map_while(|name| disk.content(&name).map(|content| (name, content))).collect()
}

/// Calls `check` with copies of `disk` that have one flipped bit. Flips one or two bits of each
/// byte, and different ones in neighboring bytes.
fn each_flip(disk: &Memory, mut check: impl FnMut(&str, usize, Memory)) {
    for (name, content) in segments(disk) {
        for bit in (0..content.len() * 8).step_by(7) {
            let mut flipped = content.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            let copy = disk.fork();
            copy.set_content(&name, flipped);
            check(&name, bit / 8, copy);
        }
    }
}

/// Returns a configuration that reads sealed segments at opening.
fn verified() -> Config {
    let mut config = config();
    config.verify_sealed = true;
    config
}

#[test]
fn any_flipped_bit_of_a_closed_log_is_reported_or_harmless() {
    let (disk, wal) = log(Preallocate::None);
    wal.close().expect("memory has room");
    assert!(2 < segments(&disk).len(), "the log rolled");
    let mut refused = 0;
    let mut named = 0;
    let mut exact = 0;
    each_flip(&disk, |name, offset, copy| {
        let expect = |damage: Damage| {
            assert_eq!(damage.file(), name);
            let found = usize::try_from(damage.offset).expect("the number is small");
            assert!(found <= offset, "{name} at {offset}: {damage}");
        };
        let (wal, recovered) = match Wal::open_on(copy, config()) {
            Err(OpenError::Corrupt(damage)) => {
                refused += 1;
                return expect(damage);
            }
            Err(error) => panic!("{name} at {offset}: {error:?}"),
            Ok(opened) => opened,
        };
        recovered.damaged.iter().for_each(|damage| expect(*damage));
        let mut is_exact = true;
        for (index, record) in (1..).map(Index).zip(records()) {
            match wal.read(index) {
                Ok(found) => assert_eq!(found, Some(record), "{name} at {offset}"),
                Err(ReadError::Corrupt(damage)) => {
                    is_exact = false;
                    expect(damage);
                }
                Err(error) => panic!("{name} at {offset}: {error:?}"),
            }
        }
        let is_whole = is_exact && recovered.damaged.is_empty();
        assert_eq!(wal.verify().is_ok(), is_whole, "{name} at {offset}");
        exact += u32::from(is_exact);
        named += u32::from(!is_exact);
    });
    println!("{refused} refused, {named} named by a read, {exact} exact");
    assert!(100 < refused && 500 < named && 50 < exact);
}

#[test]
fn any_flipped_bit_is_refused_or_harmless_if_the_whole_log_is_read() {
    let (disk, wal) = log(Preallocate::None);
    wal.close().expect("memory has room");
    let mut refused = 0;
    let mut rebuilt = 0;
    each_flip(&disk, |name, offset, copy| match Wal::open_on(copy, verified()) {
        Err(OpenError::Corrupt(damage)) => {
            assert_eq!(damage.file(), name);
            let found = usize::try_from(damage.offset).expect("the number is small");
            assert!(found <= offset, "{name} at {offset}: {damage}");
            refused += 1;
        }
        Err(error) => panic!("{name} at {offset}: {error:?}"),
        Ok((wal, recovered)) => {
            assert_eq!(read_all(&wal), records(), "{name} at {offset}");
            let is_seen = recovered.cut.is_some() || !recovered.damaged.is_empty();
            assert!(is_seen, "only the Mark, or a footer: {name} at {offset}");
            rebuilt += u32::from(!recovered.damaged.is_empty());
        }
    });
    assert!(1_000 < refused && 50 < rebuilt, "{refused} refused, {rebuilt} rebuilt");
}

/// `inspect` and opening agree. A copy has exactly the records before the damage, unchanged, and no
/// incomplete batch.
#[test]
fn every_damaged_byte_is_reported_and_not_copied() {
    let (disk, wal) = log(Preallocate::None);
    wal.close().expect("memory has room");
    let mut whole = 0;
    let mut shorter = 0;
    each_flip(&disk, |name, offset, damaged| {
        let found = inspect::log(&damaged).expect("memory can be read");
        let is_refused = Wal::open_on(damaged.fork(), verified()).is_err();
        assert_eq!(matches!(found.verdict, Verdict::Refused(_)), is_refused, "{name} at {offset}");
        let (wal, _) = Wal::open_on(Memory::new(), config()).expect("the disk is empty");
        copy(&damaged, &wal).expect("memory has room");
        // A segment with a damaged header has an unknown content, and later segments are copied.
        let first = usize::try_from(wal.first_index().0).expect("the number is small");
        let copied = read_all(&wal);
        let all = records();
        assert!(all[first - 1..].starts_with(&copied), "{name} at {offset}");
        let end = first - 1 + copied.len();
        assert_ne!(end, 9, "half of a batch, {name} at {offset}");
        whole += u32::from(copied.len() == 10);
        shorter += u32::from(end < 10);
    });
    assert!(50 < whole && 500 < shorter, "{whole} are whole, {shorter} are not");
}

/// `inspect` reads the end of the log later than the rest.
#[test]
fn a_log_does_not_look_damaged_while_it_is_written() {
    for reads in 16..80 {
        let memory = Memory::new();
        let mut config = config();
        config.segment_bytes = 16 << 10;
        config.preallocate = Preallocate::ZeroAhead { step: 8 << 10 };
        let (wal, _) = Wal::open_on(memory.clone(), config).expect("the disk is empty");
        let writer = wal.clone();
        let write = move || {
            let mut appends = (0..5).map(|_| writer.append(vec![7; 300])?.wait());
            appends.try_for_each(|outcome| outcome).expect("memory has room");
        };
        write();
        let disk = Hooked::new(memory);
        disk.each(At::HasRead, move |read| {
            if read % reads == 0 {
                write();
            }
            Ok(())
        });
        let found = inspect::log(&disk).expect("memory can be read");
        let (Verdict::Whole(range) | Verdict::Torn(range, _)) = found.verdict else {
            panic!("{}, writing every {reads} reads", found.verdict);
        };
        let ends = Index(6)..=wal.next_index();
        assert!(range.start == Index(1) && ends.contains(&range.end), "{range:?} of {ends:?}");
    }
}

#[test]
fn damage_is_found_while_the_log_is_written() {
    let (memory, wal) = log(Preallocate::ZeroAhead { step: 4 << 10 });
    let (name, mut content) = segments(&memory).swap_remove(0);
    content[64 + 24] ^= 1;
    memory.set_content(&name, content);
    let disk = Hooked::new(memory);
    disk.each(At::HasRead, move |read| {
        if read % 10 == 0 {
            wal.append("more").and_then(|ack| ack.wait()).expect("memory has room");
        }
        Ok(())
    });
    let found = inspect::log(&disk).expect("memory can be read");
    let Verdict::Refused(OpenError::Corrupt(damage)) = found.verdict else {
        panic!("{}", found.verdict);
    };
    assert_eq!((damage.segment, damage.offset, damage.index), (1, 64, Some(Index(1))));
    let damaged: Vec<_> = found.segments.into_iter().flat_map(|it| it.damaged).collect();
    assert_eq!(damaged, [damage]);
}

#[test]
fn a_damaged_head_after_a_truncation_is_reported_with_the_next_index() {
    let disk = Memory::new();
    let (wal, _) = Wal::open_on(disk.clone(), config()).expect("the disk is empty");
    wal.append_batch(["one", "two", "three"]).and_then(|ack| ack.wait()).expect("memory has room");
    wal.truncate_suffix(Index(2)).and_then(|ack| ack.wait()).expect("memory has room");
    wal.append("TWO").and_then(|ack| ack.wait()).expect("memory has room");
    wal.close().expect("memory has room");
    let (name, mut content) = segments(&disk).swap_remove(0);
    content[64 + 4 * 32] ^= 1;
    disk.set_content(&name, content);
    let found = inspect::log(&disk).expect("memory can be read");
    let [damage] = found.segments[0].damaged[..] else { panic!("{found:?}") };
    assert_eq!((damage.offset, damage.index), (64 + 4 * 32, Some(Index(2))));
    assert!(matches!(found.verdict, Verdict::Refused(OpenError::Corrupt(it)) if it == damage));
}

/// Copies the log into a new one. Returns its records, and the lost ranges.
fn copied(disk: &Memory) -> (Vec<Bytes>, Vec<[u64; 2]>) {
    let (wal, _) = Wal::open_on(Memory::new(), config()).expect("the disk is empty");
    let copied = copy(disk, &wal).expect("memory has room");
    (read_all(&wal), copied.lost().map(|it| [it.start.0, it.end.0]).collect())
}

#[test]
fn a_copy_lists_lost_records_at_both_ends() {
    let (disk, wal) = log(Preallocate::None);
    assert_eq!(copied(&disk), (records(), vec![]));
    wal.truncate_suffix(Index(10)).and_then(|ack| ack.wait()).expect("memory has room");
    assert_eq!(copied(&disk), (records()[..9].to_vec(), vec![]), "it was truncated");
    wal.close().expect("memory has room");
    let segments = segments(&disk);
    let first = &segments[0].0;
    let last = &segments[segments.len() - 1];
    let without = disk.fork();
    without.remove(first).expect("the file exists");
    let (found, lost) = copied(&without);
    let begin = 10 - found.len();
    assert_eq!((found, lost), (records()[begin - 1..9].to_vec(), vec![[1, begin as u64]]));
    // If the head of the last record is damaged, the Mark after it shows the index.
    let mut content = last.1.clone();
    let frames = inspect::frames(&disk, segments.len() as u64).expect("memory can be read");
    let nine = frames.iter().find(|it| it.index == Index(9)).expect("the record exists").offset;
    content[usize::try_from(nine).expect("the number is small")] ^= 1;
    disk.set_content(&last.0, content);
    assert_eq!(copied(&disk), (records()[..8].to_vec(), vec![[9, 10]]));
}

/// Records after the tear in a torn tail were not acknowledged either.
#[test]
fn a_copy_of_a_torn_log_ends_where_opening_truncates() {
    let disk = Memory::new();
    let (wal, _) = Wal::open_on(disk.clone(), config()).expect("the disk is empty");
    let records = ["one", "two", "three"].map(Bytes::from);
    wal.append_batch(records.clone()).and_then(|ack| ack.wait()).expect("memory has room");
    drop(wal.append("four").expect("the value is within its limits"));
    drop(wal.append("five").expect("the value is within its limits"));
    drop(
        wal.write(Batch::new().truncate_suffix(Index(2)).append("TWO"))
            .expect("the value is within its limits"),
    );
    wal.sync().expect("memory has room");
    wal.abandon();
    let (name, mut content) = segments(&disk).swap_remove(0);
    content[64 + 3 * 32 + 24] ^= 1;
    disk.set_content(&name, content);
    assert_eq!(copied(&disk), (records.to_vec(), vec![]));
}

#[test]
fn a_copy_continues_after_a_damaged_record_that_was_replaced() {
    let disk = Memory::new();
    let (wal, _) = Wal::open_on(disk.clone(), config()).expect("the disk is empty");
    wal.append("one").and_then(|ack| ack.wait()).expect("memory has room");
    let batch = Batch::new().truncate_suffix(Index(1)).append("ONE");
    wal.write(batch).and_then(|ack| ack.wait()).expect("memory has room");
    wal.close().expect("memory has room");
    let (name, mut content) = segments(&disk).swap_remove(0);
    content[64 + 24] ^= 1;
    disk.set_content(&name, content);
    assert_eq!(copied(&disk), (vec!["ONE".into()], vec![]));
}

/// A crash may leave any of the segments below the low-water mark.
#[test]
fn a_copy_ignores_leftovers_of_a_removal() {
    let (disk, wal) = log(Preallocate::None);
    let (name, content) = segments(&disk).swap_remove(0);
    wal.truncate_prefix(Index(8)).expect("memory has room");
    wal.abandon();
    disk.set_content(&name, content);
    assert_eq!(copied(&disk), (records()[7..].to_vec(), vec![]));
}

#[test]
fn a_copy_fits_into_the_backlog_of_the_new_log() {
    let (disk, _wal) = log(Preallocate::None);
    let mut config = config();
    config.record_bytes_max = 500;
    config.state_bytes_max = 0;
    config.batch_bytes_max = 1 << 10;
    config.backlog_bytes_max = 1 << 10;
    let (wal, _) = Wal::open_on(Memory::new(), config).expect("the disk is empty");
    copy(&disk, &wal).expect("each batch fits");
    assert_eq!(read_all(&wal), records());
}

#[test]
fn any_flipped_bit_of_a_killed_log_is_refused_or_loses_the_last_group() {
    let (disk, wal) = log(Preallocate::None);
    wal.abandon();
    each_flip(&disk, |name, offset, copy| {
        if let Ok((wal, recovered)) = Wal::open_on(copy, verified()) {
            if !recovered.damaged.is_empty() {
                return assert_eq!(read_all(&wal), records(), "{name} at {offset}");
            }
            assert_eq!(read_all(&wal), records()[..8], "{name} at {offset}");
            let named = recovered.cut.expect("the last group").damage.index;
            assert!(named == Some(Index(9)) || named == Some(Index(10)), "{named:?}");
        }
    });
}

#[test]
fn a_log_opens_only_if_it_is_cut_in_its_last_group() {
    let (disk, wal) = log(Preallocate::ZeroAhead { step: 4_096 });
    wal.abandon();
    let (name, content) = segments(&disk).pop().expect("it is not empty");
    let used = content.iter().rposition(|byte| *byte != 0).expect("it has a header") + 1;
    let used = used.next_multiple_of(8);
    for len in 0..content.len() {
        let copy = disk.fork();
        copy.set_content(&name, &content[..len]);
        match Wal::open_on(copy, config()) {
            Ok((wal, recovered)) => {
                let found = read_all(&wal);
                assert!(found == records() || found == records()[..8] || found == records()[..7]);
                assert_eq!(recovered.range.end.0, found.len() as u64 + 1);
                assert!(found.len() == 10 || len < used);
            }
            Err(error) => assert!(len < 64, "cut at {len}: {error:?}"),
        }
    }
}

#[test]
fn a_torn_tail_is_kept_in_a_file_and_refused_by_strict_recovery() {
    let (disk, wal) = log(Preallocate::None);
    wal.abandon();
    let (name, mut content) = segments(&disk).pop().expect("it is not empty");
    let end = content.len();
    content[end - 1] ^= 1;
    disk.set_content(&name, &content[..]);

    let mut strict = config();
    strict.recovery = Recovery::Strict;
    assert!(matches!(Wal::open_on(disk.clone(), strict), Err(OpenError::Torn(_))));
    assert_eq!(disk.content(&name).as_deref(), Some(&content[..]), "nothing was changed");

    let (_, recovered) = Wal::open_on(disk.clone(), config()).expect("a torn tail opens");
    let cut = recovered.cut.expect("something was cut");
    let kept = disk.content(&cut.kept.expect("there is room")).expect("the file exists");
    let offset = usize::try_from(cut.offset).expect("the number is small");
    assert_eq!(kept, &content[offset..], "every byte that was cut");
}

#[test]
fn a_missing_swapped_repeated_or_foreign_segment_is_refused() {
    let (disk, wal) = log(Preallocate::None);
    wal.close().expect("memory has room");
    let all = segments(&disk);
    let open = |change: &dyn Fn(&Memory)| {
        let copy = disk.fork();
        change(&copy);
        Wal::open_on(copy, config()).map(drop).expect_err("it is damaged")
    };
    let remove = |disk: &Memory, name: &str| {
        quorate_core::Disk::remove(disk, name).expect("the file exists");
    };
    let missing = open(&|disk| remove(disk, &all[1].0));
    assert!(matches!(missing, OpenError::MissingSegment { sequence: 2 }), "{missing:?}");
    let first = open(&|disk| remove(disk, &all[0].0));
    assert!(matches!(first, OpenError::MissingSegment { sequence: 1 }), "{first:?}");
    let doubled = open(&|disk| disk.set_content(&all[1].0, &all[0].1[..]));
    assert!(matches!(doubled, OpenError::ForeignSegment { .. }), "{doubled:?}");
    let empty = open(&|disk| disk.set_content(&all[1].0, &[][..]));
    assert!(matches!(empty, OpenError::Corrupt(_)), "{empty:?}");

    // A fork of this log, with the same id and sequence, but other earlier records.
    let other = Memory::new();
    let (wal, _) = Wal::open_on(other.clone(), config()).expect("the disk is empty");
    for _ in 0..8 {
        wal.append(vec![9; 500]).and_then(|ack| ack.wait()).expect("memory has room");
    }
    wal.close().expect("memory has room");
    let fork = open(&|disk| disk.set_content(&all[1].0, other.content(&all[1].0).expect("rolled")));
    assert!(matches!(fork, OpenError::ForeignSegment { .. }), "{fork:?}");
}

#[test]
fn damage_in_a_sealed_segment_is_found_when_the_record_is_read() {
    let (disk, wal) = log(Preallocate::None);
    wal.close().expect("memory has room");
    let (name, mut content) = segments(&disk).swap_remove(0);
    content[64 + 24] ^= 1;
    disk.set_content(&name, content);
    let (wal, _) = Wal::open_on(disk, config()).expect("payloads are not read");
    let error = wal.read(Index(1)).expect_err("it is damaged");
    assert!(error.to_string().contains("00000000000000000001.wal at offset 64, record 1"));
    assert_eq!(wal.read(Index(2)).expect("it is undamaged").as_deref(), Some(&b"two"[..]));
    assert_eq!(wal.read(Index(11)).expect("the log is sound"), None);
}

#[test]
fn a_record_may_contain_frames_of_its_own_segment() {
    let disk = Memory::new();
    let (wal, _) = Wal::open_on(disk.clone(), config()).expect("the disk is empty");
    wal.append("first").and_then(|ack| ack.wait()).expect("memory has room");
    let own = disk.content("00000000000000000001.wal").expect("the file exists");
    wal.append(own.clone()).and_then(|ack| ack.wait()).expect("memory has room");
    wal.abandon();
    let whole = disk.content("00000000000000000001.wal").expect("the file exists");
    for len in (96..=whole.len()).step_by(8) {
        let copy = disk.fork();
        // The head is damaged, and the payload contains frames. They must not be read as records.
        let mut torn = whole[..len].to_vec();
        torn[96..len.min(120)].fill(0);
        copy.set_content("00000000000000000001.wal", torn);
        let (wal, _) = Wal::open_on(copy, config()).expect("a torn tail opens");
        assert_eq!(read_all(&wal), ["first"]);
    }
    let (wal, _) = Wal::open_on(disk, config()).expect("nothing is torn");
    assert_eq!(read_all(&wal), [Bytes::from("first"), own.into()]);
}

#[test]
fn a_log_that_ends_too_early_is_refused() {
    let (disk, wal) = log(Preallocate::None);
    wal.close().expect("memory has room");
    let mut config = config();
    config.expect_at_least = Some(Index(12));
    let error = Wal::open_on(disk, config).map(drop).expect_err("it ends at 11");
    assert!(matches!(error, OpenError::TailLost { found: Index(11), .. }), "{error:?}");
}
