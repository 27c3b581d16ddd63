//! Sagas on a directory of `quorate-host`: as a part of a host, or for `Workflows`.

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use futures::channel::{mpsc, oneshot};
use futures::future::{BoxFuture, join, select};
use futures::lock::Mutex;
use futures::{SinkExt as _, StreamExt as _};
use quorate_core::{Instant, Timer as _};
use quorate_host::internal::{
    AnyRuntime, Family, Kind, Members, POSTED_COMMANDS_MAX, Part, Value, gauge,
};
use quorate_host::{Host, OnRollback, PartStatus, RequestError, Running, StartError};
use quorate_transport::CallError;

use super::{Dispatcher, Link, QueueError, Sagas, attempt, run_tasks, writer_id};
use crate::saga::flow::{Clock, Reply};
use crate::saga::instance::Step;
use crate::saga::{self, Config, Executor, SagaId, StepError, Task};

pub(crate) type Hosted = Running<Executor, Dispatcher>;

impl Sagas {
    /// Runs sagas as the part `name` of `host`. Each host has its own sagas and log, which no peer
    /// copies. So a part whose directory is lost stays held, and runs no step. An old copy of the
    /// directory runs none either, once it reaches a host that has seen a later state. The hosts
    /// note its progress about every 5 s, so a smaller loss goes unnoticed.
    ///
    /// **Ids are unique only within one host.** A start that is repeated at another host runs a
    /// second saga, so send each id to one host, also after a failure.
    ///
    /// `act` is called as by [`over`](Self::over). Its futures share one thread, on which the tokio
    /// runtime of the caller is the current one, if there is one. If `act` owns the handle of
    /// another part, only [`Host::stop`] ends the host.
    ///
    /// The table of the part has priority over `config`. It may have `attempt_timeout`,
    /// `min_pause`, `max_pause`, `retention`, `max_running`, `max_running_per_step`, `max_open`,
    /// `max_known`, `max_bytes`, `max_steps`, `max_history_bytes` and `max_signals`. Its
    /// `accept_lost_records` parks all open sagas, and so does a restore or a recovery.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn on<F: Future<Output = Result<Bytes, StepError>> + Send + 'static>(
        host: &Host,
        name: &str,
        mut config: Config,
        act: impl Fn(Task) -> F + Send + Sync + 'static,
    ) -> Result<Self, StartError> {
        let opening = host.open_part(name, KIND).await?;
        let directory = read_settings(opening.part(), &mut config)?;
        let timeout = config.attempt_timeout;
        let (running, queue) = start_executor(directory, KIND.name, config).await?;

        let (pings, pinged) = mpsc::channel(0);
        running.spawn_for_user(|running| async move {
            let perform = |task| attempt(task, running.runtime(), timeout, &act);
            join(serve(&running, queue, perform), pinged.map(drop).collect::<()>()).await;
        })?;
        let part = SagasPart { pings: Some(Mutex::new(pings)) };
        Ok(Self::hosted(running.attach(opening, part).await?))
    }

    pub(crate) const fn hosted(running: Hosted) -> Self {
        Self(Link::Part(running))
    }

    pub(super) async fn check_release(&self) -> Result<(), CallError<saga::StartError>> {
        let Link::Part(running) = &self.0 else { return Ok(()) };
        let obstacle = match running.released().await {
            Err(RequestError::NotReady { reason }) => Some(reason),
            _ => running.environment().rollback(),
        };
        match obstacle {
            Some(reason) => Err(CallError::Refused(saga::StartError::NotReady { reason })),
            None => Ok(()),
        }
    }
}

