//! Sagas that begin in your transaction, and run on any number of replicas.
//!
//! [`quorate_transactions::saga`] explains steps, undos and the pivot, and has their rules.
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
//! A replica writes for all its sagas in one transaction. A saga that pauses between two attempts
//! goes back to the table, and takes no place in any replica.

pub(crate) mod attempt;
mod batch;
mod config;
mod held;
mod operator;
mod orphans;
pub(crate) mod queue;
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

/// Runs sagas in this replica, and starts and inspects the sagas of all replicas. It is a handle,
/// and cheap to clone. Dropping the last one stops it. The [crate] begins with an example.
///
/// # Invariants
///
/// - Each write checks the fencing token of its saga under the lock of the row.
/// - An attempt begins only after it is counted in the database, with all earlier results.
/// - A replica claims only sagas whose definition it has, and only as many as it has room for.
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
    /// Starts a thread that keeps the leases. Each attempt of a step or an undo calls `act`, as a
    /// task on the present tokio runtime.
    ///
    /// | `act` returns | meaning | then |
    /// |---|---|---|
    /// | [`Answer::Done`] | the step has succeeded | the next steps begin |
    /// | [`Answer::Refused`] | the service has refused, and done nothing | the saga turns back |
    /// | an error; a panic, a timeout | the effect is unknown | the step is repeated |
    ///
    /// A refused undo is repeated, and a refusal after the pivot parks the saga. Attempts can run
    /// repeatedly, concurrently and after their undo, so services need [`Database::guard`].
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
    /// The end on another replica is noticed within a quarter of the time waited, and within 1 s.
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

    /// Begins no further attempt, waits for the running ones, and hands their sagas over. Call it
    /// before the process exits. Otherwise its sagas wait for the end of their leases, and each
    /// running attempt counts towards [`Config::max_crashes`].
    pub async fn stop(&self) {
        self.worker.stop().await;
    }
}

impl fmt::Debug for Sagas {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sagas").field("config", &self.context.config).finish_non_exhaustive()
    }
}
