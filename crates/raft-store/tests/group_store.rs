//! Tests of the log that many groups share: its format, and the copies of old records.

use std::sync::Arc;

use futures::executor::block_on;
use quorate_consensus::groups::{Record, ReplicaId};
use quorate_consensus::raft::{self, HardState, Raft, SnapshotMeta};
use quorate_consensus::{Entry, Index, Instant, LogId, Membership, Payload, Protocol as _, Term};
use quorate_core::{BytesMut, Disk, Output, Storage as _, Wire as _, WriteId};
use quorate_raft_store::{GroupStore, RaftStore};
use quorate_wal::{Config, Memory, Preallocate, Wal};

const IDLE: ReplicaId = ReplicaId { node: 1, number: 2 };
const BUSY: ReplicaId = ReplicaId { node: 1, number: 3 };

fn config() -> Config {
    let mut config = Config::default();
    config.seed = Some(7);
    config.segment_bytes = 1 << 10;
    config.preallocate = Preallocate::ZeroAhead { step: 4096 };
    config
}

pub(crate) fn open<D: Disk + Clone>(disk: &D) -> GroupStore<D> {
    GroupStore::open_inline(disk.clone(), config()).expect("the log opens").0
}

pub(crate) fn corrupt_last_record(disk: &Memory) {
    let names = disk.list().expect("the disk works");
    let name = names.iter().filter(|it| it.contains(".wal")).max().expect("it has a segment");
    let mut bytes = disk.content(name).expect("it exists");
    *bytes.iter_mut().rfind(|byte| **byte != 0).expect("it has records") ^= 0x80;
    disk.set_content(name, bytes);
}

fn voted(term: u64) -> raft::Record {
    raft::Record::HardState(HardState { term: Term(term), ..HardState::default() })
}

fn entry(index: u64) -> raft::Record {
    let payload = Payload::Data(vec![7; 100].into());
    raft::Record::Entries(vec![Entry { index: Index(index), term: Term(1), payload }])
}

fn meta(index: u64, term: u64) -> SnapshotMeta {
    let last = LogId { index: Index(index), term: Term(term) };
    let membership = Arc::new(Membership::of([IDLE.member()]));
    SnapshotMeta { last, membership, writer: IDLE.member() }
}

fn snapshot(index: u64, term: u64) -> raft::Record {
    raft::Record::SnapshotChunk { meta: meta(index, term), offset: 0, data: "s".into(), last: true }
}

fn idle_records() -> Vec<raft::Record> {
    vec![voted(1), snapshot(4, 1), entry(5), entry(6)]
}

/// Returns the live records of the idle replica.
fn live<D: Disk>(store: &GroupStore<D>) -> Vec<raft::Record> {
    let records = store.replay().filter_map(|record| match record.expect("it is readable") {
        Record::Raft { replica: IDLE, record } => Some(record),
        _ => None,
    });
    records.collect()
}

/// Numbers the writes, as a driver does.
struct Writer<D: Disk + 'static> {
    store: GroupStore<D>,
    last: WriteId,
}

impl<D: Disk> Writer<D> {
    /// Begins the log with the records of the idle replica.
    fn new(store: GroupStore<D>) -> Self {
        let mut writer = Self { store, last: WriteId(0) };
        for record in idle_records() {
            writer.append(Record::Raft { replica: IDLE, record });
        }
        writer.sync();
        writer
    }

    fn append(&mut self, record: Record) {
        self.last.0 += 1;
        self.store.append(self.last, record).expect("the log is open");
    }

    /// Writes until a copy is appended. It is not synced.
    fn fill(&mut self) {
        for _ in 0..1_000 {
            self.append(Record::Raft { replica: BUSY, record: voted(1) });
            let end = self.store.wal().next_index();
            self.sync();
            if end < self.store.wal().next_index() {
                return;
            }
        }
        panic!("nothing was copied");
    }

    fn sync(&self) {
        assert_eq!(block_on(self.store.sync()).expect("the disk works"), self.last);
    }
}

/// Returns the bytes of a record of the idle replica.
fn stored(kind: u8, record: &raft::Record) -> Vec<u8> {
    let mut bytes = BytesMut::from(&[129, kind, 1, 0, 0, 0, 2, 0, 0, 0][..]);
    record.encode(&mut bytes);
    bytes.to_vec()
}

#[test]
fn an_idle_group_does_not_pin_the_log() {
    let disk = quorate_sim::Disk::new();
    let mut writer = Writer::new(open(&disk));
    for _ in 0..30 {
        writer.fill();
        assert!(disk.used_bytes() < 16 << 10, "{}", disk.used_bytes());
    }
    drop(writer);
    assert_eq!(live(&open(&disk)), idle_records());
}

#[test]
fn the_front_stays_until_the_copy_is_durable() {
    let mut writer = Writer::new(open(&Memory::new()));
    writer.fill();
    assert_eq!(writer.store.wal().first_index().0, 1);
    writer.sync();
    assert!(writer.store.wal().first_index().0 > 4);
}

#[test]
fn a_power_cut_at_any_step_of_the_cleaning_loses_nothing() {
    for changes in 0..30 {
        for entropy in 0..4 {
            let disk = quorate_sim::Disk::new();
            let mut writer = Writer::new(open(&disk));
            writer.fill();
            disk.cut_power_after(changes);
            _ = block_on(writer.store.sync());
            disk.crash(entropy);
            drop(writer);
            disk.fail_no_more();
            assert_eq!(live(&open(&disk)), idle_records(), "{changes} {entropy}");
        }
    }
}

