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

mod attempt;
mod batch;
mod config;
mod held;
mod operator;
mod queue;
mod runner;
mod status;
mod waiters;

use std::fmt;
use std::sync::Arc;

use futures::FutureExt as _;
use quorate_transactions::saga::detached::Rules;
pub use quorate_transactions::saga::{CommandError, Definition, Outcome, Resolution, SagaId, Task};
use sqlx::{PgConnection, PgTransaction};
use tokio::sync::{Notify, mpsc, oneshot};

pub use self::config::Config;
use self::runner::{Message, Runner};
pub use self::status::{State, Status};
use crate::error::check_length;
use crate::link::Link;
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
    context: Arc<Context>,
    worker: Worker,
}

/// The parts that the handles share with the background task and its attempts.
struct Context {
    database: Database,
    config: Config,
    rules: Arc<Rules>,
    act: attempt::Act,
    /// Each running attempt and each waiting caller sends one message, which bounds the queue.
    messages: mpsc::UnboundedSender<Message>,
    /// A hint that a saga is due, or will be after the commit of its caller.
    has_work: Notify,
}

impl Sagas {
    /// Starts a task on the present tokio runtime, which calls `act` for each attempt of a step or
    /// an undo. Each attempt is a task of its own, and must not block its thread.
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
        let rules = config.rules(database.config().max_payload_bytes)?;
        let link = Link::open(database).await?;
        let (messages, inbox) = mpsc::unbounded_channel();
        let context = Arc::new(Context {
            database: database.clone(),
            config,
            rules,
            act: Box::new(move |task| act(task).boxed()),
            messages,
            has_work: Notify::new(),
        });
        let (worker, stop) = Worker::new(database);
        tokio::spawn(Runner::new(Arc::clone(&context), inbox, stop).run(link));
        Ok(Self { context, worker })
    }

    /// Adds the saga `id` to `tx`, with the last definition that is called `name`. After the
    /// commit, some replica runs it. A repeat with the same name and input changes nothing.
    ///
    /// Ids must be unique among all sagas of the schema, and among all sagas of this name that call
    /// the same service. A UUID is always safe.
    ///
    /// # Errors
    ///
    /// [`Error::NoDefinition`], [`Error::TooLarge`], or [`Error::Mismatch`] if the id belongs to
    /// another saga.
    pub async fn submit(
        &self,
        tx: &mut PgTransaction<'_>,
        id: SagaId,
        name: &str,
        input: impl AsRef<[u8]>,
    ) -> Result<(), Error> {
        let Context { database, rules, has_work, .. } = &*self.context;
        let input = input.as_ref();
        check_length("input", input, database.config().max_payload_bytes)?;
        let definition = rules.newest(name).ok_or_else(|| Error::NoDefinition(name.to_owned()))?;
        let start = Start { id: id.0.to_string(), name: database.text(name), input, definition };
        let is_stored =
            start.insert(database, tx).await.map_err(|error| database.explain(error))?;
        if !is_stored {
            return Err(Error::Mismatch);
        }
        has_work.notify_one();
        Ok(())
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

/// The columns of a new saga.
struct Start<'a> {
    id: String,
    name: String,
    input: &'a [u8],
    definition: u128,
}

impl Start<'_> {
    /// Returns whether the id belongs to this saga afterwards.
    async fn insert(&self, database: &Database, tx: &mut PgConnection) -> sqlx::Result<bool> {
        let Self { id, name, input, definition } = self;
        loop {
            let insert = sqlx::query(database.sql(SUBMIT)).bind(id).bind(name).bind(input);
            let result = insert.bind(definition.to_be_bytes()).execute(&mut *tx).await?;
            if result.rows_affected() == 1 {
                return Ok(true);
            }
            let compare = sqlx::query_scalar(database.sql(IS_SAME)).bind(id).bind(name).bind(input);
            // No row is found if the cleanup has deleted it between the two statements.
            if let Some(is_same) = compare.fetch_optional(&mut *tx).await? {
                return Ok(is_same);
            }
        }
    }
}

const SUBMIT: &str = "
    with new as (
        insert into {schema}.sagas (id, name, input) values ($1::numeric, $2, $3)
        on conflict do nothing returning id
    )
    insert into {schema}.saga_queue (id, definition, bytes)
    select id, $4, octet_length($3) from new";

const IS_SAME: &str = "select name = $2 and input = $3 from {schema}.sagas where id = $1::numeric";
