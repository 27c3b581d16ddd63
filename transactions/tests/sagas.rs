//! `Sagas`, in virtual time on a simulated disk.

mod load;
mod operators;
mod services;
mod shared_log;

use std::io::ErrorKind;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{Either, join, join_all, pending, select};
use parking_lot::Mutex;
use quorate_core::{Certainty as _, Timer as _};

use quorate_sim::{Disk, Op, VirtualTime};
use quorate_transactions::saga::{
    Config, Definition, OpenError, Outcome, Record, Resolution, SagaId, Sagas, StepError, Task,
};
use quorate_wal::RecordStore;

const ID: SagaId = SagaId(1);

/// A machine, with the tasks that have begun on it.
#[derive(Default)]
struct Machine {
    time: VirtualTime,
    disk: Disk,
    tasks: Mutex<Vec<String>>,
}

impl Machine {
    fn store<R: quorate_core::Wire>(&self) -> RecordStore<R, Disk> {
        let mut config = quorate_wal::Config::default();
        config.segment_bytes = 1 << 16;
        RecordStore::open_inline(self.disk.clone(), config).unwrap().0
    }

    /// Runs `test` with the saga `trip`, and then crashes.
    fn run<T, F>(
        &self,
        act: impl Fn(Task) -> F + Send + Sync,
        test: impl AsyncFnOnce(Sagas) -> T,
    ) -> T
    where
        F: Future<Output = Result<Bytes, StepError>> + Send,
    {
        let mut config = trips();
        config.max_open = 2000;
        self.run_with(config, act, test)
    }

    fn run_with<T, F>(
        &self,
        config: Config,
        act: impl Fn(Task) -> F + Send + Sync,
        test: impl AsyncFnOnce(Sagas) -> T,
    ) -> T
    where
        F: Future<Output = Result<Bytes, StepError>> + Send,
    {
        let noted = |task: Task| {
            let direction = if task.is_undo() { "-" } else { "+" };
            self.tasks.lock().push(format!("{direction}{}", task.step()));
            act(task)
        };
        let (sagas, running) = Sagas::over(config, self.store(), self.time.timer(), noted).unwrap();
        let mut running = Box::pin(running);
        let result = self.time.run(async {
            match select(&mut running, pin!(test(sagas))).await {
                Either::Left((ended, test)) => {
                    assert!(ended.is_err(), "only a failure ends the driver");
                    test.await
                }
                Either::Right((result, _)) => result,
            }
        });
        self.disk.crash_losing_unsynced();
        result
    }

    async fn sleep(&self, seconds: u64) {
        self.sleep_millis(1000 * seconds).await;
    }

    async fn sleep_millis(&self, millis: u64) {
        self.time.timer().sleep_until(self.time.now() + Duration::from_millis(millis)).await;
    }

    fn take_tasks(&self) -> String {
        std::mem::take(&mut *self.tasks.lock()).join(" ")
    }
}

/// Returns the default settings for a saga that books a trip.
fn trips() -> Config {
    let trip = Definition::new("trip").step("flight", &[]).step("hotel", &[]);
    Config::new([trip.pivot("card", &["flight", "hotel"])])
}

async fn start(sagas: Sagas) -> Outcome {
    sagas.start(ID, "trip", "").await.unwrap()
}

async fn succeed(_: Task) -> Result<Bytes, StepError> {
    Ok("booked".into())
}

#[test]
fn independent_steps_run_at_the_same_time_and_all_callers_get_the_outcome() {
    let machine = Machine::default();
    let act = async |task| {
        machine.sleep(10).await;
        succeed(task).await
    };
    let outcomes = machine.run(act, async |sagas| join(start(sagas.clone()), start(sagas)).await);
    assert_eq!(outcomes, (Outcome::Done("booked".into()), Outcome::Done("booked".into())));
    assert_eq!(machine.time.now().to_string(), "20s");
    assert_eq!(machine.run(succeed, start), outcomes.0);
    assert_eq!(machine.take_tasks(), "+flight +hotel +card");
}

#[test]
fn a_step_that_panics_hangs_or_says_too_much_is_repeated_and_then_undone() {
    for fault in ["panic at the call", "panic", "hang", "too long"] {
        let machine = Machine::default();
        let act = |task: Task| {
            let is_faulty = task.step() == "hotel" && !task.is_undo();
            assert!(!is_faulty || fault != "panic at the call");
            async move {
                match fault {
                    _ if !is_faulty => succeed(task).await,
                    "panic" => panic!("the step has a bug"),
                    "hang" => pending().await,
                    _ => Ok(vec![0; 2 << 20].into()),
                }
            }
        };
        assert_eq!(machine.run(act, start), Outcome::Undone("no attempt is left for hotel".into()));
        // The timeouts of 1, 2, 4, 8 and 16 minutes count as 31 attempts.
        let attempts = "+hotel ".repeat(if fault == "hang" { 5 } else { 25 });
        assert_eq!(machine.take_tasks(), format!("+flight {attempts}-flight -hotel"));
    }
}