#[test]
fn a_copy_counts_only_with_its_closing_record() {
    let old = [(1, voted(1)), (1, entry(1)), (1, entry(2))];
    // The first copy is interrupted.
    let copies = [(3, voted(2)), (4, snapshot(1, 1)), (3, voted(3)), (4, entry(1)), (5, voted(3))];
    for count in 0..=copies.len() {
        let disk = Memory::new();
        let (wal, _) = Wal::open_on(disk.clone(), config()).expect("it is new");
        for (kind, record) in old.iter().chain(&copies[..count]) {
            _ = wal.append(stored(*kind, record)).expect("the log is open");
        }
        wal.sync().expect("the disk works");
        drop(wal);
        if count < copies.len() {
            assert_eq!(live(&open(&disk)), [voted(1), entry(1), entry(2)]);
        } else {
            assert_eq!(live(&open(&disk)), [voted(3), entry(1)]);
        }
    }
}

/// Only a store with threads gets appends during a copy.
#[test]
fn a_copy_includes_the_appends_that_are_not_durable() {
    let directory = tempfile::tempdir().expect("it can be created");
    let open = || GroupStore::open(directory.path(), config()).expect("the log opens").0;
    let mut writer = Writer::new(open());
    let mut expected = idle_records();
    for index in 7..1_000 {
        writer.append(Record::Raft { replica: IDLE, record: entry(index) });
        expected.push(entry(index));
        if index % 20 == 0 {
            writer.sync();
        }
    }
    // The second sync may begin to free the front. A save waits for the earlier work.
    for _ in 0..2 {
        writer.sync();
        block_on(writer.store.save_mark()).expect("the disk works");
    }
    assert!(writer.store.wal().first_index().0 > 4);
    drop(writer);
    assert_eq!(live(&open()), expected);
}

/// Without the closing record, the replica would look like one that has never voted.
#[test]
fn a_corrupted_end_of_the_only_copy_is_refused() {
    let disk = Memory::new();
    let mut writer = Writer::new(open(&disk));
    writer.fill();
    writer.sync();
    writer.store.wal().clone().abandon();
    drop(writer);
    corrupt_last_record(&disk);
    let replicas = GroupStore::open_inline(disk, config()).map(|(store, _)| store.replicas());
    assert!(replicas.is_err(), "{replicas:?}");
}

#[test]
fn a_snapshot_keeps_only_the_entries_that_continue_it() {
    for (term, rest) in [(1, vec![entry(6)]), (2, vec![])] {
        let disk = Memory::new();
        let mut writer = Writer::new(open(&disk));
        writer.append(Record::Raft { replica: IDLE, record: voted(2) });
        writer.append(Record::Raft { replica: IDLE, record: snapshot(5, term) });
        writer.sync();
        drop(writer);
        assert_eq!(live(&open(&disk)), [vec![voted(2), snapshot(5, term)], rest].concat());
    }
}

#[test]
fn a_replica_that_begins_after_a_snapshot_is_restored_there() {
    let store = open(&Memory::new());
    let config = raft::Config::new(IDLE.member());
    let now = Instant::default();
    let made = Raft::after_snapshot(config.clone(), (meta(9, 4), "s".into()), Index(9), 1, now);
    let mut raft = made.expect("it is valid");
    while let Some(Output::Persist { write, record }) = raft.poll_output() {
        store.append(write, Record::Raft { replica: IDLE, record }).expect("the log is open");
    }
    let restored = store.restore(config, Index(9), 2, now).expect("it is intact");
    assert_eq!(restored.map(|it| it.status()), Some(raft.status()));
    assert_eq!(raft.status().start_index, Index(9));
    assert_eq!(raft.status().term, Term(4));
}

#[test]
fn records_have_the_documented_format() {
    let disk = Memory::new();
    let mut writer = Writer::new(open(&disk));
    let store = writer.store.clone();
    let read = |at| store.wal().read(quorate_wal::Index(at)).expect("it works").expect("it exists");
    assert_eq!(read(1), stored(1, &voted(1)));
    assert_eq!(read(2), stored(2, &snapshot(4, 1)));
    writer.fill();
    writer.append(Record::Removed(IDLE));
    writer.sync();
    let end = store.wal().next_index().0;
    let expected = [
        stored(3, &voted(1)),
        stored(4, &snapshot(4, 1)),
        stored(4, &entry(5)),
        stored(4, &entry(6)),
        stored(5, &voted(1)),
        vec![129, 0, 1, 0, 0, 0, 2, 0, 0, 0],
    ];
    assert_eq!(Vec::from_iter((end - 6..end).map(read)), expected);
    drop((writer, store));
    assert_eq!(open(&disk).replicas(), [BUSY]);
}

#[test]
fn neither_store_starts_from_the_log_of_the_other() {
    let disk = Memory::new();
    drop(Writer::new(open(&disk)));
    let (store, _) = RaftStore::inline_marked(disk.clone(), config()).expect("it reads nothing");
    assert!(store.restore(raft::Config::new(IDLE.member()), 1, Instant::default()).is_err());
    drop(store);
    assert_eq!(live(&open(&disk)), idle_records());

    let disk = Memory::new();
    let (store, _) = RaftStore::inline_marked(disk.clone(), config()).expect("it is new");
    store.append(WriteId(1), voted(1)).expect("the log is open");
    block_on(store.sync()).expect("the disk works");
    drop(store);
    let error = GroupStore::open_inline(disk, config()).expect_err("it is of another kind");
    assert!(format!("{error:?}").contains("version"), "{error:?}");
}
