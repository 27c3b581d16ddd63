//! A disk on a storage of records, under crashes and failures.

use std::convert::Infallible;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::{Arc, Barrier};

use bytes::Bytes;
use futures::FutureExt as _;
use parking_lot::Mutex;
use quorate_core::{Disk as _, File, SplitMix64, Storage, StorageError, WriteId};
use quorate_sim::kit;
use quorate_wal::{Config, Journal, Memory, Wal};

use crate::small::{config, read_all};

/// A storage that keeps compacted records, so that tests can choose the survivors of a crash.
#[derive(Clone, Default)]
struct Tape(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    former: Vec<Bytes>,
    records: Vec<Bytes>,
    synced: usize,
    /// The records of each checkpoint that has led to a compaction.
    checkpoints: Vec<std::ops::Range<usize>>,
    next_error: Option<StorageError>,
    is_in_doubt: bool,
    marks: usize,
}

impl Storage<Bytes> for Tape {
    type Query = Infallible;
    type Answer = Infallible;

    fn replay(&self) -> impl Iterator<Item = Result<Bytes, StorageError>> {
        self.0.lock().former.clone().into_iter().map(Ok)
    }

    fn append(&self, write: WriteId, record: Bytes) -> Result<(), StorageError> {
        assert!(record.len() <= 1 << 20);
        let mut state = self.0.lock();
        state.records.push(record);
        assert_eq!(write.0, state.records.len() as u64);
        Ok(())
    }

    async fn sync(&self) -> Result<WriteId, StorageError> {
        let mut state = self.0.lock();
        state.next_error.take().map_or(Ok(()), Err)?;
        state.synced = state.records.len();
        Ok(WriteId(state.synced as u64))
    }

    async fn fetch(&self, query: Infallible) -> Result<Infallible, StorageError> {
        match query {}
    }

    async fn compact(&self, before: WriteId) -> Result<(), StorageError> {
        let mut state = self.0.lock();
        let kept = usize::try_from(before.0 - 1).expect("it is small")..state.synced;
        assert!(!kept.is_empty(), "the write is not durable");
        state.checkpoints.push(kept);
        Ok(())
    }

    fn is_in_doubt(&self) -> bool {
        self.0.lock().is_in_doubt
    }

    async fn save_mark(&self) -> Result<(), StorageError> {
        self.0.lock().marks += 1;
        Ok(())
    }
}

impl Tape {
    fn of(former: Vec<Bytes>) -> Self {
        Self(Arc::new(Mutex::new(State { former, ..State::default() })))
    }

    fn try_open(&self) -> io::Result<Journal<Self>> {
        Journal::open(self.clone(), poll_once, || Err(ErrorKind::Interrupted.into()))
    }

    fn open(&self) -> Journal<Self> {
        self.try_open().expect("the records are complete")
    }

    fn crash(&self) -> Self {
        let state = self.0.lock();
        Self::of(match state.checkpoints.last() {
            Some(last) => state.records[last.start..state.synced].to_vec(),
            None => [&state.former, &state.records[..state.synced]].concat(),
        })
    }
}

fn poll_once(future: Pin<&mut dyn Future<Output = ()>>) -> io::Result<()> {
    future.now_or_never().ok_or_else(|| ErrorKind::WouldBlock.into())
}

fn read(file: &impl File, offset: u64) -> Vec<u8> {
    let mut out = vec![9; 300_000];
    let count = file.read_at(offset, &mut out).expect("it is in memory");
    out.truncate(count);
    out
}

#[test]
fn a_journal_passes_the_disk_kit() {
    kit::disk::check(|| Tape::default().open()).expect_passed();
}

#[test]
fn a_sparse_file_equals_a_plain_one_through_restarts() {
    let mut random = SplitMix64::new(1);
    let model = Memory::new().create_new("a").unwrap();
    let mut tape = Tape::default();
    let mut file = tape.open().create_new("a").unwrap();
    for step in 1..=255 {
        let offset = random.below(150_000);
        let parts = [step, 0].map(|byte| vec![byte; 1 << random.below(17)]).concat();
        for file in [&file as &dyn File, &model] {
            if step % 5 == 0 { file.set_len(offset) } else { file.write_all_at(offset, &parts) }
                .unwrap();
        }
        file.sync_data().unwrap();
        tape = tape.crash();
        file = tape.open().open("a").unwrap();
        let offset = random.below(100_000);
        assert!(read(&file, offset) == read(&model, offset), "step {step}");
    }
}

#[test]
fn a_log_survives_a_crash_at_every_record() {
    let tape = Tape::default();
    let journal = tape.open();
    let garbage = journal.create_new("garbage").unwrap();
    let (wal, _) = Wal::open_on(journal, config()).unwrap();
    let written: Vec<_> = (1..30).map(|byte| Bytes::from(vec![byte; 150])).collect();
    let mut acked_at = Vec::new();
    for record in &written {
        garbage.write_all_at(0, &[1; 40_000]).unwrap();
        wal.append(record.clone()).unwrap().wait().unwrap();
        acked_at.push(tape.0.lock().synced);
    }

    let state = tape.0.lock();
    assert!(state.checkpoints.len() >= 2);
    let mut random = SplitMix64::new(1);
    for end in 0..=state.records.len() {
        for kept_tenths in [0, 5, 9, 10] {
            let first = state.checkpoints.iter().rfind(|it| it.end <= end).map_or(0, |it| it.start);
            let kept = (0..end).filter(|at| *at >= first || random.below(10) < kept_tenths);
            let crashed = Tape::of(kept.map(|at| state.records[at].clone()).collect());
            let (wal, _) = Wal::open_on(crashed.open(), config()).unwrap();
            let mut found = read_all(&wal);
            assert!(written.starts_with(&found));
            assert!(found.len() >= acked_at.partition_point(|at| *at <= end), "at {end}");

            wal.append("more").unwrap().wait().unwrap();
            found.push("more".into());
            assert_eq!(read_all(&Wal::open_on(crashed.crash().open(), config()).unwrap().0), found);
        }
    }
}

