//! Two processes on one log, as in a rolling deploy.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::error::Error as _;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use futures::future::{Either, join, join_all, select};
use parking_lot::Mutex;
use quorate_core::{Storage, StorageError, WriteId};
use quorate_transactions::saga::{
    Config, Executor, Outcome, Record, SagaId, Sagas, StepError, Task,
};
use quorate_transport::DriveError;

use super::{ID, Machine, succeed, trips};

/// A table in a database that all processes can read and write.
#[derive(Default)]
struct Table {
    machine: Machine,
    rows: Mutex<Vec<Record>>,
    /// Whether the table refuses a sequence number that it has.
    has_unique_key: bool,
    rows_read: AtomicUsize,
}

/// The storage of one process. A sync takes 10 ms.
struct Connection<'a> {
    table: &'a Table,
    unsynced: Mutex<Vec<(WriteId, Record)>>,
}

impl Storage<Record> for Connection<'_> {
    type Query = Infallible;
    type Answer = Infallible;

    fn replay(&self) -> impl Iterator<Item = Result<Record, StorageError>> {
        let rows = self.table.rows.lock().clone();
        self.table.rows_read.fetch_add(rows.len(), Ordering::Relaxed);
        rows.into_iter().map(Ok)
    }

    fn append(&self, write: WriteId, record: Record) -> Result<(), StorageError> {
        self.unsynced.lock().push((write, record));
        Ok(())
    }

    async fn sync(&self) -> Result<WriteId, StorageError> {
        let batch = std::mem::take(&mut *self.unsynced.lock());
        self.table.machine.sleep_millis(10).await;
        let mut rows = self.table.rows.lock();
        let mut durable = WriteId(0);
        for (write, record) in batch {
            let last = rows.last().and_then(Record::sequence);
            if self.table.has_unique_key && record.sequence() <= last {
                return Err(StorageError::failed("duplicate key"));
            }
            rows.push(record);
            durable = write;
        }
        Ok(durable)
    }

    async fn fetch(&self, query: Infallible) -> Result<Infallible, StorageError> {
        match query {}
    }

    async fn compact(&self, _: WriteId) -> Result<(), StorageError> {
        Ok(())
    }
}

impl Table {
    /// Runs a process until `test` has ended. Returns its result, and why the process has stopped.
    async fn process<T, F: Future<Output = Result<Bytes, StepError>> + Send>(
        &self,
        config: Config,
        act: impl Fn(Task) -> F + Send + Sync,
        test: impl AsyncFnOnce(Sagas) -> T,
    ) -> (T, Option<String>) {
        let storage = Connection { table: self, unsynced: Mutex::default() };
        let (sagas, running) =
            Sagas::over(config, storage, self.machine.time.timer(), act).unwrap();
        match select(Box::pin(running), pin!(test(sagas))).await {
            Either::Left((ended, test)) => (test.await, ended.err().as_ref().map(cause)),
            Either::Right((result, _)) => (result, None),
        }
    }
}

fn cause(error: &DriveError) -> String {
    error.source().unwrap().to_string()
}

/// Both processes are asked for the same five trips. Only the second one finds the hotel full.
/// Returns why each has stopped.
fn deploy(table: &Table, configs: [Config; 2], delay_millis: u64) -> [Option<String>; 2] {
    let machine = &table.machine;
    let effects = Mutex::new(BTreeMap::<_, Vec<_>>::new());
    let process = async |config, is_second: bool| {
        machine.sleep_millis(if is_second { delay_millis } else { 0 }).await;
        let act = async |task: Task| {
            if task.is_undo() || task.step() == "card" {
                effects.lock().entry(task.saga()).or_default().push(task.is_undo());
            }
            machine.sleep_millis(20).await;
            let is_full = is_second && task.step() == "hotel" && !task.is_undo();
            if is_full { Err(StepError::Refused("full".into())) } else { succeed(task).await }
        };
        let test = async |sagas: Sagas| {
            let caller = async |id: u64| {
                machine.sleep_millis(35 * id).await;
                sagas.start(SagaId(id.into()), "trip", "").await.ok()
            };
            let outcomes = join_all((0..5).map(caller)).await;
            // A replaced process finds out at its next write.
            machine.sleep(1).await;
            _ = sagas.start(SagaId(100 + u128::from(is_second)), "trip", "").await;
            outcomes
        };
        table.process(config, act, test).await
    };
    let [first, second] = configs;
    let (first, second) = machine.time.run(join(process(first, false), process(second, true)));
    for (id, undos) in effects.lock().iter() {
        assert!(undos.iter().all(|it| *it == undos[0]), "{id:?} is both charged and cancelled");
    }
    let mut config = trips();
    config.owner = 2;
    let successor = Executor::new(config, table.rows.lock().clone(), machine.time.now()).unwrap();
    assert_eq!(successor.parked().count(), 0);
    for (id, told) in (0..).zip(first.0.iter().zip(&second.0)) {
        for outcome in [told.0, told.1].into_iter().flatten() {
            assert_eq!(successor.progress(SagaId(id)).unwrap().outcome(), Some(outcome));
        }
    }
    [first.1, second.1]
}

