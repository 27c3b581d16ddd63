//! Sagas that begin in your transaction, and run on any number of replicas.
//!
//! [`quorate_transactions::saga`] explains steps, the pivot, and compensations, which the API calls
//! *undos*. This module stores the sagas in a queue table, from which replicas claim them:
//!
//! ```text
//!            claim: token + 1           write: results,       act(task), with no
//!  submit -> and a lease       -> load  and the attempts  ->  transaction open
//!    due          ^                     that begin next  <----------+
//!                 |                        |       |
//!                 +-- a pause, or the -----+       +--> done, undone or parked
//!                     lease expires
//! ```
//!
//! A replica batches the writes of all its sagas into one transaction. A saga that waits between
//! two attempts is released, and uses no resources in any replica. A saga whose input and outputs
//! take more than half a lease to load cannot make progress, and stays `running`.
//!
//! # Guarding steps
//!
//! Steps run at least once, and a suspended replica can even send a step after another replica has
//! compensated it. Send [`Task::barrier_key`] with every step and compensation, and have the
//! service pass it to [`Database::guard`].
//!
//! # Failovers and restores
//!
//! After the restore of a dump or a point-in-time recovery, the replicas park the open sagas,
//! because they may have been compensated since. A failover and maintenance park nothing. A
//! restored copy of the files looks like a crash, so announce each restore as `docs/operating.md`
//! in the repository shows.
//!
//! An asynchronous standby or a backup lacks the latest commits. A step whose result was lost runs
//! again with the same key. If a whole saga is lost, its effects at other services remain, and a
//! new saga with its id behaves as follows:
//!
//! - With [`Sagas::submit_salted`] or a workflow, its steps have new keys, so they run again.
//! - With [`Sagas::submit`] and the same input, services treat its steps as retries.
//! - With `submit` and a different input, it fails. It does not compensate the lost saga, provided
//!   that services use [`Call::of`](crate::Call::of) or [`Call::with_try`](crate::Call::with_try).

// Start with `runner`, the background task. It keeps a `held` entry for each claimed saga, and runs
// user code through `attempt`. Its SQL is in `queue`, `batch` and `signals`. The state machine of a
// saga is `saga::detached` in `quorate-transactions`.
pub(crate) mod attempt;
mod batch;
mod config;
mod held;
mod operator;
mod orphans;
pub(crate) mod queue;
pub(crate) mod restored;
mod runner;
mod signals;
mod status;
mod submission;
mod waiters;

use std::fmt;
use std::sync::Arc;

use futures::{FutureExt as _, TryFutureExt as _};
use quorate_transactions::saga::detached::Rules;
pub use quorate_transactions::saga::{CommandError, Definition, Outcome, Resolution, SagaId, Task};
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc, oneshot};

pub use self::config::Config;
use self::runner::{Message, Runner};
pub use self::status::{State, Status};
use crate::worker::Worker;
use crate::{Answer, BoxError, Database, Error};

/// Runs sagas in this replica, and submits and inspects the sagas of all replicas.
///
/// This handle is cheap to clone, and dropping the last clone stops the background task. The
/// [crate] documentation has an example.
///
/// # Invariants
///
/// - Every write checks the saga's fencing token while it holds the row lock.
/// - An attempt starts only after it has been committed, together with all earlier results.
/// - A saga is released to wait only under its row lock, after it has read all stored signals.
/// - A replica claims only sagas whose definition it has, and only up to its capacity.
#[derive(Clone)]
#[must_use = "this replica stops running sagas when its last handle is dropped"]
pub struct Sagas {
    pub(crate) context: Arc<Context>,
    worker: Worker,
}

/// The parts that the handles share with the background task and its attempts.
pub(crate) struct Context {
    pub(crate) database: Database,
    config: Config,
    /// The validated definitions and retry settings.
    pub(crate) rules: Arc<Rules>,
    act: attempt::Act,
    /// The runtime of the user, on which attempts run.
    runtime: Handle,
    /// Each running attempt and each waiting caller sends one message, which bounds the queue.
    messages: mpsc::UnboundedSender<Message>,
    /// A hint that a saga is due, or will be after the commit of its caller.
    pub(crate) has_work: Notify,
}

impl Sagas {
    /// Starts the background thread. For every attempt of a step or compensation, `act` runs as a
    /// task on the current tokio runtime.
    ///
    /// | `act` returns | meaning | then |
    /// |---|---|---|
    /// | [`Answer::Done`] | the step has succeeded | the next steps begin |
    /// | [`Answer::Refused`] | the service refused, and did nothing | the saga compensates |
    /// | an error, a panic or a timeout | the effect is unknown | the step is retried |
    ///
    /// A refused compensation is retried, and a refusal after the pivot parks the saga. A step can
    /// run more than once, concurrently, and after its compensation, so services need
    /// [`Database::guard`].
    ///
    /// # Errors
    ///
    /// [`Error::Definition`] or [`Error::Invalid`] if `config` is wrong, or an error of the
    /// connection. Later errors are retried, and shown by [`Database::problems`].
    pub async fn start<F>(
        database: &Database,
        config: Config,
        act: impl Fn(Task) -> F + Send + Sync + 'static,
    ) -> Result<Self, Error>
    where
        F: Future<Output = Result<Answer, BoxError>> + Send + 'static,
    {
        let act = move |task| act(task).map_ok(attempt::reply_of).boxed();
        Self::launch(database, config, Box::new(act)).await
    }

    /// The part of `start` that `Workflows` shares.
    pub(crate) async fn launch(
        database: &Database,
        config: Config,
        act: attempt::Act,
    ) -> Result<Self, Error> {
        let rules = config.rules(database.config().max_payload_bytes)?;
        let (messages, inbox) = mpsc::unbounded_channel();
        let context = Arc::new(Context {
            database: database.clone(),
            config,
            rules,
            act,
            runtime: Handle::current(),
            messages,
            has_work: Notify::new(),
        });

        let shared = Arc::clone(&context);
        let prepare = |link, stop| async { Ok(Runner::new(shared, inbox, stop).run(link)) };
        let worker = Worker::start(database, prepare).await?;
        Ok(Self { context, worker })
    }

    /// Waits until the saga is finished or parked, on whichever replica it runs. The call holds no
    /// connection, and keeps waiting while the database is down: put a timeout around it.
    ///
    /// If the saga runs on another replica, its outcome is polled. That adds up to a quarter of the
    /// time already waited, and at most 1 s.
    ///
    /// # Errors
    ///
    /// [`Error::UnknownSaga`] if the saga is not committed, [`Error::Stopped`] after
    /// [`stop`](Self::stop), or an error about the schema or a right.
    pub async fn outcome(&self, id: SagaId) -> Result<Outcome, Error> {
        let (caller, outcome) = oneshot::channel();
        self.context.messages.send(Message::Wait { id, caller }).map_err(|_| Error::Stopped)?;
        outcome.await.map_err(|_| Error::Stopped)?
    }

    /// Stops starting attempts, waits for the running ones, and releases their sagas.
    ///
    /// Call this before the process exits. Otherwise its sagas wait until their leases expire, and
    /// each running attempt counts towards [`Config::max_crashes`].
    pub async fn stop(&self) {
        self.worker.stop().await;
    }
}

impl fmt::Debug for Sagas {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sagas").field("config", &self.context.config).finish_non_exhaustive()
    }
}
