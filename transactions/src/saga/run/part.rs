//! Sagas as a part of a host.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use futures::channel::{mpsc, oneshot};
use futures::future::{BoxFuture, FutureExt as _, join, select};
use futures::lock::Mutex;
use futures::{SinkExt as _, StreamExt as _};
use quorate_host::internal::{Family, Kind, Members, POSTED_COMMANDS_MAX, Value, gauge};
use quorate_host::{Host, OnRollback, PartStatus, RequestError, Running, StartError};
use quorate_transport::CallError;

use super::{Dispatcher, Link, QueueError, Sagas, run_attempts, writer_id};
use crate::saga::{self, Config, Executor, StepError, Task};

impl Sagas {
    /// Runs sagas as the part `name` of `host`. Each host has its own sagas and log, which no peer
    /// copies. So a part whose directory is lost stays held, and runs no step. An old copy of the
    /// directory runs none either, once it reaches a host that has seen a later state. The hosts
    /// note its progress about every 5 s, so a smaller loss goes unnoticed.
    ///
    /// `act` is called as by [`over`](Self::over). Its futures share one thread, on which the tokio
    /// runtime of the caller is the current one, if there is one. If `act` owns the handle of
    /// another part, only [`Host::stop`] ends the host.
    ///
    /// The table of the part has priority over `config`. It may have `attempt_timeout`,
    /// `min_pause`, `max_pause`, `retention`, `max_running`, `max_running_per_step`, `max_open`,
    /// `max_known` and `max_bytes`. Its `accept_lost_records` also sets [`Config::salvage`].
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
        let mut table = opening.part().settings();
        let mut of_part = quorate_host::Config::of_part(opening.part(), &mut table)?;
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
        table.check_rest()?;
        if config.max_output_bytes > OUTPUT_BYTES_MAX {
            let reason = format!("use at most {OUTPUT_BYTES_MAX} bytes");
            return Err(StartError::Invalid { key: "max_output_bytes", reason });
        }

        let attempt_timeout = config.attempt_timeout;
        let (dispatcher, queue) = Dispatcher::new(&config);
        let running = Running::start_streaming(of_part, KIND.name, move |boot, records| {
            config.salvage |= boot.has_lost_records;
            let writer = Some(writer_id(boot.seed));
            Ok((Executor::with_writer(config, writer, records, boot.now)?, dispatcher))
        });
        let running = running.await?;

        let (pings, pinged) = mpsc::channel(0);
        running.spawn_for_user(|running| {
            let attempts = async move {
                running.until_release().await;
                let timer = running.runtime().clone();
                let link = Link::Part(running.clone());
                let attempts = run_attempts(queue, &link, &timer, attempt_timeout, &act);

                // `select` polls the check first, so a known copy begins no attempt.
                select(pin!(until_rollback(&running)), pin!(attempts)).await;
                dismiss_callers(&running).await;
            };
            join(attempts, pinged.map(drop).collect::<()>()).map(drop)
        })?;
        Ok(Self(Link::Part(running.attach(opening, SagasPart { pings: Mutex::new(pings) }).await?)))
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

/// Waits until the directory is known to be an old copy. Checks that at each poll.
async fn until_rollback(running: &Running<Executor, Dispatcher>) {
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
async fn dismiss_callers(running: &Running<Executor, Dispatcher>) {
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

struct SagasPart {
    /// The thread of the steps drops each ping, unless a step blocks it.
    pings: Mutex<mpsc::Sender<oneshot::Sender<()>>>,
}

impl Family<Executor, Dispatcher> for SagasPart {
    fn describe(executor: &mut Executor, _: &mut Dispatcher, status: &mut PartStatus) {
        status.summary = format!("{} open sagas", executor.open.len());
        let parked = executor.parked().count();
        if parked > 0 {
            status.warnings.push(format!("sagas that need an operator: {parked}, see `parked`"));
        }
    }

    fn metrics(executor: &mut Executor, _: &mut Dispatcher) -> String {
        let parked = executor.parked().count() as u64;
        gauge("sagas_open", "Sagas that run, or are parked", executor.open.len() as u64)
            + &gauge("sagas_parked", "Sagas that need an operator", parked)
    }

    fn ping(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            let (ping, dropped) = oneshot::channel();
            _ = self.pings.lock().await.send(ping).await;
            _ = dropped.await;
        })
    }
}

const KIND: Kind = Kind { name: "sagas", members: Members::Local };

/// A record has 16 MiB.
const OUTPUT_BYTES_MAX: usize = 15 << 20;

const ROLLBACK_CHECK_INTERVAL: Duration = Duration::from_secs(1);
