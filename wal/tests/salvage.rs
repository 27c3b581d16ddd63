//! Reading and restoring records of damaged logs.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::Disk as _;
use quorate_wal::recovery::{Lost, Why};
use quorate_wal::{
    Batch, Config, Index, Memory, OpenError, ReadError, Recovered, Recovery, RestoreError,
    TailError, Visible, Wal, WriteError,
};

use crate::small::{config, read_all};

fn record(index: u64) -> Bytes {
    let byte = u8::try_from(index).expect("the number is small");
    vec![byte; 40 * (1 + usize::from(byte) % 4)].into()
}

/// Creates a closed log of 30 records in several segments. Each record was synced.
fn log() -> Memory {
    let disk = Memory::new();
    let (wal, _) = Wal::open_on(disk.clone(), config()).expect("the disk is empty");
    for index in 1..=30 {
        wal.append(record(index)).and_then(|ack| ack.wait()).expect("memory has room");
    }
    wal.close().expect("memory has room");
    disk
}

fn salvage() -> Config {
    let mut config = config();
    config.recovery = Recovery::Salvage;
    config
}

fn open(disk: &Memory) -> (Wal<Memory>, Recovered) {
    Wal::open_on(disk.clone(), salvage()).expect("the rest of the log opens")
}

fn names(disk: &Memory) -> Vec<String> {
    let names = disk.list().expect("memory does not fail");
    names.into_iter().filter(|name| name.ends_with(".wal")).collect()
}

fn damage(disk: &Memory, name: &str, offset: u64) {
    let mut content = disk.content(name).expect("the file exists");
    content[usize::try_from(offset).expect("the number is small")] ^= 0x10;
    disk.set_content(name, content);
}

/// Returns the result of reading each index: the record, or the damage.
fn read_each(wal: &Wal<Memory>) -> BTreeMap<u64, Result<Bytes, Why>> {
    let range = wal.first_index().0..wal.next_index().0;
    let read = |index| match wal.read(Index(index)) {
        Ok(found) => (index, Ok(found.expect("it is in the range"))),
        Err(ReadError::Corrupt(damage)) => {
            assert_eq!(damage.index, Some(Index(index)), "{damage}");
            (index, Err(damage.why))
        }
        Err(error) => panic!("record {index}: {error:?}"),
    };
    range.map(read).collect()
}

/// Returns the file and the offset of each record's frame, and the lengths of its head and payload.
fn frames(disk: &Memory) -> Vec<(String, u64, u64, u64)> {
    let mut frames = Vec::new();
    for (sequence, name) in (1..).zip(names(disk)) {
        for frame in quorate_wal::inspect::frames(disk, sequence).expect("nothing is damaged yet") {
            if frame.kind == "data" {
                let bytes = frame.payload_bytes.into();
                frames.push((name.clone(), frame.index.0, frame.offset, bytes));
            }
        }
    }
    frames
}

#[test]
fn a_damaged_payload_is_reported_and_restored_in_place() {
    let disk = log();
    for (name, index, offset, payload_bytes) in frames(&disk) {
        let copy = disk.fork();
        damage(&copy, &name, offset + 24 + payload_bytes / 2);
        let (wal, recovered) = open(&copy);
        let [found] = recovered.damaged[..] else { panic!("{recovered:?}") };
        assert_eq!((found.file(), found.offset, found.why), (name, offset, Why::Payload));
        assert_eq!((found.index, recovered.lost.as_slice()), (Some(Index(index)), &[][..]));
        for (read, result) in read_each(&wal) {
            let expected = if read == index { Err(Why::Payload) } else { Ok(record(read)) };
            assert_eq!(result, expected, "record {read} of a log with damage in {index}");
        }
        let wrong = wal.restore(Index(index), &record(index + 4));
        assert!(matches!(wrong, Err(RestoreError::Mismatch { .. })), "{wrong:?}");
        wal.restore(Index(index), &record(index)).expect("the head is intact");
        assert!(read_each(&wal).values().all(Result::is_ok));
        wal.verify().expect("all records are restored");
        wal.append("more").and_then(|ack| ack.wait()).expect("nothing else is damaged");
        wal.abandon();
        let (wal, _) = Wal::open_on(copy.fork(), config()).expect("it is undamaged again");
        assert_eq!(wal.next_index(), Index(32));
    }
}

