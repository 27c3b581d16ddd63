//! The rules of a leader's memory, with the order of all requests under control.

use quorate::internal::{Buffered, decode_result};
use quorate_clocks::Timestamp;
use quorate_consensus::Term;
use quorate_core::SplitMix64;
use quorate_redb::Redb;
use quorate_transactions::percolator::{Change, ClientId, Lock, Owner, Read, Response, Write};
use tempfile::TempDir;

use super::*;
use crate::Layout;
use crate::page::read_page;
use crate::state::ReplicaMeta;
use crate::transactions::Rows;
use crate::transactions::key_set::{Footprint, KeySet};
use crate::transactions::protocol::{Decision, OnePhaseCommit, Writer};
use crate::transactions::rows::{ORACLE_CELL, Oracle};

#[test]
fn later_readers_wait_for_a_reservation_until_its_commit() {
    let mut leader = Leader::new();
    let commit = leader.reserve(10, &[A, B]);

    assert_eq!(leader.read(&B, get(10)), Response::Nothing);
    let locked = Response::Locked(Lock { primary: Some(A), ..lock(10) });
    for read in [get(11), Read::Validate { owner: lock(5).owner, commit: at(11) }] {
        assert_eq!(leader.read(&B, read), locked);
        assert_eq!(leader.scan(B, read), [(B, locked.clone())]);
    }
    assert_eq!(leader.scan(A, Read::Validate { owner: commit.owner, commit: at(11) }), []);

    assert_eq!(leader.commit(&commit), Decision::Status(Response::Committed(at(11))));
    assert_eq!(leader.read(&B, get(11)), Response::Value(VALUE));
}

#[test]
fn a_commit_is_void_under_another_fence_unless_it_was_applied() {
    let changes: [fn(&mut ReplicaMeta); 3] = [
        |meta| meta.applied.term = Term(2),
        |meta| meta.descriptor.epoch += 1,
        |meta| meta.descriptor.id += 1,
    ];
    for change in changes {
        let mut leader = Leader::new();
        let applied = leader.reserve(10, &[A]);
        let late = leader.reserve(20, &[B]);
        leader.commit(&applied);

        change(&mut leader.meta);
        assert_eq!(leader.read(&B, get(30)), Response::Nothing);
        assert_eq!(leader.commit(&late), Decision::Fenced);
        assert_eq!(leader.read(&B, get(30)), Response::Nothing);
        assert_eq!(leader.commit(&applied), Decision::Status(Response::Committed(at(11))));
    }
}

#[test]
fn a_commit_with_a_key_of_another_range_writes_nothing() {
    let mut leader = Leader::new();
    let commit = leader.reserve(10, &[A, B]);
    leader.meta.descriptor.keys.end = Some(B);

    assert_eq!(leader.commit(&commit), Decision::Fenced);
    assert_eq!(leader.store.data.iter().count(), 0);
}

#[test]
fn a_reader_can_roll_back_the_reservation_of_a_dead_client() {
    let mut leader = Leader::new();
    let commit = leader.reserve(10, &[A, B]);
    leader.write(&A, Write::Abort { owner: commit.owner, now: at(99) });

    assert_eq!(leader.read(&B, get(99)), Response::Nothing);
    assert_eq!(leader.commit(&commit), Decision::Status(Response::RolledBack));
}

#[test]
fn a_late_copy_cannot_commit_after_a_conflict() {
    let mut leader = Leader::new();
    let commit = leader.reserve(10, &[A, B]);
    leader.write(&B, Write::Prewrite { lock: lock(5), value: None });
    assert_eq!(leader.commit(&commit), Decision::Conflict { key: B });

    leader.write(&B, Write::Unlock { owner: lock(5).owner });
    assert_eq!(leader.commit(&commit), Decision::Status(Response::RolledBack));
    assert_eq!(leader.scan(A, get(99)), []);
}

