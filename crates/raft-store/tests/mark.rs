//! Tests of stores with a mark. `quorate-wal` tests the rules for marks and doubt.

use futures::executor::block_on;
use quorate_consensus::Term;
use quorate_consensus::raft::{HardState, Record};
use quorate_core::{Disk, Storage as _, WriteId};
use quorate_raft_store::RaftStore;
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

fn corrupt_last_record(disk: &Memory) {
    let mut bytes = disk.content(SEGMENT).expect("it exists");
    *bytes.iter_mut().rfind(|byte| **byte != 0).expect("it has records") ^= 0x80;
    disk.set_content(SEGMENT, bytes);
}

#[test]
fn a_corrupted_last_record_gives_doubt_after_the_mark_and_an_error_before_it() {
    let disk = Memory::new();
    let open = || RaftStore::inline_marked(disk.clone(), config()).map(|(store, _)| store);
    write(&open().expect("it is new"), &[1, 2]);
    corrupt_last_record(&disk);
    let store = open().expect("no mark was saved");
    assert!(store.is_in_doubt());
    write(&store, &[3]);
    store.end_doubt();
    save(&store);
    drop(store);
    assert!(!open().expect("it is intact").is_in_doubt());

    corrupt_last_record(&disk);
    assert!(matches!(open(), Err(OpenError::SyncedRecordsLost { .. })));
    write(&RaftStore::inline_ignoring_mark(disk.clone(), config()).expect("it opens").0, &[4]);
    assert!(!open().expect("it was recovered").is_in_doubt());
}

#[test]
fn a_store_with_threads_saves_its_mark_in_the_documented_format() {
    let directory = tempfile::tempdir().expect("it can be created");
    let path = directory.path();
    let (store, _) = RaftStore::open_marked(path, config()).expect("it is new");
    write(&store, &[1, 2]);
    save(&store);
    let locked = RaftStore::open_marked(path, config()).expect_err("it is open").to_string();
    assert!(locked.contains(&path.display().to_string()), "{locked}");
    drop(store);

    let mut copy =
        [b"QRTMRK\r\n", &7_u64.to_le_bytes(), &3_u64.to_le_bytes()].map(|it| *it).concat();
    copy.extend([0; 4]);
    copy.extend(crc32fast::hash(&copy).to_le_bytes());
    assert_eq!(std::fs::read(path.join("MARK")).expect("it was saved"), copy.repeat(2));

    let file = std::fs::File::options().write(true).open(path.join(SEGMENT)).expect("it exists");
    file.set_len(100).expect("it can be cut");
    let error = RaftStore::open_marked(path, config()).expect_err("a record is lost");
    assert!(matches!(error, OpenError::SyncedRecordsLost { .. }), "{error}");
}
