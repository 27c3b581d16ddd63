//! Tests of the records that the store keeps, reads back and removes.

use std::sync::Arc;
use std::time::Duration;

use futures::executor::block_on;
use quorate_consensus::raft::{self, Answer, HardState, Query, Raft, Record, SnapshotMeta};
use quorate_consensus::{
    Entry, Index, Instant, LogId, Membership, NodeId, Payload, Protocol as _, Term,
};
use quorate_core::{Disk as _, Output, Storage as _, WriteId};
use quorate_raft_store::RaftStore;
use quorate_wal::{Ack, Batch, Config, Memory, OpenError, RecordStore, Recovery};

fn record(entries: &[(u64, u64)]) -> Record {
    let entry = |&(index, term): &(u64, u64)| Entry {
        index: Index(index),
        term: Term(term),
        payload: Payload::Data(vec![7; 100].into()),
    };
    Record::Entries(entries.iter().map(entry).collect())
}

fn voted(term: u64) -> Record {
    Record::HardState(HardState { term: Term(term), ..HardState::default() })
}

fn id(index: u64, term: u64) -> LogId {
    LogId { term: Term(term), index: Index(index) }
}

/// A snapshot in two pieces of 10 bytes.
fn snapshot(last: LogId) -> [Record; 2] {
    [(0, false), (10, true)].map(|(offset, is_last)| Record::SnapshotChunk {
        meta: SnapshotMeta { last, membership: Arc::default(), writer: NodeId(1) },
        offset,
        data: vec![1; 10].into(),
        last: is_last,
    })
}

fn read(store: &RaftStore<Memory>, from: u64, end: u64, max_bytes: usize) -> Vec<(u64, u64)> {
    let query = Query::Entries { range: Index(from)..Index(end), max_bytes };
    match block_on(store.fetch(query)).expect("the log is readable") {
        Answer::Entries(entries) => {
            entries.iter().map(|entry| (entry.index.0, entry.term.0)).collect()
        }
        _ => Vec::new(),
    }
}

fn open(disk: &Memory) -> RaftStore<Memory> {
    let mut config = Config::default();
    config.segment_bytes = 1 << 10;
    let opened = RecordStore::open_on(disk.clone(), config);
    RaftStore::inline(opened.expect("the log opens").0)
}

fn write(store: &RaftStore<Memory>, records: impl IntoIterator<Item = Record>) {
    for (write, record) in (1..).map(WriteId).zip(records) {
        store.append(write, record).expect("the log is writable");
    }
    let last = block_on(store.sync()).expect("the disk works");
    block_on(store.compact(last)).expect("the disk works");
}

fn replay(store: &RaftStore<Memory>) -> Vec<Record> {
    store.replay().collect::<Result<_, _>>().expect("the log is readable")
}

#[test]
fn records_before_a_snapshot_are_removed_and_the_others_survive_a_restart() {
    let disk = Memory::new();
    let store = open(&disk);
    let mut records = vec![voted(1)];
    records.extend((0..10).map(|at| record(&[(2 * at + 1, 1), (2 * at + 2, 1)])));
    records.extend(snapshot(id(18, 1)));
    records.push(Record::Compact { first_index: Index(16) });
    records.extend([voted(3), record(&[(20, 3), (21, 3)])]);
    write(&store, records);
    let kept = [(15, 1), (16, 1), (17, 1), (18, 1), (19, 1), (20, 3), (21, 3)];
    let check = |store: &RaftStore<Memory>| {
        assert_eq!(read(store, 14, 15, 10_000), [], "the entry is removed");
        assert_eq!(read(store, 15, 22, 10_000), kept);
        let query = |offset| Query::Snapshot { last: id(18, 1), offset, max_bytes: 100 };
        let piece = |offset| block_on(store.fetch(query(offset))).expect("a readable log");
        let half = vec![1; 5].into();
        assert_eq!(piece(5), Answer::Snapshot { data: half, last: false });
        assert_eq!(piece(10), Answer::Snapshot { data: vec![1; 10].into(), last: true });
    };
    check(&store);
    assert!(quorate_wal::Index(1) < store.records().wal().first_index(), "no segment removed");
    drop(store);
    let store = open(&disk);
    let replayed = replay(&store);
    let compact = Record::Compact { first_index: Index(15) };
    assert_eq!(replayed[..3], [voted(1), compact, record(&[(15, 1), (16, 1)])]);
    assert!(replayed.contains(&voted(3)));
    check(&store);
}

#[test]
fn the_state_of_the_log_keeps_its_format_and_no_other_is_read() {
    let disk = Memory::new();
    let store = open(&disk);
    let compact = Record::Compact { first_index: Index(3) };
    let records = [voted(7), voted(9), record(&[(1, 1), (2, 1)]), record(&[(3, 1), (4, 1)])];
    write(&store, records.into_iter().chain(snapshot(id(4, 1))).chain([compact.clone()]));
    // The first index, the position of its record, and a hard state with the term 9.
    let stored = [&[3, 4].map(u64::to_le_bytes).concat()[..], &[1, 1, 0, 0, 9], &[0; 23]].concat();
    assert_eq!(store.records().wal().state(), stored);
    drop(store);
    assert_eq!(replay(&open(&disk))[..2], [voted(9), compact]);

    let mut newer = stored.clone();
    newer[16] = 2;
    for state in [newer, stored[..20].to_vec(), [&stored[..], &[0]].concat()] {
        let batch = Batch::new().set_state(state);
        open(&disk).records().wal().write(batch).and_then(Ack::wait).expect("the disk works");
        let error = open(&disk).replay().find_map(Result::err).expect("the state is unreadable");
        assert!(error.to_string().contains("a newer version"), "{error}");
    }
}