#[test]
fn a_window_ends_at_its_ceiling_with_its_term_and_with_a_tick() {
    let ends: [fn(&mut Leader); 3] = [
        |leader| assert_eq!(leader.issue(), Some(at(12))),
        |leader| leader.meta.applied.term = Term(2),
        |leader| leader.store_oracle(13),
    ];
    for end in ends {
        let mut leader = Leader::new();
        leader.store_oracle(10);
        leader.apply(&Bytes::new(), &RangeCommand::RaiseCeiling { ceiling: at(12) });
        assert_eq!(leader.issue(), Some(at(11)));

        end(&mut leader);
        assert_eq!(leader.issue(), None);
        leader.apply(&Bytes::new(), &RangeCommand::RaiseCeiling { ceiling: at(20) });
        assert!(leader.issue() > Some(at(12)));
    }
}

#[test]
fn a_snapshot_prefetches_no_key_that_is_reserved_or_in_another_range() {
    let mut leader = Leader::new();
    leader.meta.descriptor.keys.end = Some("c".into());
    leader.set(5, &A, Some(VALUE));
    leader.reserve(10, &[B]);
    leader.store_oracle(11);

    let response = leader.ask(LeaderRequest::Snapshot { keys: vec![A, B, "c".into()] });
    assert_eq!(
        response,
        LeaderResponse::Timestamp { at: at(11), rows: vec![(A, Response::Value(VALUE))] }
    );
}

#[test]
fn a_claim_waits_only_for_earlier_claims_that_conflict() {
    let mut queue = LockQueue::default();
    let mut claim = |id, reads: &[Bytes], writes: &[Bytes]| {
        let keys = Footprint { reads: KeySet::of_keys(reads), writes: KeySet::of_keys(writes) };
        queue.claim(Instant::default(), id, Duration::from_secs(1), keys)
    };
    assert_eq!(claim(1, &[A], &[]), LeaderResponse::Queued { ahead: 0 });
    assert_eq!(claim(2, &[A], &[B]), LeaderResponse::Queued { ahead: 0 });
    assert_eq!(claim(3, &[], &[A]), LeaderResponse::Queued { ahead: 2 });

    // A claim that grows keeps its place, so no waits form a cycle.
    assert_eq!(claim(1, &[A, B], &[]), LeaderResponse::Queued { ahead: 0 });
    assert_eq!(claim(2, &[A], &[B]), LeaderResponse::Queued { ahead: 1 });
}

#[test]
fn a_scan_agrees_with_the_reads_of_its_keys() {
    let mut leader = Leader::new();
    let mut random = SplitMix64::new(1);
    let mut below = |end: u64| random.next_u64() % end;
    let key = |number: u64| Bytes::copy_from_slice(&number.to_be_bytes()[6..]);

    for time in (10..500).step_by(2) {
        let first = below(64);
        match below(8) {
            0 | 1 => {
                for number in first.saturating_sub(30)..=first {
                    leader.set(time, &key(number), None);
                }
            }
            2 | 3 => leader.set(time, &key(first), Some(VALUE)),
            4 | 5 => {
                let commit = leader.reserve(time, &[key(first)]);
                leader.commit(&commit);
            }
            // Pairs lie in the store and in both buffers.
            _ => {
                leader.store.end_commit();
                leader.store.begin_commit();
            }
        }

        let validate = Read::Validate { owner: lock(time - below(9)).owner, commit: at(time) };
        for read in [get(time + 1), get(time - below(9)), validate] {
            let first = below(20);
            let mut expected =
                Vec::from_iter((first..64).map(|it| (key(it), leader.read(&key(it), read))));
            expected.retain(|(_, response)| *response != Response::Nothing);
            assert_eq!(leader.scan(key(first), read), expected, "{read}");
        }
    }
}

struct Leader {
    memory: LeaderMemory,
    store: Buffered,
    meta: ReplicaMeta,
    _directory: TempDir,
}

impl Leader {
    fn new() -> Self {
        let directory = TempDir::new().unwrap();
        let store =
            Buffered::open(Redb::new(), directory.path(), quorate::internal::Commits::Deferred)
                .unwrap();
        let mut meta = ReplicaMeta::default();
        meta.descriptor.epoch = 1;
        meta.applied.term = Term(1);
        Self { memory: LeaderMemory::default(), store, meta, _directory: directory }
    }

