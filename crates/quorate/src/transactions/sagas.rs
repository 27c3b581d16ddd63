//! Sagas and workflows as a part of a host.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures::channel::{mpsc, oneshot};
use futures::future::{BoxFuture, FutureExt as _, join, ready, select};
use futures::lock::Mutex;
use futures::{SinkExt as _, StreamExt as _};
use quorate_core::{NodeId, RequestError};
use quorate_transactions::saga::host::{self, Command, Dispatcher, Launch, Runner, Worker};
use quorate_transactions::saga::{Config, Executor};
use quorate_transport::any_runtime::{AnyRuntime, current_runtime};
use quorate_transport::directory::{StartError, StopError};
use quorate_wal::data_dir::OnRollback;

use crate::running::{CoreConfig, Family, Running};
use crate::server::{Host, Kind, Members, Part, PartStatus, Risk, Value, gauge};

type Hosted = Running<Executor, Dispatcher>;

impl host::SagaHost<crate::host::Marker> for Host {
    async fn start_sagas(
        &self,
        name: &str,
        mut launch: Launch,
    ) -> Result<Arc<dyn Runner>, StartError> {
        let protocol = launch.kind();
        let kind = Kind::new(protocol, Members::Local);
        let opening = self.open_part(name, kind).await?;
        let directory = read_settings(opening.part(), &mut launch.config)?;
        let (mut restore, worker) = launch.prepare()?;
        if directory.accept_lost_records {
            restore.accept_lost_records();
        }

        let running = Running::start_streaming(directory, protocol, |boot, records| {
            restore.replay(records, boot.seed, boot.environment.runtime())
        });
        let running = running.await?;
        let part = spawn(&running, worker)?;
        Ok(Arc::new(OnHost(running.attach(opening, part).await?)))
    }
}

/// Applies the table of `part` to `config`, and returns the settings of its directory.
fn read_settings(part: &Part, config: &mut Config) -> Result<CoreConfig, StartError> {
    let mut table = part.settings();
    let mut of_part = CoreConfig::of_part(part, &mut table)?;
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

/// Starts the task or the thread of `worker`.
fn spawn(running: &Hosted, worker: Worker) -> Result<SagasPart, StartError> {
    let own = running.runtime().clone();
    if worker.may_block() {
        let (pings, pinged) = mpsc::channel(0);
        running.spawn_for_user(|running| async {
            join(serve(running, worker, own), pinged.map(drop).collect::<()>()).await;
        })?;
        return Ok(SagasPart { running: running.clone(), pings: Some(Mutex::new(pings)) });
    }

    let of_user = if own.is_simulated() { Ok(own) } else { current_runtime() };
    let of_user = of_user.map_err(StartError::Thread)?;
    running.spawn(|running| serve(running, worker, of_user));
    Ok(SagasPart { running: running.clone(), pings: None })
}

/// Runs `worker`, unless the part is held or its directory is an old copy.
async fn serve(running: Hosted, worker: Worker, user_runtime: AnyRuntime) {
    let runner: Arc<dyn Runner> = Arc::new(OnHost(running.clone()));
    running.until_release().await;

    // A recovery ends once the parked state is durable.
    if running.environment().is_recovering() && host::sync(Arc::clone(&runner)).await {
        running.environment().finish_recovery().await;
    }

    until_checked(&running).await;

    // `select` polls the check first, so a known copy begins no attempt.
    select(pin!(until_rollback(&running)), pin!(worker.run(runner, user_runtime))).await;
    dismiss_callers(&running).await;
}

/// Waits until another host has compared the directory with its memory. After the rollback of a
/// whole machine, an old copy would otherwise repeat steps while the other hosts are down.
async fn until_checked(running: &Hosted) {
    let environment = running.environment();
    let is_alone = || environment.part().hosts().len() <= 1;
    let needs_check = || !environment.directory.accept_lost_records && !is_alone();
    while needs_check() && !environment.is_directory_checked() && environment.rollback().is_none() {
        environment.set_warning("unchecked", Some(UNCHECKED.to_owned()));
        running.runtime().sleep(WITNESS_CHECK_INTERVAL).await;
    }
    environment.set_warning("unchecked", None);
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
    while running.at_once(|_, dispatcher| dispatcher.dismiss_callers()).await.is_ok() {
        running.runtime().sleep(ROLLBACK_CHECK_INTERVAL).await;
    }
}

#[derive(Debug)]
struct OnHost(Hosted);

impl Runner for OnHost {
    fn post(&self, command: Command) -> Result<(), RequestError> {
        self.0.post(command)
    }

    fn request(&self, command: Command) -> BoxFuture<'_, Result<(), RequestError>> {
        self.0.with(command).boxed()
    }

    fn refusal_reason(&self) -> BoxFuture<'_, Option<String>> {
        Box::pin(async {
            match self.0.released().await {
                Err(RequestError::NotReady { reason }) => Some(reason),
                _ => self.0.environment().rollback(),
            }
        })
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        self.0.stop().boxed()
    }

    fn stopped(&self) -> BoxFuture<'_, Result<(), StopError>> {
        self.0.stopped().boxed()
    }

    fn runtime(&self) -> &AnyRuntime {
        self.0.runtime()
    }

    fn warnings(&self) -> Vec<String> {
        self.0.status().warnings
    }

    fn is_disk_full(&self) -> bool {
        self.0.environment().is_disk_full()
    }
}