/// Applies the table of `part` to `config`, and returns the settings of its directory.
pub(crate) fn read_settings(
    part: &Part,
    config: &mut Config,
) -> Result<quorate_host::Config, StartError> {
    let mut table = part.settings();
    let mut of_part = quorate_host::Config::of_part(part, &mut table)?;
    // An old copy would repeat steps, or compensate those of sagas that have succeeded.
    of_part.on_rollback = OnRollback::Refuse;

    table.set("attempt_timeout", &mut config.attempt_timeout, Value::duration)?;
    table.set("min_pause", &mut config.min_pause, Value::duration)?;
    table.set("max_pause", &mut config.max_pause, Value::duration)?;
    table.set("retention", &mut config.retention, Value::duration)?;
    table.set("max_running", &mut config.max_running, Value::count)?;
    table.set("max_running_per_step", &mut config.max_running_per_step, Value::count)?;
    table.set("max_open", &mut config.max_open, Value::count)?;
    table.set("max_known", &mut config.max_known, Value::count)?;
    table.set("max_bytes", &mut config.max_bytes, Value::bytes)?;
    table.set("max_steps", &mut config.max_steps, Value::count)?;
    table.set("max_history_bytes", &mut config.max_history_bytes, Value::bytes)?;
    table.set("max_signals", &mut config.max_signals, Value::count)?;
    table.check_rest()?;
    Ok(of_part)
}

/// Restores an executor from its directory. Also returns the tasks for [`serve`].
pub(crate) async fn start_executor(
    directory: quorate_host::Config,
    protocol: &str,
    mut config: Config,
) -> Result<(Hosted, mpsc::UnboundedReceiver<Task>), StartError> {
    // One turn can fill a history, and is one record.
    let limits = [
        ("max_output_bytes", config.max_output_bytes),
        ("max_history_bytes", config.max_history_bytes),
    ];
    if let Some((key, _)) = limits.into_iter().find(|(_, bytes)| *bytes > OUTPUT_BYTES_MAX) {
        let reason = format!("use at most {OUTPUT_BYTES_MAX} bytes");
        return Err(StartError::Invalid { key, reason });
    }

    let (dispatcher, queue) = Dispatcher::new(&config);
    let running = Running::start_streaming(directory, protocol, move |boot, records| {
        config.may_be_old_copy = boot.config.accept_lost_records;
        config.salvage |= config.may_be_old_copy;
        let writer = Some(writer_id(boot.seed));
        let clock = read_clock(boot.environment.runtime());
        Ok((Executor::with_writer(config, writer, records, clock)?, dispatcher))
    });
    Ok((running.await?, queue))
}

/// Runs the tasks of `queue`, unless the part is held or its directory is an old copy.
pub(crate) async fn serve<F: Future<Output = Reply> + Send>(
    running: &Hosted,
    queue: mpsc::UnboundedReceiver<Task>,
    perform: impl Fn(Task) -> F + Send,
) {
    running.until_release().await;
    if running.environment().is_recovering() {
        finish_recovery(running).await;
    }

    let link = Link::Part(running.clone());
    let tasks = run_tasks(queue, &link, running.runtime(), perform);

    // `select` polls the check first, so a known copy begins no attempt.
    select(pin!(until_rollback(running)), pin!(tasks)).await;
    dismiss_callers(running).await;
}

pub(crate) fn read_clock(runtime: &AnyRuntime) -> Clock {
    Clock { now: runtime.now(), wall: Instant::default() + runtime.time_since_1970() }
}

/// Ends the recovery once the parked state is durable.
async fn finish_recovery(running: &Hosted) {
    let record = |executor: &mut Executor, _| {
        // Any id will do, because only the sync matters.
        executor.report_recorded(SagaId(0));
        Ok::<_, Infallible>(())
    };
    if Sagas::hosted(running.clone()).run_durably(record).await.is_ok() {
        running.environment().finish_recovery().await;
    }
}

/// Waits until the directory is known to be an old copy. Checks that at each poll.
async fn until_rollback(running: &Hosted) {
    let check = poll_fn(|_| match running.environment().rollback() {
        Some(_) => Poll::Ready(()),
        None => Poll::Pending,
    });
    // The finding wakes no task.
    let wake_regularly = async {
        loop {
            running.runtime().sleep(ROLLBACK_CHECK_INTERVAL).await;
        }
    };
    select(check, pin!(wake_regularly)).await;
}

