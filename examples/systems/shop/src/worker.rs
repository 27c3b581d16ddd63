//! Takes orders from the queue, and runs each one as a saga.
//!
//! The queue delivers at least once, so two workers may run one order, even concurrently. Both
//! reach the same end, because only a refusal turns a saga back, and the ledger repeats each answer
//! that it has given.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate::coordination::{Received, WorkQueue};
use quorate_systems::Failure;
use quorate_transactions::saga::{Config, Definition, Outcome, SagaId, Sagas, StepError, Task};
use quorate_transport::{TokioTimer, TraceContext};
use quorate_wal::RecordStore;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};
use tracing::Instrument as _;

use crate::database::Database;
use crate::ledger::{Command, Step};
use crate::monitor::{Ending, Figure, Meter, Observed, Report, Status};
use crate::process::Settings;
use crate::queue::{self, Job};
use crate::telemetry::{self, Kind};

struct Worker {
    queue: WorkQueue<Job>,
    sagas: Sagas,
    steps: Arc<Steps>,
    shipped: AtomicU64,
    cancelled: AtomicU64,
    redelivered: AtomicU64,
    meter: Meter,
}

/// Carries out the steps of all sagas.
struct Steps {
    database: Database,
    /// The traces of the running jobs. They are no input of the sagas, because each delivery of an
    /// order must start its saga with the same input.
    traces: Mutex<BTreeMap<SagaId, TraceContext>>,
}

pub(crate) async fn run(settings: &Settings, meter: Meter) -> Result<(), Failure> {
    let steps =
        Arc::new(Steps { database: Database::connect(settings)?, traces: Mutex::default() });
    let (log, _) = RecordStore::open(&settings.directory, quorate_wal::Config::default())?;
    let acting = Arc::clone(&steps);
    let act = move |task| Arc::clone(&acting).act(task);
    let (sagas, running) = Sagas::over(saga_config(), log, TokioTimer::new(), act)?;
    let worker = Arc::new(Worker {
        queue: queue::connect(settings)?.with_visibility_timeout(VISIBILITY_TIMEOUT),
        sagas,
        steps,
        shipped: AtomicU64::new(0),
        cancelled: AtomicU64::new(0),
        redelivered: AtomicU64::new(0),
        meter,
    });
    settings.monitor(Arc::clone(&worker))?;
    tokio::select! {
        result = running => Ok(result?),
        result = worker.receive_jobs() => result,
    }
}

fn saga_config() -> Config {
    let [reserve, charge, ship, settle] = Step::ALL.map(Step::as_str);
    let order = Definition::new(SAGA)
        .step(reserve, &[])
        .step(charge, &[reserve])
        .pivot(ship, &[charge])
        .retryable(settle, &[ship]);
    let mut config = Config::new([order]);
    // A worker that gave up would undo steps on which another worker relies.
    config.step_attempts = u32::MAX;
    config.undo_attempts = u32::MAX;
    config.max_pause = Duration::from_secs(1);
    // A later delivery runs the saga again, which the barriers make harmless.
    config.retention = Duration::from_secs(60);
    config
}

impl Worker {
    async fn receive_jobs(self: Arc<Self>) -> Result<(), Failure> {
        let slots = Arc::new(Semaphore::new(JOBS_MAX));
        loop {
            let slot = Arc::clone(&slots).acquire_owned().await?;
            let received = match self.queue.receive().await {
                Ok(received) => received,
                Err(error) => {
                    tracing::warn!(%error, "no job was received");
                    sleep(RECEIVE_PAUSE).await;
                    continue;
                }
            };
            let parent = received.job.traceparent.as_deref().and_then(telemetry::parse_traceparent);
            let span = telemetry::span(parent.as_ref(), "process order", Kind::Consumer);
            let worker = Arc::clone(&self);
            let work = async move {
                worker.work(&received).await;
                drop(slot);
            };
            tokio::spawn(work.instrument(span));
        }
    }

    async fn work(&self, received: &Received<Job>) {
        let began = Instant::now();
        let order = received.job.order;
        let id = SagaId(order.into());
        if received.attempt > 1 {
            self.redelivered.fetch_add(1, Ordering::Relaxed);
        }
        if let Some(trace) = telemetry::current() {
            self.steps.traces.lock().insert(id, trace);
        }
        let result = self.finish(id, received).await;
        self.steps.traces.lock().remove(&id);
        let ending = if result.is_ok() { Ending::Ok } else { Ending::Failed };
        self.meter.record(ending, began.elapsed());
        if let Err(error) = result {
            tracing::warn!(order, %error, "the job returns to the queue");
        }
    }

    async fn finish(&self, id: SagaId, received: &Received<Job>) -> Result<(), Failure> {
        let order = received.job.order;
        let mut saga = Box::pin(self.sagas.start(id, SAGA, ""));
        // An extension costs a commit, and most sagas end without one.
        let outcome = match timeout(VISIBILITY_TIMEOUT / 3, &mut saga).await {
            Ok(outcome) => outcome?,
            Err(_) => self.queue.extend_while(received.receipt, saga).await??,
        };
        match outcome {
            Outcome::Done(_) => {
                self.shipped.fetch_add(1, Ordering::Relaxed);
                tracing::info!(order, "the order is shipped");
            }
            Outcome::Undone(reason) => {
                self.cancelled.fetch_add(1, Ordering::Relaxed);
                let reason = String::from_utf8_lossy(&reason);
                tracing::info!(order, %reason, "the order is cancelled");
            }
            Outcome::Parked => return Err("the saga is parked".into()),
        }
        Ok(self.queue.ack(received.receipt).await?)
    }
}

impl Steps {
    async fn act(self: Arc<Self>, task: Task) -> Result<Bytes, StepError> {
        let step = Step::ALL.into_iter().find(|step| step.as_str() == task.step());
        let step = step.expect("the definition has only these steps");
        let order = u64::try_from(task.saga().0).expect("the id of a saga is an order's number");
        let mut name = task.step().to_owned();
        let mut command = Command::Run { order, step };
        if task.is_undo() {
            name.insert_str(0, "undo ");
            command = Command::Undo { order, step };
        }
        let span = telemetry::span(self.traces.lock().get(&task.saga()), &name, Kind::Client);
        match self.database.write(command, STEP_WITHIN).instrument(span).await {
            Ok(written) => match written.outcome {
                Ok(_) => Ok(Bytes::new()),
                Err(refusal) => Err(StepError::Refused(refusal.to_string().into())),
            },
            Err(_) => Err(StepError::Unknown),
        }
    }
}

impl Observed for Worker {
    async fn report(&self) -> Report {
        let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let figures = vec![
            Figure::counter("shipped", "Jobs whose order is shipped", count(&self.shipped)),
            Figure::counter("cancelled", "Jobs whose order is undone", count(&self.cancelled)),
            Figure::counter("redelivered", "Jobs that had returned", count(&self.redelivered)),
        ];
        let is_ready = matches!(self.sagas.is_storage_full().await, Ok(false));
        let status = Status { is_ready, ..Status::default() };
        Report { status, figures, meter: Some(self.meter.clone()) }
    }
}

const SAGA: &str = "order";
/// The jobs of a dead worker return after this time.
const VISIBILITY_TIMEOUT: Duration = Duration::from_secs(4);
const JOBS_MAX: usize = 64;
const STEP_WITHIN: Duration = Duration::from_secs(2);
const RECEIVE_PAUSE: Duration = Duration::from_millis(500);
