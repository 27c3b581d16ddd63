//! Tests of stores with a mark. `quorate-wal` tests the rules for marks and doubt.

use futures::executor::block_on;
use quorate_consensus::raft::{self, HardState, Record};
use quorate_consensus::{Instant, NodeId, Term};
use quorate_core::{Disk, Storage as _, WriteId};
use quorate_raft_store::{GroupStore, RaftStore};
use quorate_wal::{Config, Memory, OpenError};

const SEGMENT: &str = "00000000000000000001.wal";

fn config() -> Config {
    let mut config = Config::default();
    config.seed = Some(7);
    config
}

fn write<D: Disk>(store: &RaftStore<D>, terms: &[u64]) {
    for (write, term) in (1..).map(WriteId).zip(terms) {
        let record = Record::HardState(HardState { term: Term(*term), ..HardState::default() });
        store.append(write, record).expect("the log is open");
        block_on(store.sync()).expect("the disk works");
    }
}

fn save<D: Disk>(store: &RaftStore<D>) {
    block_on(store.save_mark()).expect("the disk works");
}

/// Leaves the files as a killed process does.
fn abandon<D: Disk>(store: RaftStore<D>) {
    let wal = store.records().wal().clone();
    drop(store);
    wal.abandon();
}

fn corrupt_last_record(disk: &Memory) {
    let mut bytes = disk.content(SEGMENT).expect("it exists");
    *bytes.iter_mut().rfind(|byte| **byte != 0).expect("it has records") ^= 0x80;
    disk.set_content(SEGMENT, bytes);
}

#[test]
fn a_corrupted_last_record_gives_doubt_after_the_mark_and_an_error_before_it() {
    let disk = Memory::new();
    let open = || RaftStore::inline_marked(disk.clone(), config()).map(|(store, _)| store);
    let store = open().expect("it is new");
    write(&store, &[1, 2]);
    abandon(store);
    corrupt_last_record(&disk);
    let store = open().expect("no mark was saved");
    assert!(store.is_in_doubt());
    let restored = store.restore(raft::Config::new(NodeId(1)), 1, Instant::default());
    assert!(matches!(restored, Err(raft::OpenError::InDoubt)), "{restored:?}");
    write(&store, &[3]);
    store.end_doubt();
    save(&store);
    abandon(store);
    let store = open().expect("it is intact");
    assert!(!store.is_in_doubt());
    abandon(store);

    corrupt_last_record(&disk);
    assert!(matches!(open(), Err(OpenError::SyncedRecordsLost { .. })));
    write(&RaftStore::inline_ignoring_mark(disk.clone(), config()).expect("it opens").0, &[4]);
    assert!(!open().expect("it was recovered").is_in_doubt());
}

#[test]
fn a_dropped_store_saves_its_mark_in_the_documented_format() {
    let directory = tempfile::tempdir().expect("it can be created");
    let path = directory.path();
    let (store, _) = RaftStore::open(path, config()).expect("it is new");
    write(&store, &[1, 2]);
    let locked = RaftStore::open(path, config()).expect_err("it is open").to_string();
    assert!(locked.contains(&path.display().to_string()), "{locked}");
    drop(store);

    let mut copy =
        [b"QRTMRK\r\n", &7_u64.to_le_bytes(), &3_u64.to_le_bytes()].map(|it| *it).concat();
    copy.extend([0; 4]);
    copy.extend(crc32fast::hash(&copy).to_le_bytes());
    assert_eq!(std::fs::read(path.join("MARK")).expect("it was saved"), copy.repeat(2));

    let file = std::fs::File::options().write(true).open(path.join(SEGMENT)).expect("it exists");
    file.set_len(100).expect("it can be cut");
    let error = RaftStore::open(path, config()).expect_err("a record is lost");
    assert!(matches!(error, OpenError::SyncedRecordsLost { .. }), "{error}");
}

#[test]
fn a_running_store_saves_its_mark_without_a_call() {
    let directory = tempfile::tempdir().expect("it can be created");
    let (store, _) = RaftStore::open(directory.path(), config()).expect("it is new");
    write(&store, &[1]);
    let read = || std::fs::read(directory.path().join("MARK")).map_err(|error| error.to_string());
    quorate_harness::wait::until(30, read).expect("the mark is saved");
}

#[test]
fn a_lost_log_and_the_directory_of_a_node_are_refused() {
    let directory = tempfile::tempdir().expect("it can be created");
    let path = directory.path();
    write(&RaftStore::open(path, config()).expect("it is new").0, &[1]);

    std::fs::write(path.join("NODE"), "n1\n").expect("there is room");
    assert!(matches!(RaftStore::open(path, config()), Err(OpenError::Owned { .. })));
    assert!(matches!(GroupStore::open(path, config()), Err(OpenError::Owned { .. })));
    RaftStore::open_marked(path, config()).expect("a node opens its own directory");

    for name in ["NODE", SEGMENT] {
        std::fs::remove_file(path.join(name)).expect("it exists");
    }
    assert!(matches!(RaftStore::open(path, config()), Err(OpenError::MissingSegment { .. })));
}
