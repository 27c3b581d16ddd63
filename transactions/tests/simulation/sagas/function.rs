//! The same trip as a function, with a signal, timers, and a new version after each restart.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::try_join;
use parking_lot::Mutex;
use quorate_core::Instant;
use quorate_sim::{Boot, Refused};
use quorate_transactions::saga::flow::{Clock, Reply, Start};
use quorate_transactions::saga::{self, Config, Executor, Record, SagaId, Task};
use quorate_transactions::workflow::internal::{Outgoing, Registry};
use quorate_transactions::workflow::{Cause, Failed, Functions, Saga, State, Step, StepError};

use super::Member;

/// The answer of the service to the attempt that runs next.
type Answer = Arc<Mutex<Result<(), saga::StepError>>>;

pub(super) struct Function {
    registry: Arc<Registry>,
    answer: Answer,
}

async fn trip(saga: Saga<Answer>, version: u64) -> Result<(), Failed> {
    let step = |name| saga.step(name, call, &());
    let undoable = |name| step(name).undo(|step, (), _| call(step, ()));
    saga.set_deadline(Duration::from_secs(1));

    let by_air = async {
        undoable("seat").await?;
        if version > 1 && saga.is_patched("pause") {
            saga.sleep(Duration::from_millis(version)).await;
        }
        undoable("flight").await
    };
    let approval = saga.signal::<()>("ok").within(Duration::from_millis(300));
    try_join(try_join(by_air, undoable("hotel")), approval).await?;

    step("card").pivot().await?;
    try_join(step("mail"), step("miles")).await.map(drop)
}

async fn call(step: Step<Answer>, (): ()) -> Result<(), StepError> {
    step.state().lock().clone().map_err(|error| match error {
        saga::StepError::Refused(_) => StepError::refused("no"),
        saga::StepError::Unknown => error.into(),
    })
}

impl Function {
    pub(super) fn new(version: u64) -> Self {
        let answer = Arc::new(Mutex::new(Ok(())));
        let functions = Functions::with_state(Arc::clone(&answer));
        let functions = functions.with("trip", move |saga, ()| trip(saga, version));
        Self { registry: functions.into_registry().unwrap(), answer }
    }

    pub(super) fn restore(
        &self,
        mut config: Config,
        records: Vec<Record>,
        boot: &Boot<'_, Member>,
    ) -> Result<Executor, Refused> {
        config.definitions = self.registry.definitions();
        config.max_crashes = 3;
        // The wall clock jumps at each restart, forward or back.
        let wall = Instant::default() + Duration::from_secs(100 + boot.incarnation() * 7 % 10);
        let clock = Clock { now: boot.now(), wall };
        Executor::with_writer(config, Some(boot.incarnation()), records, clock)
            .map_err(Refused::new)
    }

    /// Runs a turn, or the code of a step whose service has given `answer`.
    pub(super) fn perform(&self, task: &Task, answer: Result<(), saga::StepError>) -> Reply {
        *self.answer.lock() = answer;
        self.registry.perform(task.clone()).now_or_never().unwrap()
    }
}

pub(super) fn input(id: SagaId) -> Bytes {
    Start::new(&id.to_string(), 0, Bytes::new(), None).encode()
}

pub(super) fn approve(executor: &mut Executor, now: Instant, id: SagaId) {
    _ = executor.signal(now, id, Outgoing::new("ok", "", (), 1).unwrap().signal);
}

/// Each replay must match its history.
pub(super) fn check_cause(executor: Option<&Executor>, id: SagaId) -> Result<(), String> {
    match executor.and_then(|executor| executor.status(id)) {
        Some(status) if status.state == State::Parked(Cause::Changed) => Err(status.to_string()),
        _ => Ok(()),
    }
}