#[test]
fn a_damaged_head_loses_its_record_and_no_other() {
    let disk = log();
    for (name, index, offset, _) in frames(&disk) {
        let copy = disk.fork();
        damage(&copy, &name, offset + 5);
        let before = copy.content(&name);
        let (wal, recovered) = open(&copy);
        let [Lost { indexes, damage, .. }] = &recovered.lost[..] else {
            panic!("record {index}: {recovered:?}")
        };
        assert_eq!(*indexes, Index(index)..Index(index + 1));
        assert_eq!((damage.file(), damage.offset), (name.clone(), offset));
        for (read, result) in read_each(&wal) {
            let expected = if read == index { Err(Why::Head) } else { Ok(record(read)) };
            assert_eq!(result, expected, "record {read} of a log with damage in {index}");
        }
        let refused = wal.append("more").map(drop);
        assert!(matches!(refused, Err(WriteError::ReadOnly { damage: Some(_) })), "{refused:?}");
        let restored = wal.restore(Index(index), &record(index));
        assert!(matches!(restored, Err(RestoreError::NoPlace(_))), "{restored:?}");
        wal.close().expect("there is nothing to do");
        assert_eq!(copy.content(&name), before, "nothing was changed");
    }
}

#[test]
fn any_damaged_byte_loses_at_most_its_record() {
    let disk = log();
    let mut exact = 0;
    let mut one = 0;
    let mut refused = 0;
    for name in names(&disk) {
        let content = disk.content(&name).expect("the file exists");
        for byte in (0..content.len()).step_by(3) {
            let copy = disk.fork();
            damage(&copy, &name, byte as u64);
            let wal = match Wal::open_on(copy, salvage()) {
                Ok((wal, _)) => wal,
                Err(error) => panic!("{name} at {byte}: {error:?}"),
            };
            let read = read_each(&wal);
            let bad = read.values().filter(|it| it.is_err()).count();
            let all = read.iter().filter_map(|(index, it)| Some((index, it.as_ref().ok()?)));
            all.for_each(|(index, found)| assert_eq!(*found, record(*index)));
            assert_eq!(read.len(), 30, "{name} at {byte}");
            assert!(bad <= 1, "{name} at {byte}: {bad} of {read:?}");
            exact += u32::from(bad == 0);
            one += u32::from(bad == 1);
            refused += u32::from(wal.append("more").is_err());
        }
    }
    println!("{exact} exact, {one} with one record damaged, {refused} take no changes");
    assert!(150 < exact && 300 < one && 150 < refused);
}

#[test]
fn the_records_of_a_missing_segment_are_lost() {
    let disk = log();
    let all = frames(&disk);
    let names = names(&disk);
    for name in &names[..names.len() - 1] {
        let copy = disk.fork();
        copy.remove(name).expect("the file exists");
        let indexes = || all.iter().filter(|it| it.0 == *name).map(|it| it.1);
        let first = indexes().min().expect("the segment has records");
        let last = indexes().max().expect("the segment has records");
        let strict = Wal::open_on(copy.fork(), config()).map(drop);
        assert!(matches!(strict, Err(OpenError::MissingSegment { .. })), "{strict:?}");
        let (wal, recovered) = open(&copy);
        let [Lost { indexes, damage, .. }] = &recovered.lost[..] else { panic!("{recovered:?}") };
        assert_eq!(*indexes, Index(first)..Index(last + 1));
        assert_eq!((damage.file(), damage.why), (name.clone(), Why::Missing));
        let read = read_each(&wal);
        assert!(read.iter().all(|(index, it)| it.is_ok() != (first..=last).contains(index)));
    }
}

