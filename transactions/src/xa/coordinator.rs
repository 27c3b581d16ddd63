//! The handle of a coordinator on a directory.

use std::pin::pin;
use std::time::Duration;

use futures::channel::{mpsc, oneshot};
use futures::future::{select, try_join_all};
use futures::{FutureExt as _, StreamExt as _};
use quorate_core::{Instant, Runtime, Timer as _};
use quorate_transport::directory::{self, Runner};

use super::dispatcher::{Caller, Dispatcher, attempt};
use super::protocol::{Core, Enlisted};
use super::{Branch, CommitError, Config, Problem, RequestError, StartError, StopError, Xid};
use crate::Decision;

/// Commits work in several [resources](super::Resource), or in none. Cheap to clone.
///
/// It has a log in a directory, and opens no port. Resources are called on a thread of its own,
/// within the tokio runtime of its start, or a background one if there is none. It stops when its
/// last clone is dropped, or that runtime shuts down. The [module](super) has the manual.
///
/// # Examples
///
/// ```
/// use quorate_transactions::xa::{BoxError, Branch, Config, Coordinator, Resource};
///
/// async fn transfer<R: Resource<Work = i64>>(east: R, west: R) -> Result<(), BoxError> {
///     let config = Config::new("data/xa").resource(&east).resource(&west);
///     let coordinator = Coordinator::start(config).await?;
///     coordinator.commit([Branch::new(&east, -30), Branch::new(&west, 30)]).await?;
///     Ok(())
/// }
/// ```
#[derive(Clone, Debug)]
#[doc(alias = "transaction manager")]
pub struct Coordinator {
    runner: Runner<Core, Dispatcher>,
    timeout: Duration,
}

/// The state of a [`Coordinator`].
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Status {
    /// The identity of the log, as in [`Xid::log`].
    pub log: u64,
    /// The number of transactions that some branch has not finished.
    pub unfinished: usize,
    /// The problems of resources and transactions. Alert if one lasts.
    pub problems: Vec<Problem>,
    /// The problems of the directory, such as a full disk, and the first recent one of `problems`.
    pub warnings: Vec<String>,
}

impl Coordinator {
    /// Opens the log, and finishes its transactions in the background. Waits for no resource.
    ///
    /// # Errors
    ///
    /// [`StartError`] if a setting is invalid, or the directory is in use or corrupt.
    #[cfg(feature = "tokio")]
    pub async fn start(config: Config) -> Result<Self, StartError> {
        Self::start_on(quorate_transport::Tokio, config).await
    }

    /// Like `start`, for resources that use `runtime`, such as `quorate_transport::Smol`.
    ///
    /// # Errors
    ///
    /// As for `start`. A simulated runtime is refused, because the log has threads.
    pub async fn start_on(runtime: impl Runtime, config: Config) -> Result<Self, StartError> {
        let runtime = directory::user_runtime(runtime)?;
        let mut settings = config.check()?;
        let timeout = config.timeout;
        let mut place = directory::Config::new(&config.data, "xa");
        place.creates_directory = config.creates_directory;
        place.accept_lost_records = config.accept_lost_records;

        let (sender, jobs) = mpsc::unbounded();
        let runner = Runner::start(place, &runtime, move |start| {
            settings.seed = start.runtime.random();
            let core = Core::new(settings, start.records, start.runtime.now())?;
            Ok((core, Dispatcher::new(config, sender, start.health.clone())))
        });
        let runner = runner.await?;

        let weak = runner.non_owning_clone();
        let call_resources = async move {
            let calls = jobs.for_each_concurrent(None, |job| job.run(&weak, timeout));
            select(pin!(weak.stopped()), pin!(calls)).await;
        };
        runtime.spawn_thread(call_resources.boxed()).map_err(StartError::Thread)?;
        runner.runtime().spawn(keep_warning(runner.non_owning_clone()));
        Ok(Self { runner, timeout })
    }

