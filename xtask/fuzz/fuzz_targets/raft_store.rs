//! Restores a node from a log with any records and any state of the removed front. It must not
//! panic, and neither must reading entries afterwards.
//!
//! The input is a list of items, each with its length in one byte. The first one is the state of
//! the log, the others are records.

#![no_main]

use std::pin::pin;
use std::task::{Context, Waker};

use libfuzzer_sys::fuzz_target;
use quorate_consensus::raft::{Config, Query};
use quorate_consensus::{Index, Instant, NodeId};
use quorate_core::Storage as _;
use quorate_raft_store::RaftStore;
use quorate_wal::{Batch, Memory, RecordStore, Wal};

fuzz_target!(|input: &[u8]| {
    let mut rest = input;
    let mut items = Vec::new();
    while let Some((length, tail)) = rest.split_first() {
        let (item, tail) = tail.split_at(usize::from(*length).min(tail.len()));
        items.push(item.to_vec());
        rest = tail;
    }
    let mut config = quorate_wal::Config::default();
    config.segment_bytes = 64 << 10;
    let disk = Memory::new();
    let (wal, _) = Wal::open_on(disk.clone(), config.clone()).expect("it is empty");
    let mut items = items.into_iter();
    let state = items.next().unwrap_or_default();
    let batch = items.fold(Batch::new().set_state(state), Batch::append);
    wal.write(batch).and_then(|ack| ack.wait()).expect("memory has room");
    wal.close().expect("memory has room");

    let records = RecordStore::open_inline(disk, config);
    let store = RaftStore::inline(records.expect("the log is undamaged").0);
    _ = store.restore(Config::new(NodeId(1)), 1, Instant::default());
    let query = Query::Entries { range: Index(1)..Index(100), max_bytes: 1000 };
    let read = pin!(store.fetch(query)).poll(&mut Context::from_waker(Waker::noop()));
    assert!(read.is_ready(), "a store without threads reads at once");
});