#[test]
fn a_damaged_truncation_is_inferred_from_the_next_frame() {
    let disk = Memory::new();
    let (wal, _) = Wal::open_on(disk.clone(), config()).expect("the disk is empty");
    for index in 1..=6 {
        wal.append(record(index)).and_then(|ack| ack.wait()).expect("memory has room");
    }
    wal.truncate_suffix(Index(4)).and_then(|ack| ack.wait()).expect("memory has room");
    for index in 14..=15 {
        wal.append(record(index)).and_then(|ack| ack.wait()).expect("memory has room");
    }
    wal.close().expect("memory has room");
    let frames = quorate_wal::inspect::frames(&disk, 1).expect("nothing is damaged yet");
    let cut = frames.iter().find(|it| it.kind == "truncate-suffix").expect("the log was truncated");
    for byte in 0..32 {
        let copy = disk.fork();
        damage(&copy, &names(&disk)[0], cut.offset + byte);
        let (wal, recovered) = open(&copy);
        assert_eq!(recovered.range, Index(1)..Index(6), "byte {byte}");
        let expected: Vec<Bytes> = [1, 2, 3, 14, 15].map(record).to_vec();
        assert_eq!(read_all(&wal), expected, "byte {byte}");
    }
}

/// Creates a log of ten records, of which one batch replaces the last four. The segment is then
/// sealed, or the log is closed.
fn rewritten(is_sealed: bool) -> Memory {
    let disk = Memory::new();
    let (wal, _) = Wal::open_on(disk.clone(), config()).expect("the disk is empty");
    for index in 1..=10 {
        wal.append(vec![index]).and_then(|ack| ack.wait()).expect("memory has room");
    }
    let batch = Batch::new().truncate_suffix(Index(7));
    let batch = (17..=20).fold(batch, |batch, byte| batch.append(vec![byte]));
    wal.write(batch).and_then(|ack| ack.wait()).expect("memory has room");
    wal.append(vec![21]).and_then(|ack| ack.wait()).expect("memory has room");
    if is_sealed {
        wal.roll().expect("memory has room");
    }
    wal.close().expect("memory has room");
    disk
}

/// Found by `wal_open`: if the heads of a truncation and of all later records are damaged, the
/// truncated records looked valid.
#[test]
fn records_that_damage_may_have_replaced_are_doubtful() {
    for is_sealed in [false, true] {
        let disk = rewritten(is_sealed);
        let name = &names(&disk)[0];
        let content = disk.content(name).expect("the file exists");
        let frames = quorate_wal::inspect::frames(&disk, 1).expect("nothing is damaged yet");
        // If nothing follows the damage, the end of the log is unknown.
        let last = frames.last().map(|it| usize::try_from(it.offset).expect("the number is small"));
        let mut replaced = 0;
        for start in (64..content.len()).step_by(8) {
            for end in (start + 8..=last.expect("a Mark or a Seal")).step_by(8) {
                let copy = disk.fork();
                let mut damaged = content.clone();
                damaged[start..end].iter_mut().for_each(|byte| *byte ^= 0x55);
                copy.set_content(name, damaged);
                let (wal, recovered) = open(&copy);
                for (index, found) in read_each(&wal) {
                    let is_new = (7..11).contains(&index);
                    let expected = if is_new { index + 10 } else { index.max(index / 11 * 21) };
                    let is_doubtful =
                        recovered.doubtful.iter().any(|it| it.contains(&Index(index)));
                    let is_other = found.is_ok_and(|found| u64::from(found[0]) != expected);
                    assert!(!is_other || is_doubtful, "{index}, {start}..{end}: {recovered:?}");
                    replaced += u32::from(is_other);
                }
            }
        }
        assert!(0 < replaced, "no truncated record was read: {is_sealed}");
    }
}

#[test]
fn the_number_of_doubtful_records_is_limited_by_the_damage() {
    let disk = Memory::new();
    let (wal, _) = Wal::open_on(disk.clone(), config()).expect("the disk is empty");
    for bytes in [8, 8, 100, 8] {
        wal.append(vec![1; bytes]).and_then(|ack| ack.wait()).expect("memory has room");
    }
    wal.close().expect("memory has room");
    let (name, _, offset, _) = frames(&disk)[2].clone();
    for byte in 0..24 {
        let copy = disk.fork();
        damage(&copy, &name, offset + byte);
        // Only the checksum of the head, its promise, or the checksum of the payload is damaged.
        // The frame is recognized as a record.
        let is_record = !(4..16).contains(&byte);
        // Otherwise, the 128 bytes may contain a truncation and new records. The third record is
        // lost.
        let expected = if is_record { vec![] } else { vec![Index(1)..Index(3)] };
        let (_, recovered) = open(&copy);
        assert_eq!(recovered.doubtful, expected, "byte {byte} of the head");
    }
}