    /// Commits all of 1 to 255 `branches`, or none.
    ///
    /// `Ok` means that the decision is durable, and that each reachable resource has committed. The
    /// others commit when they are back. If the future is dropped, the outcome is unknown, but
    /// still the same in all resources.
    ///
    /// # Errors
    ///
    /// See [`CommitError`].
    pub async fn commit(&self, branches: impl Into<Vec<Branch>>) -> Result<(), CommitError> {
        let mut branches = branches.into();
        let enlisted = try_join_all(branches.iter_mut().map(|it| self.enlist(it))).await?;
        let committed = self.request(|core, dispatcher, now, caller| {
            dispatcher.await_commit(core.begin(now, enlisted), branches, caller);
        });
        committed.await?
    }

    /// Decides the whole transaction of `xid`, which the status lists without a decision. Returns
    /// once the decision is durable; the branches follow with the next scan.
    ///
    /// A wrong decision breaks atomicity: see [the procedure](super#resolving-by-hand).
    ///
    /// # Errors
    ///
    /// `Refused` if the transaction is not listed, or has the opposite decision.
    pub async fn resolve(&self, xid: Xid, decision: Decision) -> Result<(), RequestError> {
        let resolved = self.request(move |core, dispatcher, now, caller| {
            dispatcher.await_command(core.resolve(now, xid, decision), caller);
        });
        resolved.await
    }

    /// Stops waiting for the decided transaction of `xid`. Call it after you have repaired a
    /// [mixed](Problem::Mixed) outcome, or if a resource is gone for good.
    ///
    /// # Errors
    ///
    /// `Refused` if the transaction has no decision, or if its caller still waits.
    pub async fn forget(&self, xid: Xid) -> Result<(), RequestError> {
        let forgotten = self.request(move |core, dispatcher, _, caller| {
            dispatcher.await_command(core.forget(xid), caller);
        });
        forgotten.await
    }

    /// Returns the unfinished work and the problems. Calls no resource.
    ///
    /// # Errors
    ///
    /// [`RequestError`] if the coordinator has stopped.
    pub async fn status(&self) -> Result<Status, RequestError> {
        let warnings = self.runner.warnings();
        let status = self.runner.with(|core, _, _| Status {
            log: core.log(),
            unfinished: core.unfinished(),
            problems: core.problems(),
            warnings,
        });
        status.await
    }

    /// Stops the coordinator for all clones, and waits until its directory is free. Prepared
    /// branches keep their locks until the next start, so await your commits first.
    pub async fn stop(&self) {
        self.runner.stop().await;
    }

    /// Waits until the coordinator has ended.
    ///
    /// # Errors
    ///
    /// [`StopError`] if its disk has failed, or its runtime has ended. Start it again to finish the
    /// prepared branches.
    pub async fn stopped(&self) -> Result<(), StopError> {
        self.runner.stopped().await
    }

    /// Runs `command`, and waits until the dispatcher has answered its caller.
    async fn request<T: Send + 'static>(
        &self,
        command: impl FnOnce(&mut Core, &mut Dispatcher, Instant, Caller<T>) + Send + 'static,
    ) -> Result<T, RequestError> {
        let (caller, answer) = oneshot::channel();
        let (beginning, begun) = oneshot::channel();
        self.runner.post(|core, dispatcher, now| {
            _ = beginning.send(());
            command(core, dispatcher, now, Caller(caller));
        })?;

        match answer.await {
            Ok(answer) => answer,
            Err(_) if begun.await.is_err() => Err(RequestError::Stopped),
            Err(_) => Err(RequestError::unknown("the node has stopped during the request")),
        }
    }

    async fn enlist(&self, branch: &mut Branch) -> Result<Enlisted, CommitError> {
        let resource = branch.resource.clone();
        match attempt(self.runner.runtime(), self.timeout, branch.work.receipt()).await {
            Ok(receipt) => Ok(Enlisted { resource, receipt }),
            Err(cause) => Err(CommitError::Aborted { resource, cause }),
        }
    }
}

/// Reports the first problem of the core once a second.
async fn keep_warning(runner: Runner<Core, Dispatcher>) {
    loop {
        runner.runtime().sleep(Duration::from_secs(1)).await;
        // If the queue is full, skip this tick.
        _ = runner.post(|core, dispatcher, _| dispatcher.warn(core));
    }
}
