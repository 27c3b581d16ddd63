//! Compactions with concurrent snapshots, holds and retentions, and their cost.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_sim::{Disk, Op};
use quorate_wal::maintenance::CompactionError;
use quorate_wal::{Compaction, Index, Memory, Retention, SnapshotConfig, Snapshots, Wal};

use crate::compact::keyed::{
    append, at_once, compact, fill, indexes, open, records, tombstone, value,
};
use crate::hooked::{At, Hooked};
use crate::laws::key_of;
use crate::small::config;

/// The newest record of each key, after a replay that begins with the newest snapshot.
fn recover(wal: &Wal<Disk>, snapshots: &Snapshots<Disk>) -> BTreeMap<u8, Bytes> {
    let mut reader = snapshots.newest().expect("the disk works").reader.expect("a snapshot");
    let state = reader.next_chunk().expect("the disk works").unwrap_or_default();
    let mut values: BTreeMap<u8, Bytes> = state.iter().map(|key| (*key, Bytes::new())).collect();
    for record in records(wal).range(reader.index().0 + 1..).map(|(_, record)| record) {
        match record[1] {
            1 => _ = values.remove(&record[0]),
            _ => _ = values.insert(record[0], record.clone()),
        }
    }
    values
}

#[test]
fn a_deleted_key_stays_deleted_after_a_replay_from_a_snapshot() {
    let disk = Disk::new();
    let wal = open(disk.clone());
    let snapshots = Snapshots::open_on(disk, &wal, SnapshotConfig::default());
    let snapshots = snapshots.expect("there are none");
    let take = |keys: &[u8]| {
        let index = Index(wal.next_index().0 - 1);
        let mut writer = snapshots.create(index, b"").expect("there is room");
        writer.append(keys).expect("there is room");
        writer.finish().expect("there is room");
    };
    [1, 2].into_iter().for_each(|key| _ = append(&wal, value(key, 1)));
    take(&[1, 2]);
    let deleted = append(&wal, tombstone(1));
    append(&wal, value(2, 2));
    wal.roll().expect("there is room");
    let before = recover(&wal, &snapshots);
    compact(&wal);
    assert!(indexes(&wal).contains(&deleted), "the snapshot has what it deletes");
    assert_eq!(recover(&wal, &snapshots), before);
    // An unfinished snapshot counts, and so does each older one that is kept.
    take(&[2]);
    compact(&wal);
    assert!(indexes(&wal).contains(&deleted));
    append(&wal, value(3, 1));
    take(&[2, 3]);
    compact(&wal);
    assert!(!indexes(&wal).contains(&deleted), "no snapshot is left that needs it");
}

/// The hold begins while the new segment is renamed.
#[test]
fn held_records_are_not_compacted_whenever_the_hold_begins() {
    let disk = Hooked::new(Memory::new());
    let wal = open(disk.clone());
    (0..5).for_each(|count| _ = append(&wal, value(1, count)));
    wal.roll().expect("there is room");
    let held = Arc::new(Mutex::new(None));
    let to = Arc::clone(&held);
    let log = wal.clone();
    // The third change of the folder is the rename, after a removal and a creation.
    disk.once(At::Folder, 3, move || *to.lock() = Some(log.hold(Index(1))));
    let outcome = wal.compact(&at_once(), 1, key_of);
    assert!(matches!(outcome, Err(CompactionError::Overtaken)), "{outcome:?}");
    assert_eq!(held.lock().as_ref().expect("it was taken").from(), Index(1));
    assert_eq!(indexes(&wal), [1, 2, 3, 4, 5]);
    wal.abandon();
    held.lock().take();
    let wal = open(disk);
    assert_eq!(indexes(&wal), [1, 2, 3, 4, 5], "its file is removed, too");
    assert_eq!(compact(&wal).removed, 4);
}

#[test]
fn a_compaction_progresses_during_a_retention() {
    let wal = open(Memory::new());
    (0..30).for_each(|_| fill(&wal, 7));
    let mut compactor = wal.compactor(&at_once(), 1).expect("no other compaction is running");
    let policy = Retention { records: Some(200), ..Retention::default() };
    for steps in 1.. {
        if steps % 10 == 0 {
            fill(&wal, 7);
            wal.retain(&policy, 1).expect("there is room");
        }
        if !compactor.step(key_of).expect("removing the front is allowed") {
            break;
        }
    }
    assert!(100 < compactor.compacted().removed, "{:?}", compactor.compacted());
    drop(compactor);
    wal.verify().expect("the log is undamaged");
}

fn read_bytes(disk: &Disk) -> u64 {
    let operations = disk.operations();
    disk.clear_operations();
    operations.iter().filter(|it| it.op == Op::Read).map(|it| it.bytes).sum()
}

#[test]
fn a_compaction_reads_only_changed_segments() {
    let disk = Disk::new();
    let mut config = config();
    config.segment_bytes = 64 << 10;
    let (wal, _) = Wal::open_on(disk.clone(), config).expect("the disk is empty");
    for key in 0..2_000_u64 {
        let mut record = vec![7; 1_000];
        record[..2].copy_from_slice(&[1 + key.to_le_bytes()[0] % 250, 0]);
        drop(wal.append(record).expect("the value is within its limits"));
        if key % 50 == 0 {
            wal.sync().expect("there is room");
        }
    }
    wal.roll().expect("there is room");
    compact(&wal);
    disk.clear_operations();
    assert_eq!(compact(&wal).removed, 0);
    let idle = read_bytes(&disk);
    assert!(idle < 1_000, "{idle} bytes, and nothing was sealed since");
    append(&wal, tombstone(1));
    wal.roll().expect("there is room");
    assert_eq!(compact(&wal).removed, 2, "the tombstone and the record that it deletes");
}

/// The memory has room for half of the keys. Segments before the window are small, and later ones
/// are not read yet.
#[test]
fn a_window_does_not_read_later_segments() {
    let disk = Disk::new();
    let mut config = config();
    config.segment_bytes = 16 << 10;
    let (wal, _) = Wal::open_on(disk.clone(), config).expect("the disk is empty");
    for number in 0..4_000_u64 {
        let mut record = vec![7; 500];
        record[..2].copy_from_slice(&[1 + (number % 50).to_le_bytes()[0], 0]);
        drop(wal.append(record).expect("the value is within its limits"));
    }
    wal.roll().expect("there is room");
    let policy = Compaction { keys_bytes_max: 25 * 57, ..at_once() };
    let mut compactor = wal.compactor(&policy, 1).expect("no other compaction is running");
    let mut read = 0;
    disk.clear_operations();
    while compactor.step(key_of).expect("the disk works") {
        read += read_bytes(&disk);
    }
    assert_eq!(indexes(&wal).len(), 50);
    assert!(read < 40 << 20, "{read} bytes for a log of 2 MB");
}