#[test]
fn zeros_and_overwrites_are_cheap() {
    let tape = Tape::default();
    let bytes = || tape.0.lock().records.iter().map(Bytes::len).sum::<usize>();
    let journal = tape.open();
    let (wal, _) = Wal::open_on(journal.clone(), Config::default()).unwrap();
    wal.append("tea").unwrap().wait().unwrap();
    let file = journal.create_new("a").unwrap();
    file.set_len(1 << 50).unwrap();
    assert!(bytes() < 1000, "{}", bytes());

    for _ in 0..10_000 {
        file.write_all_at(0, &[1; 100]).unwrap();
        file.sync_data().unwrap();
    }
    assert!(bytes() < 1_400_000);
    assert!(tape.crash().replay().count() < 2500);
    assert!((100..200).contains(&tape.0.lock().marks));
    file.write_all_at(0, &vec![1; 3 << 20]).unwrap();
}

#[test]
fn a_log_continues_once_there_is_room() {
    let tape = Tape::default();
    let barrier = Arc::new(Barrier::new(2));
    let paused = Arc::clone(&barrier);
    let pause = move || {
        paused.wait();
        paused.wait();
        Ok(())
    };
    let journal = Journal::open(tape.clone(), poll_once, pause).unwrap();
    let file = journal.create_new("a").unwrap();
    let (wal, _) = Wal::open_on(journal.clone(), config()).unwrap();

    tape.0.lock().next_error = Some(StorageError::Full);
    std::thread::scope(|scope| {
        scope.spawn(|| wal.append("one").unwrap().wait().unwrap());
        barrier.wait();
        let refused = file.write_all_at(0, b"x");
        let removed = journal.remove("a");
        barrier.wait();
        assert_eq!(refused.unwrap_err().kind(), ErrorKind::StorageFull);
        removed.unwrap();
    });
    wal.append("two").unwrap().wait().unwrap();
    assert_eq!(read_all(&Wal::open_on(tape.crash().open(), config()).unwrap().0), ["one", "two"]);
}

#[test]
fn a_failed_sync_is_final() {
    for error in [StorageError::failed("broken"), StorageError::Full] {
        let tape = Tape::default();
        let file = tape.open().create_new("a").unwrap();
        tape.0.lock().next_error = Some(error);
        for outcome in [file.sync_data(), file.sync_data(), file.write_all_at(0, b"x")] {
            assert_eq!(outcome.unwrap_err().kind(), ErrorKind::Other);
        }
    }
}

#[test]
fn a_replaced_file_does_not_change_its_successor() {
    let tape = Tape::default();
    let journal = tape.open();
    let [old, _] = ["a", "b"].map(|name| journal.create_new(name).unwrap());
    journal.rename("b", "a").unwrap();
    old.write_all_at(0, b"old").unwrap();
    journal.sync_dir().unwrap();
    assert_eq!(read(&tape.crash().open().open("a").unwrap(), 0), b"");
}

#[test]
fn stored_records_open_unless_they_are_missing_foreign_or_in_doubt() {
    let stored: [&'static [u8]; 9] = [
        b"QJ\x01\x05\0\0\0\0\0\0\0\x01\x05",
        b"QJ\x01\x06\0\0\0\0\0\0\0\x01\0\x01a",
        b"QJ\x01\x07\0\0\0\0\0\0\0\x01\0\x01c",
        b"QJ\x01\x08\0\0\0\0\0\0\0\x01\x06",
        b"QJ\x01\x09\0\0\0\0\0\0\0\0\x04\x01a\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0tea",
        b"QJ\x01\x0a\0\0\0\0\0\0\0\0\x03\x01a\x05\0\0\0\0\0\0\0",
        b"QJ\x01\x0b\0\0\0\0\0\0\0\0\x02\x01a\x01b",
        b"QJ\x01\x0c\0\0\0\0\0\0\0\0\x01\x01c",
        b"QJ\x02\x0d\0\0\0\0\0\0\0\0\x01\x01b",
    ];
    let tape = |kept: &[usize]| Tape::of(kept.iter().map(|at| stored[*at].into()).collect());
    let whole = tape(&[0, 1, 2, 3, 4, 5, 6, 7]);
    assert_eq!(whole.open().list().unwrap(), ["b"]);
    assert_eq!(read(&whole.open().open("b").unwrap(), 0), b"\0tea\0");

    whole.0.lock().is_in_doubt = true;
    for (tape, reason) in [
        (whole, "may have lost"),
        (tape(&[0, 1, 3]), "lost record 7"),
        (tape(&[0, 1, 2, 3, 5]), "lost record 9"),
        (tape(&[0, 1, 1]), "two writers"),
        (tape(&[8]), "newer version"),
    ] {
        let error = tape.try_open().unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}
