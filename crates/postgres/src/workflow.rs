//! Durable workflows: sagas written as async functions, which can wait for timers and signals.
//!
//! [`quorate_transactions::workflow`] explains how to write the functions, which run here
//! unchanged. Workflows share their tables, leases and operator commands with
//! [`saga`](crate::saga). They start in your transaction, and run on any replica. A waiting
//! workflow uses no memory in a replica. Guard each step with
//! [`Call::of_step`](crate::Call::of_step).
//!
//! ```no_run
//! use quorate_postgres::workflow::{Config, Failed, Functions, Saga, Workflows, days};
//! use quorate_postgres::{BoxError, Database};
//!
//! async fn order(saga: Saga, cents: u64) -> Result<bool, Failed> {
//!     let paid: u64 = saga.signal("paid").within(days(3)).await?;
//!     Ok(paid == cents)
//! }
//!
//! async fn serve(database: Database) -> Result<(), BoxError> {
//!     let functions = Functions::new().with("order", order);
//!     let sagas = Workflows::start(&database, Config::default(), functions).await?;
//!
//!     // The saga commits with your own rows, or not at all.
//!     let mut tx = database.pool().begin().await?;
//!     sagas.submit_in(&mut tx, "order", "order-17", 500).await?;
//!     tx.commit().await?;
//!
//!     // Days later, at any replica.
//!     let saga = sagas.saga("order", "order-17");
//!     saga.signal("paid", 500).await?;
//!     assert!(saga.result::<bool>().await?);
//!
//!     sagas.stop().await;
//!     Ok(())
//! }
//! ```
//!
//! Timers follow the database clock. A signal wakes a waiting saga within `poll_interval`, or
//! within a third of a lease if one of its steps is running at the time. If a failover loses a
//! signal, the saga waits for it again, or times out.
//!
//! A workflow that panics or does not match its history is parked. It is retried whenever a replica
//! starts, and with the default `max_pause` at least every 5 minutes.

mod handle;
mod signal;
mod status;

use std::sync::Arc;

use futures::FutureExt as _;
use quorate_transactions::saga::flow::Start;
use quorate_transactions::workflow::internal::{Registry, saga_id};
pub use quorate_transactions::workflow::{
    Cause, CrashTest, Entry, EntryKind, Error, Failed, Functions, Receipt, Resolution, Run, Saga,
    SignalWait, State, Status, Step, StepCall, StepError, TraceContext, Value, days,
};
use sqlx::{PgConnection, PgTransaction};

pub use self::handle::Handle;
use crate::Database;
use crate::config::seconds;
use crate::link::Session;
pub use crate::saga::Config;
use crate::saga::{SagaId, Sagas};
use crate::worker::random_number;

/// Runs workflows in this replica, and submits and inspects those of all replicas.
///
/// This handle is cheap to clone, and dropping the last clone stops the background task. The
/// [module](self) has an example.
#[derive(Clone, Debug)]
#[must_use = "this replica stops running sagas when its last handle is dropped"]
pub struct Workflows {
    sagas: Sagas,
    registry: Arc<Registry>,
    trace: Option<TraceContext>,
}

/// A validated request to start a workflow.
struct Submission<'a> {
    /// The primary key, which is derived from the function's name and the user's string id.
    row_id: SagaId,
    name: &'a str,
    start: Start,
}

