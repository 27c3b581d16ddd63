//! Handlers that answer "accepted", and operators who list and end sagas.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{Either, join, pending, select};
use quorate_core::Timer as _;
use quorate_transactions::saga::{
    Failure, Outcome, Resolution, SagaId, StartError, StepError, Task,
};
use quorate_transport::CallError;

use super::{ID, Machine, start, succeed, trips};

#[test]
fn a_submitted_saga_survives_a_crash_directly_after_the_answer() {
    let machine = Machine::default();
    machine.run(|_| pending(), async |sagas| sagas.submit(ID, "trip", "").await.unwrap());
    machine.run(succeed, async |sagas| {
        machine.sleep(1).await;
        let progress = sagas.progress(ID).await.unwrap().unwrap();
        assert_eq!(progress.outcome(), Some(&Outcome::Done("booked".into())));
        assert_eq!(sagas.submit(ID, "trip", "").await, Ok(()));
        let refused = Err(CallError::Refused(StartError::Mismatch));
        assert_eq!(sagas.submit(ID, "trip", "other").await, refused);
    });
}

#[test]
fn neither_a_submit_nor_its_repeat_returns_before_the_start_is_durable() {
    let machine = Machine::default();
    machine.run(succeed, async |sagas| {
        machine.sleep(1).await;
        machine.disk.set_capacity(0);
        let submit = || Box::pin(sagas.submit(ID, "trip", vec![0; 1 << 17]));
        let [mut first, mut repeat] = [submit(), submit()];
        let any = select(&mut first, &mut repeat);
        assert!(matches!(select(any, pin!(machine.sleep(5))).await, Either::Right(_)));
        machine.disk.clear_capacity();
        assert_eq!(join(first, repeat).await, (Ok(()), Ok(())));
    });
}

#[test]
fn an_operator_lists_and_ends_a_saga_whose_pivot_keeps_failing() {
    for failure in [Failure::Unknown, Failure::TimedOut, Failure::Panicked] {
        let machine = Machine::default();
        let act = async |task: Task| match failure {
            _ if task.step() != "card" || task.saga() != ID => succeed(task).await,
            Failure::TimedOut => pending().await,
            // Unlike `panic!`, this prints nothing.
            Failure::Panicked => std::panic::resume_unwind(Box::new(())),
            _ => Err(StepError::Unknown),
        };
        machine.run(act, async |sagas| {
            sagas.submit(ID, "trip", "").await.unwrap();
            sagas.start(SagaId(2), "trip", "").await.unwrap();
            machine.sleep(3600).await;
            let [open] = &sagas.open().await.unwrap()[..] else { panic!("one saga is open") };
            let attempts = machine.take_tasks().matches("+card").count() - 1;
            assert_eq!((open.id(), open.definition()), (ID, "trip"));
            assert_eq!((open.attempts("card") as usize, open.attempts("hotel")), (attempts, 0));
            assert_eq!([open.last_error("card"), open.last_error("hotel")], [Some(&failure), None]);

            sagas.park(ID).await.unwrap();
            machine.sleep(3600).await;
            sagas.resume(ID, Resolution::Undo).await.unwrap();
            assert_eq!(start(sagas.clone()).await, Outcome::Undone("cancelled".into()));
            assert_eq!(machine.take_tasks(), "-flight -hotel");
            assert_eq!(sagas.open().await, Ok(vec![]));
        });
    }
}

#[test]
fn a_task_that_waits_for_a_slot_does_not_run_after_its_saga_was_parked() {
    let machine = Machine::default();
    let mut config = trips();
    config.max_running_per_step = 1;
    let act = async |task: Task| {
        machine.sleep(if task.step() == "card" { 10 } else { 0 }).await;
        succeed(task).await
    };
    machine.run_with(config, act, async |sagas| {
        sagas.submit(SagaId(2), "trip", "").await.unwrap();
        sagas.submit(ID, "trip", "").await.unwrap();
        machine.sleep(1).await;
        sagas.park(ID).await.unwrap();
        sagas.start(SagaId(3), "trip", "").await.unwrap();
    });
    assert_eq!(machine.take_tasks().matches("+card").count(), 2);
}

#[test]
fn a_step_that_kills_its_process_is_parked_after_five_crashes() {
    for (fatal, resolution) in [("flight", Resolution::Undo), ("card", Resolution::Forward)] {
        let machine = Machine::default();
        let act = |task: Task| async move {
            if task.step() == fatal && !task.is_undo() {
                pending::<()>().await;
            }
            Ok(Bytes::new())
        };
        for _ in 0..20 {
            machine.run(act, async |sagas| {
                sagas.submit(ID, "trip", "").await.unwrap();
                let timer = machine.time.timer();
                timer.sleep_until(timer.now() + Duration::from_secs(1)).await;
            });
        }

        let outcome = machine.run(act, async |sagas| {
            assert_eq!(sagas.parked().await.unwrap(), [ID]);
            sagas.resume(ID, resolution).await.unwrap();
            sagas.start(ID, "trip", "").await.unwrap()
        });
        assert_eq!(matches!(outcome, Outcome::Done(_)), resolution == Resolution::Forward);
        let count = |sign| {
            machine.tasks.lock().iter().filter(|it| **it == format!("{sign}{fatal}")).count()
        };
        assert_eq!(count('+'), 5);
        assert_eq!(count('-'), usize::from(resolution == Resolution::Undo));
    }
}
