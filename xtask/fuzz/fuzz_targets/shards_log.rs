//! Restores the replicas of a shared log with any records. It must not panic.
//!
//! The input is a list of records, each with its length in one byte.

#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_consensus::raft::Config;
use quorate_consensus::{Index, Instant};
use quorate_core::Storage as _;
use quorate_raft_store::GroupStore;
use quorate_wal::{Memory, Wal};

fuzz_target!(|input: &[u8]| {
    let mut config = quorate_wal::Config::default();
    config.segment_bytes = 64 << 10;
    let disk = Memory::new();
    let (wal, _) = Wal::open_on(disk.clone(), config.clone()).expect("it is empty");
    let mut rest = input;
    while let Some((length, tail)) = rest.split_first() {
        let (record, tail) = tail.split_at(usize::from(*length).min(tail.len()));
        drop(wal.append(record.to_vec()).expect("memory has room"));
        rest = tail;
    }
    wal.close().expect("memory has room");

    let Ok((store, _)) = GroupStore::open_inline(disk, config) else { return };
    for replica in store.replicas() {
        _ = store.restore(Config::new(replica.member()), Index::ZERO, 1, Instant::default());
    }
    assert!(store.replay().all(|record| record.is_ok()));
});