impl Workflows {
    /// Starts the background thread. Workflow functions and their steps run as tasks on the current
    /// tokio runtime. The `definitions` of `config` are ignored.
    ///
    /// # Errors
    ///
    /// The errors of [`Sagas::start`].
    pub async fn start<S: Send + Sync + 'static>(
        database: &Database,
        config: Config,
        functions: Functions<S>,
    ) -> Result<Self, crate::Error> {
        let registry = functions.into_registry().map_err(crate::Error::Invalid)?;
        let config = Config { definitions: registry.definitions(), ..config };

        let shared = Arc::clone(&registry);
        let act = move |task| {
            let registry = Arc::clone(&shared);
            async move { Ok(registry.perform(task).await) }.boxed()
        };
        let sagas = Sagas::launch(database, config, Box::new(act)).await?;
        let workflows = Self { sagas, registry, trace: None };

        // An error can be ignored, because parked workflows are also retried periodically.
        _ = database.with_timeout(workflows.retry_parked()).await;
        Ok(workflows)
    }

    /// Returns a clone whose new sagas pass a W3C trace on to their [steps](Step::trace).
    pub fn in_trace(&self, trace: TraceContext) -> Self {
        Self { trace: Some(trace), ..self.clone() }
    }

    /// Starts the saga `id` of the function `name`, and waits for its output.
    ///
    /// A retry within the retention period starts nothing, and gets the same result. Ids have 1 to
    /// 1,024 bytes without control characters, and are scoped to their function. Dropping the
    /// future does not cancel the saga.
    ///
    /// # Errors
    ///
    /// The errors of [`submit`](Self::submit) and of [`Handle::result`].
    pub async fn run<O: Value>(&self, name: &str, id: &str, input: impl Value) -> Result<O, Error> {
        self.submit(name, id, input).await?.result().await
    }

    /// Starts a saga like [`run`](Self::run), but waits only until its start is committed.
    ///
    /// # Errors
    ///
    /// [`Error::NoFunction`], [`Error::Invalid`], [`Error::Type`] or [`Error::TooLarge`] for a
    /// wrong argument. [`Error::Mismatch`] if the id has another input, and [`Error::Unavailable`].
    #[doc(alias = "enqueue")]
    pub async fn submit(&self, name: &str, id: &str, input: impl Value) -> Result<Handle, Error> {
        let submission = self.prepare(name, id, input)?;
        let transaction = async {
            // An insert needs no planner settings.
            let mut tx = Session::pooled_with(self.database(), "").await?;
            let verdict = self.insert(tx.connection(), &submission).await?;
            tx.commit().await?;
            Ok(verdict)
        };
        self.database().with_timeout(transaction).await??;
        self.wake();
        Ok(self.saga(name, id))
    }

    /// Adds a saga to `tx`. After the commit, some replica runs it.
    ///
    /// # Errors
    ///
    /// The errors of [`submit`](Self::submit). Only [`Error::Unavailable`] makes `tx` unusable.
    pub async fn submit_in(
        &self,
        tx: &mut PgTransaction<'_>,
        name: &str,
        id: &str,
        input: impl Value,
    ) -> Result<Handle, Error> {
        let submission = self.prepare(name, id, input)?;
        self.insert(tx, &submission).await.map_err(|error| self.database().explain(error))??;
        self.wake();
        Ok(self.saga(name, id))
    }

    /// Returns the handle of a saga, without checking that it exists.
    #[must_use]
    pub fn saga(&self, name: &str, id: &str) -> Handle {
        Handle { workflows: self.clone(), name: name.to_owned(), id: id.to_owned() }
    }

    /// Waits for the running attempts, and hands their sagas over, as [`Sagas::stop`] does.
    pub async fn stop(&self) {
        self.sagas.stop().await;
    }

    /// Retries the workflows that were parked because their function panicked or did not match its
    /// history. This replica may have been deployed with a fix.
    async fn retry_parked(&self) -> sqlx::Result<()> {
        let rules = &self.sagas.context.rules;
        let hashes = Vec::from_iter(rules.hashes().map(u128::to_be_bytes));
        let mut tx = Session::pooled(self.database()).await?;
        let retry = tx.query(RETRY_PARKED).bind(hashes).bind(seconds(rules.max_turn_pause()));
        retry.execute(tx.connection()).await?;
        tx.commit().await
    }

    fn prepare<'a>(
        &self,
        name: &'a str,
        id: &str,
        input: impl Value,
    ) -> Result<Submission<'a>, Error> {
        let row_id = saga_id(name, id)?;
        let max_bytes = self.database().config().max_payload_bytes;
        let input = self.registry.encode_input(name, input, max_bytes)?;
        let start = Start::new(id, random_number().cast_unsigned(), input, self.trace.as_ref());
        Ok(Submission { row_id, name, start })
    }

    /// Inserts the workflow unless it exists. The outer error is a database failure. The inner
    /// error means that the submission was refused, and nothing was written.
    async fn insert(
        &self,
        tx: &mut PgConnection,
        submission: &Submission<'_>,
    ) -> sqlx::Result<Result<(), Error>> {
        let Submission { row_id, name, start } = submission;
        let database = self.database();
        let definition =
            self.sagas.context.rules.newest(name).expect("`prepare` has found the name");
        let input = start.encode();

        loop {
            let insert = sqlx::query(database.sql(SUBMIT))
                .bind(row_id.to_string())
                .bind(database.escape_text(name))
                .bind(database.escape_text(&start.id))
                .bind(&input[..])
                .bind(definition.to_be_bytes());
            if insert.execute(&mut *tx).await?.rows_affected() == 1 {
                return Ok(Ok(()));
            }

            // The id is taken, so check whether this is a retry. If the cleanup has deleted the row
            // in the meantime, insert again.
            let find = sqlx::query_scalar::<_, Vec<u8>>(database.sql(FIRST_INPUT));
            if let Some(first) = find.bind(row_id.to_string()).fetch_optional(&mut *tx).await? {
                return Ok(self.registry.check_repeat(name, first.into(), &start.input));
            }
        }
    }

    fn database(&self) -> &Database {
        &self.sagas.context.database
    }

    /// Makes this replica poll for due sagas soon.
    fn wake(&self) {
        self.sagas.context.has_work.notify_one();
    }
}

impl From<crate::Error> for Error {
    fn from(error: crate::Error) -> Self {
        match error {
            crate::Error::UnknownSaga => Self::UnknownSaga,
            crate::Error::Command(error) => Self::Command(error),
            crate::Error::Corrupt(_) => {
                Self::Parked { cause: Cause::Corrupt, reason: error.to_string() }
            }
            _ => Self::Unavailable(error.into()),
        }
    }
}

/// Also deletes stale signals. The table may have some of an earlier saga with this id, which
/// release 0.1.1 has abandoned without deleting them.
const SUBMIT: &str = "
    with new as (
        insert into {schema}.sagas (id, name, key, input) values ($1::numeric, $2, $3, $4)
        on conflict do nothing returning id
    ), stale as (
        delete from {schema}.saga_signals where saga = (select id from new)
    )
    insert into {schema}.saga_queue (id, definition, bytes)
    select id, $5, octet_length($4) from new";

/// `for key share` writes WAL, so the commit of a retry also waits for a synchronous standby.
const FIRST_INPUT: &str = "select input from {schema}.sagas where id = $1::numeric for key share";

/// These workflows are due within the longest retry pause, `$2`. Bounding `run_at` by it keeps the
/// index scan from visiting most workflows that wait for a timer.
const RETRY_PARKED: &str = "
    update {schema}.saga_queue set run_at = statement_timestamp() where id = any(array(
        select id from {schema}.saga_queue
        where definition = any($1) and not is_suspect and is_parked and owner is null and run_at
            between statement_timestamp() and statement_timestamp() + make_interval(secs => $2)
        for no key update skip locked))";