#[test]
fn an_undamaged_or_torn_log_opens_as_without_salvage() {
    let disk = log();
    let (wal, recovered) = open(&disk);
    assert!(recovered.damaged.is_empty() && recovered.read_only.is_none());
    wal.append("torn").and_then(|ack| ack.wait()).expect("memory has room");
    wal.abandon();
    let name = names(&disk).pop().expect("it is not empty");
    let len = disk.content(&name).expect("the file exists").len();
    damage(&disk, &name, len as u64 - 9);
    let (wal, recovered) = open(&disk);
    assert!(recovered.cut.is_some() && recovered.read_only.is_none());
    wal.append("more").and_then(|ack| ack.wait()).expect("memory has room");
}

#[test]
fn no_certified_record_is_cut_off_with_the_tail() {
    let disk = Memory::new();
    let (wal, _) = Wal::open_on(disk.clone(), config()).expect("the disk is empty");
    for byte in 1..=4 {
        wal.append(vec![byte; 40]).and_then(|ack| ack.wait()).expect("memory has room");
    }
    wal.abandon();
    let name = "00000000000000000001.wal";
    damage(&disk, name, 64 + 2 * 64 + 10);
    damage(&disk, name, 64 + 3 * 64 + 30);
    let (wal, recovered) = open(&disk);
    assert_eq!(recovered.range, Index(1)..Index(4), "the fourth is torn, the third is not");
    assert_eq!(recovered.lost[0].indexes, Index(3)..Index(4));
    assert!(matches!(recovered.read_only, Some(WriteError::ReadOnly { damage: Some(_) })));
    assert!(matches!(wal.read(Index(3)), Err(ReadError::Corrupt(_))));
}

#[test]
fn a_record_can_be_restored_after_an_interrupted_removal() {
    let disk = log();
    let (name, index, offset, _) = frames(&disk).swap_remove(24);
    let first = disk.content("00000000000000000001.wal").expect("the file exists");
    let (wal, _) = Wal::open_on(disk.clone(), config()).expect("it is undamaged");
    wal.truncate_prefix(Index(20)).expect("memory has room");
    wal.close().expect("memory has room");
    disk.set_content("00000000000000000001.wal", first);
    damage(&disk, &name, offset + 30);
    let (wal, recovered) = open(&disk);
    assert!(recovered.read_only.is_none() && recovered.damaged.len() == 1, "{recovered:?}");
    assert!(!names(&disk).contains(&"00000000000000000001.wal".to_owned()));
    wal.restore(Index(index), &record(index)).expect("these are the original bytes");
    wal.abandon();
    Wal::open_on(disk, config()).expect("it is restored");
}

#[test]
fn a_torn_tail_is_cut_off_only_if_no_head_is_damaged() {
    for is_payload in [true, false] {
        let disk = log();
        let (wal, _) = Wal::open_on(disk.clone(), config()).expect("nothing is damaged yet");
        wal.append("torn").and_then(|ack| ack.wait()).expect("memory has room");
        wal.abandon();
        let (name, _, offset, _) = frames(&disk).swap_remove(2);
        let last = names(&disk).pop().expect("it is not empty");
        let len = disk.content(&last).expect("the file exists").len();
        damage(&disk, &last, len as u64 - 7);
        damage(&disk, &name, offset + if is_payload { 30 } else { 5 });
        let before = disk.content(&last);
        let (wal, recovered) = open(&disk);
        assert_eq!(wal.next_index(), Index(31), "the torn one was not acknowledged for sure");
        assert_eq!(recovered.cut.is_some(), is_payload);
        assert_eq!(disk.content(&last) == before, !is_payload);
    }
}