    /// Returns the commit for the reservation, one timestamp after `start`.
    fn reserve(&mut self, start: u64, keys: &[Bytes]) -> OnePhaseCommit {
        let response = self.ask(LeaderRequest::Reserve { lock: lock(start), keys: keys.to_vec() });
        let LeaderResponse::Reserved(fence) = response else { panic!("{response:?}") };
        let writes = keys.iter().map(|key| (key.clone(), Some(VALUE))).collect();
        OnePhaseCommit { fence, owner: lock(start).owner, at: at(start + 1), writes }
    }

    fn commit(&mut self, commit: &OnePhaseCommit) -> Decision {
        let (primary, _) = &commit.writes[0];
        Decision::from_bytes(self.apply(primary, &RangeCommand::Commit(commit.clone()))).unwrap()
    }

    fn issue(&mut self) -> Option<Timestamp> {
        match self.ask(LeaderRequest::Timestamp { wall_nanos: 0, writer: Writer::default() }) {
            LeaderResponse::Timestamp { at, .. } => Some(at),
            _ => None,
        }
    }

    fn store_oracle(&mut self, last: u64) {
        let value = Some(Oracle { last, ..Oracle::default() }.to_cell().freeze());
        let (_, mut rows) = self.parts();
        rows.change(b"", vec![Change { name: Bytes::from_static(&ORACLE_CELL), value }]);
    }

    fn set(&mut self, start: u64, key: &Bytes, value: Option<Bytes>) {
        self.write(key, Write::Prewrite { lock: lock(start), value });
        self.write(key, Write::Commit { owner: lock(start).owner, at: at(start + 1) });
    }

    fn write(&mut self, key: &Bytes, write: Write) {
        let (memory, rows) = self.parts();
        assert_eq!(memory.intercept(rows, key, &"a command of one row".into()), Ok(None));
        let (_, mut rows) = self.parts();
        rows.write(key, write).unwrap();
    }

    fn read(&mut self, key: &Bytes, read: Read) -> Response {
        let (memory, rows) = self.parts();
        memory.of(&rows).read(&rows, key, read).unwrap()
    }

    fn scan(&mut self, first: Bytes, read: Read) -> Vec<(Bytes, Response)> {
        let (memory, rows) = self.parts();
        let mut found = Vec::new();
        let mut next = Some(first);
        while let Some(start) = next {
            let page = memory.of(&rows).scan(&rows, KeyRange { start, end: None }, 3, read);
            let (page, _) = read_page::<Rows, ReadRow>(page.unwrap()).unwrap();
            found.extend(page.items.into_iter().map(|(key, Encoded(response))| (key, response)));
            next = page.next;
        }
        found
    }

    fn ask(&mut self, request: LeaderRequest) -> LeaderResponse {
        let (memory, rows) = self.parts();
        memory.serve(Instant::default(), &rows, &Bytes::new(), request).unwrap()
    }

    fn apply(&mut self, key: &Bytes, command: &RangeCommand) -> Bytes {
        let (memory, rows) = self.parts();
        let command = [SPAN_PREFIX, &command.to_bytes()].concat().into();
        decode_result(memory.intercept(rows, key, &command).unwrap().unwrap()).unwrap()
    }

    fn parts(&mut self) -> (&mut LeaderMemory, StoredRows<'_>) {
        let layout = Layout::ordered().for_state::<Rows>();
        (&mut self.memory, StoredRows { store: &mut self.store, meta: &self.meta, layout })
    }
}

fn lock(start: u64) -> Lock {
    Lock {
        owner: Owner { start: at(start), client: ClientId(start) },
        primary: None,
        expires: at(start + 50),
    }
}

fn get(snapshot: u64) -> Read {
    Read::Get { at: at(snapshot) }
}

fn at(time: u64) -> Timestamp {
    Timestamp::from_u64(time)
}

const A: Bytes = Bytes::from_static(b"a");
const B: Bytes = Bytes::from_static(b"b");
const VALUE: Bytes = Bytes::from_static(b"value");
