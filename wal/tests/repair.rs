//! Copies of damaged logs.
//!
//! Damage below the low-water mark costs no record. A copy mixes no truncated records with those
//! that replaced them. `salvage` also copies the records after the damage.

use crate::small;
use bytes::Bytes;
use futures::executor::block_on;
use quorate_core::{DecodeError, Disk as _, Storage as _, Wire};
use quorate_wal::maintenance::Copied;
use quorate_wal::{Batch, Index, Memory, RecordStore, Recovery, Wal, copy, salvage};

use crate::small::config;

type Records = Vec<(Index, Bytes)>;

fn records(wal: &Wal<Memory>) -> Records {
    wal.records(..).map(|item| item.expect("the log is undamaged")).collect()
}

/// Returns the segments, oldest first.
fn segments(disk: &Memory) -> Vec<(String, Vec<u8>)> {
    let names = disk.list().expect("memory can be listed");
    let names = names.into_iter().filter(|name| name.ends_with(".wal"));
    names.map(|name| (name.clone(), disk.content(&name).expect("it is listed"))).collect()
}

/// Calls `check` with copies of `disk` in which one byte is changed, for every `step`th byte.
fn each_damage(disk: &Memory, step: usize, mut check: impl FnMut(&str, &Memory)) {
    for (name, content) in segments(disk) {
        for offset in (0..content.len()).step_by(step) {
            let mut damaged = content.clone();
            damaged[offset] ^= 1 << (offset % 8);
            let copy = disk.fork();
            copy.set_content(&name, damaged);
            check(&format!("{name} at {offset}"), &copy);
        }
    }
}

type CopyLog = fn(&Memory, &Wal<Memory>) -> Result<Copied, quorate_wal::maintenance::CopyError>;

fn copied(copy: CopyLog, disk: &Memory) -> (Records, Copied, Memory) {
    let new = Memory::new();
    let (wal, _) = Wal::open_on(new.clone(), config()).expect("the disk is empty");
    let copied = copy(disk, &wal).expect("memory has room");
    let found = records(&wal);
    wal.close().expect("memory has room");
    (found, copied, new)
}

/// Creates a log with batches of three records. The low-water mark is within one of them.
fn truncated_in_front(segment_bytes: u32) -> (Memory, Records) {
    let disk = Memory::new();
    let mut config = config();
    config.segment_bytes = segment_bytes;
    let (wal, _) = Wal::open_on(disk.clone(), config).expect("the disk is empty");
    for batch in 0..20_u8 {
        let records = [0, 1, 2].map(|at| vec![batch; 20 + at]);
        wal.append_batch(records).and_then(|ack| ack.wait()).expect("memory has room");
    }
    wal.truncate_prefix(Index(11)).expect("memory has room");
    wal.append("last").and_then(|ack| ack.wait()).expect("memory has room");
    let live = records(&wal);
    wal.close().expect("memory has room");
    (disk, live)
}

#[test]
fn damage_below_the_low_water_mark_costs_no_record() {
    let (disk, live) = truncated_in_front(1 << 16);
    let (name, content) = segments(&disk).swap_remove(0);
    // Each record takes 48 bytes. The tenth is the last one below the low-water mark.
    let tenth = 64 + 9 * 48;
    for offset in 64..tenth + 48 {
        let mut damaged = content.clone();
        damaged[offset] ^= 1;
        disk.set_content(&name, damaged);
        assert!(Wal::open_on(disk.fork(), config()).is_err(), "{offset}");
        for copy in [copy as CopyLog, salvage] {
            let (found, copied, _) = copied(copy, &disk);
            assert_eq!(found, live, "{offset}");
            assert_eq!(copied.lost().count(), 0, "{offset}: {copied:?}");
        }
    }
}

/// Creates a log with truncated records, and others in their place.
fn replaced_at_the_end() -> (Memory, Records) {
    let disk = Memory::new();
    let (wal, _) = Wal::open_on(disk.clone(), config()).expect("the disk is empty");
    let append = |text: String| {
        wal.append(text).and_then(|ack| ack.wait()).expect("memory has room");
    };
    (1..=6).for_each(|index| append(format!("old {index}")));
    wal.truncate_suffix(Index(4)).and_then(|ack| ack.wait()).expect("memory has room");
    (4..=5).for_each(|index| append(format!("newer {index}")));
    let batch = Batch::new().truncate_suffix(Index(3)).append("new 3").append("new 4");
    wal.write(batch).and_then(|ack| ack.wait()).expect("memory has room");
    (5..=30).for_each(|index| append(format!("new {index}")));
    let live = records(&wal);
    wal.close().expect("memory has room");
    (disk, live)
}