#[test]
fn of_two_processes_with_the_default_owner_exactly_one_stops() {
    for (has_unique_key, cause) in [(false, REPLACED), (true, "duplicate key")] {
        let mut stopped = [0, 0];
        for delay_millis in (0..300).step_by(3) {
            let table = Table { has_unique_key, ..Table::default() };
            let mut config = trips();
            config.rereads_log = !has_unique_key;
            let causes = deploy(&table, [config.clone(), config], delay_millis);
            assert_eq!(Vec::from_iter(causes.iter().flatten()), [cause], "{delay_millis} ms");
            stopped[usize::from(causes[1].is_some())] += 1;
        }
        assert!(!stopped.contains(&0), "each process wins sometimes: {stopped:?}");
    }
}

#[test]
fn a_greater_owner_stops_the_process_before_it() {
    for delay_millis in (0..300).step_by(3) {
        let mut greater = trips();
        greater.owner = 2;
        let [first, _] = deploy(&Table::default(), [trips(), greater], delay_millis);
        assert_eq!(first.as_deref(), Some(REPLACED), "{delay_millis} ms");
    }
}

#[test]
fn a_process_whose_successor_has_compacted_the_log_stops() {
    let table = Table::default();
    let (_, cause) = table.machine.time.run(table.process(trips(), succeed, async |idle| {
        table.machine.sleep(1).await;
        let mut config = trips();
        config.rewrite_after = 0;
        let successor = async |sagas: Sagas| {
            sagas.start(ID, "trip", "").await.unwrap();
            table.machine.sleep(1).await;
        };
        table.process(config, succeed, successor).await;
        table.rows.lock().drain(..3);
        idle.start(SagaId(2), "trip", "").await.unwrap_err()
    }));
    assert_eq!(cause.as_deref(), Some(REPLACED));
}

#[test]
fn a_long_log_is_read_in_proportion_to_the_syncs_and_still_stops_its_process() {
    let table = Table::default();
    let (count, cause) = table.machine.time.run(table.process(trips(), succeed, async |sagas| {
        for id in 0..400 {
            assert!(matches!(sagas.start(SagaId(id), "trip", "").await, Ok(Outcome::Done(_))));
        }
        // Each saga has three syncs, each of which pays for 256 records and its 10 ms for 20.
        assert!(table.rows_read.load(Ordering::Relaxed) < 401 * 3 * (256 + 20) * 11 / 10);
        table.process(trips(), succeed, async |_| table.machine.sleep_millis(20).await).await;
        let mut count = 0;
        while count < 100 && sagas.start(SagaId(400 + count), "trip", "").await.is_ok() {
            count += 1;
        }
        count
    }));
    assert_eq!((count <= 3, cause.as_deref()), (true, Some(REPLACED)));
}

#[test]
fn the_log_is_replayed_once_if_the_settings_say_so() {
    let table = Table::default();
    let mut config = trips();
    config.rereads_log = false;
    table.machine.time.run(table.process(config, succeed, super::start));
    assert_eq!(table.rows_read.load(Ordering::Relaxed), 0);
}

const REPLACED: &str =
    "another process has taken over the log of the sagas: run one process for each log";