/// Ends the waits for outcomes that will not come, also of callers that were still queued.
async fn dismiss_callers(running: &Hosted) {
    while running.at_once(|_, dispatcher| dispatcher.outcomes.clear()).await.is_ok() {
        running.runtime().sleep(ROLLBACK_CHECK_INTERVAL).await;
    }
}

#[expect(clippy::needless_pass_by_value, reason = "it is an argument of `map_err`")]
pub(super) fn queue_error(error: RequestError) -> QueueError {
    match error {
        RequestError::NotReady { .. } => QueueError::Held,
        RequestError::Full => QueueError::Full { limit: POSTED_COMMANDS_MAX },
        _ => QueueError::Closed,
    }
}

#[derive(Default)]
pub(crate) struct SagasPart {
    /// The thread of the steps drops each ping, unless a step blocks it. Functions have no such
    /// thread.
    pings: Option<Mutex<mpsc::Sender<oneshot::Sender<()>>>>,
}

impl Executor {
    /// Counts the sagas that repeat a step after several failures. Takes O(open steps) time.
    fn count_failing(&self) -> usize {
        let is_failing = |step: &Step| {
            step.is_active && step.last_error.is_some() && step.attempts >= FAILING_ATTEMPTS
        };
        self.open.values().filter(|saga| saga.steps.iter().any(is_failing)).count()
    }
}

impl Family<Executor, Dispatcher> for SagasPart {
    fn describe(executor: &mut Executor, _: &mut Dispatcher, status: &mut PartStatus) {
        status.summary = format!("{} open sagas", executor.open.len());
        let parked = executor.parked().count();
        if parked > 0 {
            let remedy = "the method `parked` lists them";
            status.warnings.push(format!("sagas that need an operator: {parked}; {remedy}"));
        }

        let failing = executor.count_failing();
        if failing > 0 {
            let remedy = "the method `open` and the log have the errors";
            status.warnings.push(format!("sagas whose step keeps failing: {failing}; {remedy}"));
        }

        let smallest_input_bytes = 1;
        if executor.is_full(smallest_input_bytes) {
            status.warnings.push(FULL.to_owned());
        }
        if executor.is_leaving {
            status.set_unready(saga::LEAVING);
        }
    }

    /// No other host could continue an open saga.
    fn prepare_removal(executor: &mut Executor, _: &mut Dispatcher) -> Result<(), String> {
        // This also holds if the removal is forced.
        executor.is_leaving = true;

        let open = executor.open.len();
        if open > 0 {
            return Err(format!(
                "it has the only copy of {open} open sagas: send it no new ones and let these end, \
                 or use force"
            ));
        }
        Ok(())
    }

    fn cancel_removal(executor: &mut Executor, _: &mut Dispatcher) {
        executor.is_leaving = false;
    }

    fn metrics(executor: &mut Executor, _: &mut Dispatcher) -> String {
        let parked = executor.parked().count() as u64;
        let failing = executor.count_failing() as u64;
        gauge("sagas_open", "Sagas that run, or are parked", executor.open.len() as u64)
            + &gauge("sagas_parked", "Sagas that need an operator", parked)
            + &gauge("sagas_failing", "Sagas whose step keeps failing", failing)
    }

    fn prepare_stop(executor: &mut Executor, _: &mut Dispatcher) {
        executor.note_clean_stop();
    }

    fn ping(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            let Some(pings) = &self.pings else { return };
            let (ping, dropped) = oneshot::channel();
            _ = pings.lock().await.send(ping).await;
            _ = dropped.await;
        })
    }
}

const KIND: Kind = Kind { name: "sagas", members: Members::Local };

/// With the default pauses, a step has failed for about a second by then.
const FAILING_ATTEMPTS: u32 = 5;

const FULL: &str = "new sagas are refused: lower `retention`, or raise `max_open`, `max_known` or \
                    `max_bytes`";

/// A record has 16 MiB.
const OUTPUT_BYTES_MAX: usize = 15 << 20;

const ROLLBACK_CHECK_INTERVAL: Duration = Duration::from_secs(1);