struct SagasPart {
    running: Hosted,
    /// The thread of the steps drops each ping, unless a step blocks it. Functions have no such
    /// thread.
    pings: Option<Mutex<mpsc::Sender<oneshot::Sender<()>>>>,
}

impl Family<Executor, Dispatcher> for SagasPart {
    fn describe(executor: &mut Executor, _: &mut Dispatcher, status: &mut PartStatus) {
        status.summary = format!("{} open sagas", executor.open_count());
        let parked = executor.parked().count();
        if parked > 0 {
            let remedy = "the method `parked` lists them";
            status.warnings.push(format!("sagas that need an operator: {parked}; {remedy}"));
        }

        let failing = executor.failing_count();
        if failing > 0 {
            let remedy = "the method `open` and the log have the errors";
            status.warnings.push(format!("sagas whose step keeps failing: {failing}; {remedy}"));
        }

        if !executor.has_room() {
            status.warnings.push(FULL.to_owned());
        }
        if let Some(reason) = executor.refusal() {
            status.set_unready(reason);
        }
    }

    fn set_draining(executor: &mut Executor, _: &mut Dispatcher, is_draining: bool) {
        executor.set_leaving(is_draining);
    }

    /// No other host could continue an open saga.
    fn drain(&self, _: &Part) -> BoxFuture<'_, Risk> {
        let open = self.running.at_once(|executor, _| executor.open_count());
        Box::pin(open.map(|open| match open {
            Ok(0) => Risk::Safe,
            Ok(open) => Risk::Loss(format!("it has the only copy of {open} open sagas")),
            Err(_) => Risk::Unsure("it has stopped".to_owned()),
        }))
    }

    fn loss_without(&self, _: &Part, _: NodeId, _: bool) -> BoxFuture<'_, Risk> {
        ready(Risk::Safe).boxed()
    }

    fn metrics(executor: &mut Executor, _: &mut Dispatcher) -> String {
        let parked = executor.parked().count() as u64;
        let failing = executor.failing_count() as u64;
        gauge("sagas_open", "Sagas that run, or are parked", executor.open_count() as u64)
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

const FULL: &str = "new sagas are refused: lower `retention`, or raise `max_open`, `max_known` or \
                    `max_bytes`";

const UNCHECKED: &str = "no step runs until another host has confirmed that the directory is no \
                         old copy: start one";

/// Only a start that reaches no other host waits this long.
const WITNESS_CHECK_INTERVAL: Duration = Duration::from_millis(50);

const ROLLBACK_CHECK_INTERVAL: Duration = Duration::from_secs(1);