#[test]
fn a_copy_of_a_damaged_log_mixes_no_replaced_records_with_new_ones() {
    let (disk, live) = replaced_at_the_end();
    each_damage(&disk, 1, |at, damaged| {
        let (found, copied, _) = copied(copy, damaged);
        assert!(found.len() <= live.len(), "{at}");
        let is_live = found.iter().all(|record| live.contains(record));
        // If the damage hides the last truncation, the copy must end before it.
        let is_of_before = found.iter().all(|(_, record)| !record.starts_with(b"new "));
        assert!(is_live || is_of_before, "{at}: {found:?}");
        assert!(found.len() == live.len() || !copied.damaged.is_empty(), "{at}: {copied:?}");
    });
}

#[test]
fn a_copy_ends_before_a_missing_segment_that_may_have_replaced_records() {
    let disk = Memory::new();
    let (wal, _) = Wal::open_on(disk.clone(), config()).expect("the disk is empty");
    wal.append_batch(["old 1", "old 2"]).and_then(|ack| ack.wait()).expect("memory has room");
    wal.roll().expect("memory has room");
    let batch = Batch::new().truncate_suffix(Index(1)).append("new 1").append("new 2");
    wal.write(batch).and_then(|ack| ack.wait()).expect("memory has room");
    wal.roll().expect("memory has room");
    wal.append("new 3").and_then(|ack| ack.wait()).expect("memory has room");
    wal.close().expect("memory has room");
    let (name, mut content) = segments(&disk).swap_remove(1);
    let missing = disk.fork();
    let damaged = disk;
    missing.remove(&name).expect("the file exists");
    content[0] ^= 1;
    damaged.set_content(&name, content);
    for disk in [missing, damaged] {
        let (found, copied, _) = copied(copy, &disk);
        assert_eq!(found, [(Index(1), "old 1".into()), (Index(2), "old 2".into())]);
        assert_eq!(copied.lost().collect::<Vec<_>>(), [Index(3)..Index(4)]);
    }
}

#[test]
fn a_salvage_copies_all_readable_records_at_their_indexes() {
    let mut with_gap = 0;
    for (disk, live) in [truncated_in_front(1 << 10), replaced_at_the_end()] {
        each_damage(&disk, 11, |at, damaged| {
            let mut config = config();
            config.recovery = Recovery::Salvage;
            let (wal, recovered) = Wal::open_on(damaged.fork(), config).expect("it is salvaged");
            let indexes = (recovered.range.start.0..recovered.range.end.0).map(Index);
            let reads = |index| Some((index, wal.read(index).ok()??));
            let expect: Records = indexes.filter_map(reads).collect();
            let before = segments(damaged);
            let (found, copied, new) = copied(salvage, damaged);
            assert_eq!(segments(damaged), before, "nothing is changed");
            assert_eq!(found, expect, "{at}");
            assert_eq!(copied.doubtful, recovered.doubtful, "{at}");
            let lost: u64 = copied.lost().map(|row| row.end.0 - row.start.0).sum();
            let range = recovered.range.end.0 - recovered.range.start.0;
            assert_eq!(lost + found.len() as u64, range, "{at}: {copied:?}");
            assert!(live.len() <= found.len() + 60, "{at}");
            let (wal, _) = Wal::open_on(new, small::config()).expect("the copy is sound");
            assert_eq!(records(&wal), found, "{at}");
            with_gap += u32::from(copied.lost().any(|row| row.end < copied.range.end));
        });
    }
    assert!(20 < with_gap, "{with_gap} copies have a gap");
}

#[derive(Debug, PartialEq)]
struct Word(Bytes);

impl Wire for Word {
    fn encode(&self, out: &mut bytes::BytesMut) {
        out.extend_from_slice(&self.0);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self(input.split_off(0)))
    }
}

/// A core that misses a record would get into an impossible state.
#[test]
fn a_store_refuses_to_replay_a_log_with_gaps() {
    let disk = Memory::new();
    let (store, _) = RecordStore::open_inline(disk.clone(), config()).expect("the disk is empty");
    for write in 1..=3 {
        let record = Word(vec![b'0'; 8].into());
        store.append(quorate_core::WriteId(write), record).expect("memory has room");
    }
    block_on(store.sync()).expect("memory has room");
    store.close().expect("memory has room");
    let (name, mut content) = segments(&disk).swap_remove(0);
    content[64 + 32 + 24] ^= 1;
    disk.set_content(&name, content);
    let (_, _, new) = copied(salvage, &disk);
    let (store, _) = RecordStore::<Word, _>::open_inline(new, config()).expect("it is undamaged");
    let mut replayed = store.replay();
    assert!(matches!(replayed.next(), Some(Ok(_))), "the first is there");
    let error = replayed.next().and_then(Result::err).expect("the second is not");
    let cause = std::error::Error::source(&error).expect("it has one").to_string();
    assert_eq!(cause, "the records 2..3 are missing");
}
