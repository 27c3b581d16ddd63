//! Checks `RaftStore` with the conformance kit for `Storage`.

use std::io::ErrorKind;

use quorate_consensus::raft::{Answer, Query, Record};
use quorate_consensus::{Entry, Index, Payload, Term};
use quorate_raft_store::RaftStore;
use quorate_sim::{Disk, Op, kit};
use quorate_wal::{Config, Memory, RecordStore};

/// Returns a record with one entry.
fn record(number: u64) -> Record {
    let index = Index(number.saturating_add(1));
    let payload = Payload::Data(number.to_be_bytes().to_vec().into());
    Record::Entries(vec![Entry { index, term: Term(1), payload }])
}

/// Returns a query for the entry of `record`.
fn query(record: &Record) -> Query {
    let Record::Entries(entries) = record else { unreachable!("the record has an entry") };
    let first = entries[0].index;
    Query::Entries { range: first..first.next(), max_bytes: 1000 }
}

fn read(answer: Answer) -> Vec<Record> {
    let Answer::Entries(entries) = answer else { return Vec::new() };
    entries.into_iter().map(|entry| Record::Entries(vec![entry])).collect()
}

fn config() -> Config {
    let mut config = Config::default();
    // Short segments, so that some are removed.
    config.segment_bytes = 16 << 10;
    config.seed = Some(1);
    config
}

/// Opens a store with its threads, as `kv` does. It must be replayed before it can answer queries.
fn open(disk: &Memory) -> RaftStore<Memory> {
    let records = RecordStore::open_on(disk.clone(), config()).expect("the log opens").0;
    RaftStore::new(records).expect("the system has a thread")
}

/// Opens a store without threads, as the simulations do.
fn open_inline(disk: &Disk) -> RaftStore<Disk> {
    RaftStore::inline(RecordStore::open_inline(disk.clone(), config()).expect("the log opens").0)
}

#[test]
fn a_raft_store_passes_the_storage_kit() {
    let disk = Memory::new();
    kit::storage::check(|| open(&disk), record).expect_passed();
}

#[test]
fn a_raft_store_answers_queries() {
    let disk = Memory::new();
    kit::storage::check_fetch(|| open(&disk), record, query, read).expect_passed();
}

#[test]
fn a_raft_store_keeps_its_durable_records_in_crashes() {
    let disk = Disk::new();
    let mut entropy = 0;
    let crash = || {
        entropy += 1;
        disk.crash(entropy);
    };
    kit::storage::check_with_crash(|| open_inline(&disk), record, crash).expect_passed();
}

#[test]
fn a_raft_store_reports_failed_syncs() {
    let disk = Disk::new();
    let fail = || disk.fail(Op::Sync, 1, ErrorKind::Other);
    kit::storage::check_with_failure(|| open_inline(&disk), record, fail).expect_passed();
}