#[test]
fn a_snapshot_without_its_first_piece_is_not_replayed() {
    let disk = Memory::new();
    let store = open(&disk);
    let [begin, end] = snapshot(id(2, 1));
    let records = [record(&[(1, 1), (2, 1)]), begin, record(&[(3, 1), (4, 1)]), end];
    let newer = snapshot(id(4, 1));
    let compact = Record::Compact { first_index: Index(3) };
    write(&store, records.into_iter().chain(newer.clone()).chain([compact.clone()]));
    drop(store);
    let replayed = replay(&open(&disk));
    assert_eq!(replayed[1..3], [compact.clone(), record(&[(3, 1), (4, 1)])]);
    assert_eq!(replayed[3..5], newer);
    assert_eq!(replayed[5..], [compact]);
}

#[test]
fn a_snapshot_that_the_log_does_not_contain_replaces_all_entries() {
    let disk = Memory::new();
    let store = open(&disk);
    write(&store, [voted(2), record(&[(1, 1), (2, 1), (3, 1)])]);
    drop(store);
    let store = open(&disk);
    replay(&store);
    write(&store, snapshot(id(3, 2)).into_iter().chain([record(&[(4, 2)])]));
    assert_eq!(read(&store, 1, 4, 10_000), []);
    assert_eq!(read(&store, 4, 5, 10_000), [(4, 2)]);
}

#[test]
fn replaced_entries_are_not_read_before_and_after_a_restart() {
    let disk = Memory::new();
    let store = open(&disk);
    let records = [
        record(&[(1, 1), (2, 1)]),
        record(&[(3, 1), (4, 1), (5, 1)]),
        record(&[(4, 2)]),
        record(&[(5, 2), (6, 2)]),
    ];
    write(&store, records.clone());
    let all = [(1, 1), (2, 1), (3, 1), (4, 2), (5, 2), (6, 2)];
    let check = |store: &RaftStore<Memory>| {
        assert_eq!(read(store, 1, 7, 10_000), all);
        assert_eq!(read(store, 3, 5, 10_000), [(3, 1), (4, 2)]);
        assert_eq!(read(store, 2, 7, 0), [(2, 1)], "at least one");
        assert_eq!(read(store, 2, 7, 270), [(2, 1), (3, 1)]);
        assert_eq!(read(store, 7, 9, 270), []);
    };
    check(&store);
    drop(store);
    let store = open(&disk);
    assert_eq!(replay(&store), records);
    check(&store);
}

fn restore(store: &RaftStore<Memory>) -> Result<Option<Raft>, raft::OpenError> {
    store.restore(raft::Config::new(NodeId(1)), 7, Instant::default())
}

/// Runs a cluster of one node until it has committed `count` entries.
fn run(disk: &Memory, count: u64) {
    let store = open(disk);
    let founders = Membership::of([NodeId(1)]);
    let mut now = Instant::default();
    let mut raft = match restore(&store).expect("the log is undamaged") {
        Some(raft) => raft,
        None => Raft::new(raft::Config::new(NodeId(1)), founders, 7, now).expect("it is a member"),
    };
    while raft.status().commit_index < Index(count) {
        now = raft.poll_timeout().expect("a node always has a deadline").max(now);
        raft.handle_timeout(now);
        // It is refused until the node has elected itself.
        _ = raft.propose(now, vec![7; 100].into());
        while let Some(output) = raft.poll_output() {
            if let Output::Persist { write, record } = output {
                store.append(write, record).expect("memory has room");
                raft.handle_persisted(now, block_on(store.sync()).expect("memory does not fail"));
            }
        }
    }
}

#[test]
fn a_node_continues_where_it_was() {
    let disk = Memory::new();
    assert!(restore(&open(&disk)).expect("the log is empty").is_none());
    run(&disk, 10);
    let raft = restore(&open(&disk)).expect("the log is undamaged").expect("it has records");
    let status = raft.status();
    assert!(Index(10) <= status.last_index && status.term == Term(1), "{status:?}");
    run(&disk, 20);
}

#[test]
fn a_damaged_log_restores_no_node() {
    let disk = Memory::new();
    run(&disk, 40);
    let first = disk.list().expect("memory does not fail").into_iter().min().expect("a segment");
    let mut content = disk.content(&first).expect("the file exists");
    let middle = content.len() / 2;
    content[middle] ^= 1;
    disk.set_content(&first, content);
    let mut config = Config::default();
    config.verify_sealed = true;
    let refused = RecordStore::<Record, _>::open_on(disk.clone(), config.clone());
    assert!(matches!(refused, Err(OpenError::Corrupt(_))), "{refused:?}");
    config.recovery = Recovery::Salvage;
    let opened = RecordStore::open_on(disk, config).expect("the rest is readable");
    let restored = restore(&RaftStore::inline(opened.0));
    assert!(matches!(restored, Err(raft::OpenError::Storage(_))), "{restored:?}");
}

#[test]
fn an_invalid_configuration_is_refused() {
    let disk = Memory::new();
    run(&disk, 1);
    let mut config = raft::Config::new(NodeId(1));
    config.heartbeat_interval = Duration::ZERO;
    let restored = open(&disk).restore(config, 7, Instant::default());
    assert!(matches!(restored, Err(raft::OpenError::Restore(_))), "{restored:?}");
}

#[test]
fn a_folder_that_another_process_uses_is_refused() {
    let folder = tempfile::tempdir().expect("a new folder");
    let (store, _) = RaftStore::open(folder.path(), Config::default()).expect("it is empty");
    let second = RaftStore::open(folder.path(), Config::default());
    assert!(matches!(second, Err(OpenError::Locked { .. })), "{second:?}");
    drop(store);
    RaftStore::open(folder.path(), Config::default()).expect("it is closed");
}
