//! Small logs of records with keys.

use std::time::Duration;

use bytes::Bytes;
use quorate_core::Disk;
use quorate_wal::maintenance::Compacted;
use quorate_wal::{Compaction, Index, ReadError, Wal};

use crate::laws::{Records, key_of};
use crate::small::config;

/// A record of `key` with 100 bytes, so that seven of them fill a segment.
pub(crate) fn value(key: u8, count: u8) -> Bytes {
    let mut record = vec![count; 100];
    record[..2].copy_from_slice(&[key, 0]);
    record.into()
}

pub(crate) fn tombstone(key: u8) -> Bytes {
    Bytes::copy_from_slice(&[key, 1])
}

pub(crate) fn open<D: Disk>(disk: D) -> Wal<D> {
    Wal::open_on(disk, config()).expect("the log opens").0
}

pub(crate) fn append<D: Disk>(wal: &Wal<D>, record: Bytes) -> u64 {
    let ack = wal.append(record).expect("the value is within its limits");
    let index = ack.indexes().start.0;
    ack.wait().expect("there is room");
    index
}

/// Appends `count` values, with the keys 1 to 5 in turn.
pub(crate) fn fill<D: Disk>(wal: &Wal<D>, count: u64) {
    for _ in 0..count {
        let next = wal.next_index().0;
        append(wal, value(1 + next.to_le_bytes()[0] % 5, next.to_le_bytes()[0]));
    }
    wal.roll().expect("there is room");
}

/// Returns settings with which a compaction removes tombstones at once.
pub(crate) fn at_once() -> Compaction {
    Compaction { tombstone_age: Duration::ZERO, ..Compaction::default() }
}

pub(crate) fn compact<D: Disk>(wal: &Wal<D>) -> Compacted {
    wal.compact(&at_once(), 1, key_of).expect("there is room")
}

pub(crate) fn records<D: Disk>(wal: &Wal<D>) -> Records {
    let item = |item: Result<(Index, Bytes), ReadError>| item.expect("nothing is damaged");
    wal.records(..).map(item).map(|(index, record)| (index.0, record)).collect()
}

pub(crate) fn indexes<D: Disk>(wal: &Wal<D>) -> Vec<u64> {
    records(wal).into_keys().collect()
}

pub(crate) fn names(disk: &impl Disk) -> Vec<String> {
    let names = disk.list().expect("it can be listed");
    names.into_iter().filter(|name| name.ends_with(".wal")).collect()
}

pub(crate) fn short(disk: &impl Disk) -> Vec<String> {
    let name = |name: String| name.replace("0000000000000000", "").replace(".wal", "");
    names(disk).into_iter().map(name).collect()
}