#[test]
fn frames_in_the_payload_of_a_damaged_head_are_not_records() {
    let disk = Memory::new();
    let (wal, _) = Wal::open_on(disk.clone(), config()).expect("the disk is empty");
    let append =
        |record: Bytes| wal.append(record).and_then(|ack| ack.wait()).expect("memory has room");
    append("old".into());
    let content = disk.content("00000000000000000001.wal").expect("the file exists");
    let frame = Bytes::copy_from_slice(&content[64..64 + 32]);
    wal.truncate_suffix(Index(1)).and_then(|ack| ack.wait()).expect("memory has room");
    append("new".into());
    // The log contains a copy of its own frames, as a backup would.
    append(frame);
    append("last".into());
    wal.abandon();
    // The damage is after the old record, in the truncation and the new record.
    damage(&disk, "00000000000000000001.wal", 64 + 3 * 32 + 10);
    let (wal, recovered) = open(&disk);
    assert_eq!(recovered.lost[0].indexes, Index(2)..Index(3));
    assert_eq!(wal.read(Index(1)).expect("it is undamaged").expect("the record exists"), "new");
}

/// Creates a log whose last segment is sealed, because the next one was not created.
fn without_next() -> (Memory, String) {
    let disk = log();
    let (wal, _) = Wal::open_on(disk.clone(), config()).expect("it is undamaged");
    wal.roll().expect("memory has room");
    wal.close().expect("memory has room");
    let names = names(&disk);
    disk.remove(&names[names.len() - 1]).expect("the file exists");
    disk.remove(&format!("NEWEST-{}", names.len())).expect("the roll has renamed it");
    (disk, names[names.len() - 2].clone())
}

#[test]
fn a_sealed_last_segment_is_verified_completely() {
    let (disk, name) = without_next();
    let (wal, _) = Wal::open_on(disk.clone(), config()).expect("it is undamaged");
    wal.verify().expect("it is undamaged");
    let bytes = disk.content(&name).expect("the file exists").len() as u64;
    for offset in bytes - 16..bytes {
        damage(&disk, &name, offset);
        let found = wal.verify();
        assert!(matches!(found, Err(ReadError::Corrupt(_))), "{offset}: {found:?}");
        damage(&disk, &name, offset);
    }
    wal.verify().expect("it is undamaged again");
}

#[test]
fn a_salvaged_log_continues_after_a_sealed_last_segment_with_extra_bytes() {
    let (disk, name) = without_next();
    let last = frames(&disk).pop().expect("it is not empty");
    assert_eq!(last.0, name);
    damage(&disk, &name, last.2 + 24);
    let mut content = disk.content(&name).expect("the file exists");
    content.resize(content.len() + 4_096, 0);
    disk.set_content(&name, content);
    let (wal, recovered) = open(&disk);
    assert_eq!((recovered.damaged.len(), recovered.read_only.is_some()), (1, false));
    wal.append("more").and_then(|ack| ack.wait()).expect("memory has room");
    wal.close().expect("memory has room");
    let (wal, recovered) = open(&disk);
    assert_eq!((recovered.damaged.len(), recovered.read_only.is_some()), (1, false));
    wal.restore(Index(last.1), &record(last.1)).expect("these are the original bytes");
    wal.close().expect("memory has room");
    let mut strict = config();
    strict.verify_sealed = true;
    let (wal, _) = Wal::open_on(disk, strict).expect("it is undamaged");
    assert_eq!(wal.next_index(), Index(32));
}

#[test]
fn a_tail_of_a_salvaged_log_ends() {
    let disk = log();
    let (name, _, offset, _) = frames(&disk)[3].clone();
    damage(&disk, &name, offset);
    let (wal, _) = open(&disk);
    let mut tail = wal.tail(Index(29), Visible::Durable);
    let hour = Duration::from_secs(3_600);
    for index in 29..=30 {
        let found = tail.next_timeout(hour).expect("it can be read");
        assert_eq!(found, Some((Index(index), record(index))));
    }
    let end = tail.next_timeout(hour);
    assert!(matches!(end, Err(TailError::Failed(WriteError::ReadOnly { .. }))), "{end:?}");
}