#[test]
fn an_open_saga_continues_after_a_crash_without_a_caller() {
    let machine = Machine::default();
    let act =
        async |it: Task| if it.step() == "hotel" { pending().await } else { succeed(it).await };
    machine.run(act, async |sagas| _ = select(pin!(start(sagas)), pin!(machine.sleep(1))).await);
    let progress = machine.run(succeed, async |sagas| {
        machine.sleep(1).await;
        sagas.progress(ID).await.unwrap().unwrap()
    });
    assert_eq!(progress.outcome(), Some(&Outcome::Done("booked".into())));
    assert_eq!(machine.take_tasks(), "+flight +hotel +hotel +card");
}

#[test]
fn a_cancellation_is_durable_when_its_caller_continues() {
    let machine = Machine::default();
    let cancel = async |sagas: Sagas| {
        _ = select(pin!(start(sagas.clone())), pin!(machine.sleep(1))).await;
        sagas.cancel(ID).await.unwrap();
    };
    machine.run(|_| pending(), cancel);
    assert_eq!(machine.run(succeed, start), Outcome::Undone("cancelled".into()));
    assert_eq!(machine.take_tasks(), "+flight +hotel +flight +hotel -flight -hotel");
}

#[test]
fn an_operator_finds_and_resumes_a_parked_saga() {
    let act = async |task: Task| match (task.step(), task.is_undo()) {
        ("card", _) => Err(StepError::Refused("declined".into())),
        ("hotel", true) => Err(StepError::Unknown),
        _ => succeed(task).await,
    };
    Machine::default().run(act, async |sagas| {
        assert_eq!(start(sagas.clone()).await, Outcome::Parked);
        assert_eq!(sagas.parked().await, Ok(vec![ID]));
        assert!(sagas.cancel(ID).await.unwrap_err().is_definite());
        sagas.resume(ID, Resolution::Skip).await.unwrap();
        assert_eq!(start(sagas).await, Outcome::Undone("declined".into()));
    });
}

#[test]
fn a_failed_storage_ends_the_driver_and_leaves_the_outcome_unknown() {
    let machine = Machine::default();
    let act = |task| {
        machine.disk.fail(Op::Sync, 1, ErrorKind::Other);
        succeed(task)
    };
    machine.run(act, async |sagas| {
        assert!(!sagas.start(ID, "trip", "").await.unwrap_err().is_definite());
        assert!(sagas.start(SagaId(2), "trip", "").await.unwrap_err().is_definite());
    });
    machine.disk.fail_no_more();
    assert_eq!(machine.run(succeed, start), Outcome::Done("booked".into()));
}

#[test]
fn sagas_wait_while_the_disk_is_full() {
    let machine = Machine::default();
    machine.run(succeed, async |sagas| {
        machine.disk.set_capacity(0);
        let mut started = pin!(sagas.start(ID, "trip", vec![0; 1 << 17]));
        assert!(matches!(select(&mut started, pin!(machine.sleep(5))).await, Either::Right(_)));
        assert_eq!(machine.take_tasks(), "");
        assert_eq!(sagas.is_storage_full().await, Ok(true));
        machine.disk.clear_capacity();
        assert_eq!(started.await, Ok(Outcome::Done("booked".into())));
        assert_eq!(sagas.is_storage_full().await, Ok(false));
    });
}

#[test]
fn no_result_is_lost_while_callers_fill_the_queue_of_commands() {
    let machine = Machine::default();
    machine.run(succeed, async |sagas| {
        let caller = async |id| loop {
            match sagas.start(SagaId(id), "trip", "").await {
                Ok(outcome) => break outcome,
                Err(_) => machine.sleep(1).await,
            }
        };
        let outcomes = join_all((0..5000).map(caller)).await;
        assert!(outcomes.iter().all(|it| *it == Outcome::Done("booked".into())));
    });
    assert_eq!(machine.tasks.lock().len(), 15_000);
}

#[test]
fn a_log_of_another_kind_is_refused() {
    let machine = Machine::default();
    let other = machine.store::<u64>();
    quorate_core::Storage::append(&other, quorate_core::WriteId(1), 7).unwrap();
    other.close().unwrap();
    let opened =
        Sagas::over(Config::new([]), machine.store::<Record>(), machine.time.timer(), succeed);
    assert!(matches!(opened, Err(OpenError::Storage(_))));
}
