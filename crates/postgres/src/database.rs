//! The [`Database`] handle, and the state that all parts of this crate share.
//!
//! Other modules add their own methods to it, such as `guard` and `publish`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::{fmt, io};

use parking_lot::Mutex;
use sqlx::postgres::PgConnectOptions;
use sqlx::{AssertSqlSafe, PgPool};

use crate::error::{READ_ONLY, sqlstate};
use crate::events::event;
use crate::meter::Meter;
use crate::migration::Catalog;
use crate::{Config, Error, cleanup, link, pool};

/// A handle to this crate's tables in your database. It is cheap to clone.
///
/// [`guard`](Self::guard) and [`publish`](Self::publish) write in a transaction of yours, which
/// must belong to the same database. [`Sagas`](crate::saga::Sagas) and
/// [`Relay`](crate::outbox::Relay) work in the background.
///
/// # Connections
///
/// Each `Sagas` and each `Relay` has its own thread and one connection outside your pool, so
/// neither a busy pool nor a blocking step makes it lose a lease. Allow for these connections in
/// the server's limit. If your code blocks for twice its timeout plus one lease, its work is handed
/// to other replicas.
///
/// If a write of this crate reaches a standby, the read-only connections of your pool are closed.
/// Connections that hang during one of your requests cannot be freed, because sqlx has no
/// keepalive. If the whole pool is stuck, [`problems`](Self::problems) reports it, and the replica
/// stops claiming sagas once a step has failed.
///
/// Set `idle_in_transaction_session_timeout` for your role. Otherwise a replica that hangs in one
/// of your transactions keeps its keys and rows locked. Also alert on the age of the oldest
/// transaction: it keeps `VACUUM` from removing dead rows, which slows down every queue.
///
/// PgBouncer works in transaction mode. `docs/operating.md` in the repository lists its settings.
///
/// # Examples
///
/// ```no_run
/// use quorate_postgres::{Config, Database, Error};
///
/// async fn open(pool: sqlx::PgPool) -> Result<Database, Error> {
///     Database::open(pool, Config::new("billing")).await
/// }
/// ```
#[derive(Clone)]
pub struct Database(pub(crate) Arc<Shared>);

pub(crate) struct Shared {
    pool: PgPool,
    pool_health: pool::Health,
    /// Where background tasks connect, if that differs from the pool's address.
    background: Option<PgConnectOptions>,
    config: Config,
    catalog: Catalog,
    meter: Meter,
    #[cfg(feature = "election")]
    pub(crate) elections: crate::election::Elections,
    /// The latest error of each failing background task, by the random id of the task.
    problems: Mutex<BTreeMap<i64, String>>,
}

impl Database {
    /// Creates or [migrates](crate::migrations) the schema, and checks its version and the role's
    /// privileges. Any number of replicas may do so concurrently.
    ///
    /// Tasks on the current tokio runtime delete expired rows and watch the pool, until the last
    /// handle is dropped.
    ///
    /// # Errors
    ///
    /// [`Error::NoSchema`], [`Error::NoMigration`], [`Error::NewerSchema`] or [`Error::NoRight`] if
    /// the schema is unusable. [`Error::NotAdopted`] or [`Error::OtherSchema`] if it is unclear
    /// which rows belong to the service. [`Error::Invalid`] for a wrong setting. A failed call
    /// changes nothing.
    pub async fn open(pool: PgPool, config: Config) -> Result<Self, Error> {
        Self::start(pool, None, config).await
    }

    /// Like [`open`](Self::open), with a separate address for the connections that renew leases.
    ///
    /// If `pool` connects through PgBouncer, slow steps can occupy all of its server connections
    /// and block the renewals. Point `background` at the server itself, or at a second PgBouncer
    /// pool.
    ///
    /// # Errors
    ///
    /// The errors of [`open`](Self::open), and [`Error::Invalid`] if `background` leads to another
    /// database.
    pub async fn open_with_background(
        pool: PgPool,
        background: PgConnectOptions,
        config: Config,
    ) -> Result<Self, Error> {
        if !link::is_same_database(&pool, &background).await? {
            return Err(Error::Invalid("`background` must connect to the same database as `pool`"));
        }
        Self::start(pool, Some(background), config).await
    }

    async fn start(
        pool: PgPool,
        background: Option<PgConnectOptions>,
        config: Config,
    ) -> Result<Self, Error> {
        config.check()?;
        let shared = Arc::new(Shared {
            catalog: Catalog::open(&pool, &config).await?,
            pool,
            pool_health: pool::Health::default(),
            background,
            config,
            meter: Meter::default(),
            #[cfg(feature = "election")]
            elections: crate::election::Elections::default(),
            problems: Mutex::default(),
        });

        // The tasks hold weak references, so that they end with the last handle.
        tokio::spawn(pool::watch(Arc::downgrade(&shared)));
        if let Some(interval) = shared.config.cleanup_interval {
            tokio::spawn(cleanup::run(Arc::downgrade(&shared), interval));
        }
        Ok(Self(shared))
    }

    /// Returns the pool that was passed to `open`.
    #[must_use]
    pub fn pool(&self) -> &PgPool {
        &self.0.pool
    }

    /// Returns one line for each failing background task of this process, and one for an unusable
    /// pool. The tasks retry automatically. Include these lines in your health check.
    #[doc(alias = "health")]
    #[must_use]
    pub fn problems(&self) -> Vec<String> {
        self.0.problems.lock().values().cloned().collect()
    }

    pub(crate) fn config(&self) -> &Config {
        &self.0.config
    }

    pub(crate) fn catalog(&self) -> &Catalog {
        &self.0.catalog
    }

    pub(crate) fn pool_health(&self) -> &pool::Health {
        &self.0.pool_health
    }

    /// Returns the options for a background connection. The pool's options are read each time,
    /// because the user may change them, for example to rotate a password.
    pub(crate) fn background_options(&self) -> PgConnectOptions {
        self.0.background.clone().unwrap_or_else(|| (*self.pool().connect_options()).clone())
    }

    pub(crate) fn meter(&self) -> &Meter {
        &self.0.meter
    }

    /// Expands a statement template for this schema; see [`Catalog::sql`].
    pub(crate) fn sql(&self, statement: &'static str) -> AssertSqlSafe<String> {
        self.0.catalog.sql(statement)
    }

    /// Converts an sqlx error to one that names a remedy, where one is known. After a write to a
    /// standby, also tells the pool watcher to close read-only connections.
    pub(crate) fn explain(&self, error: sqlx::Error) -> Error {
        if sqlstate(&error) == READ_ONLY {
            self.pool_health().note_standby();
        }
        self.0.catalog.explain(error)
    }

    /// Runs one of this crate's transactions with a timeout, because a connection can hang without
    /// an error. The timeout is half a lease, which leaves time for one retry.
    pub(crate) async fn with_timeout<T>(
        &self,
        transaction: impl Future<Output = sqlx::Result<T>>,
    ) -> Result<T, Error> {
        let limit = self.config().lease / 2;
        match tokio::time::timeout(limit, transaction).await {
            Ok(result) => result.map_err(|error| self.explain(error)),
            Err(_) => {
                let text = format!(
                    "no answer within {limit:?}: check the server, or on a slow link raise `lease`"
                );
                Err(Error::Database(io::Error::new(io::ErrorKind::TimedOut, text).into()))
            }
        }
    }

    /// Escapes the characters that a column of type `text` would refuse.
    pub(crate) fn escape_text(&self, text: &str) -> String {
        let mut escaped = String::with_capacity(text.len());
        for character in text.chars() {
            if character != '\0' && (character.is_ascii() || self.0.catalog.takes_unicode) {
                escaped.push(character);
            } else {
                escaped.extend(character.escape_unicode());
            }
        }
        escaped
    }

    /// Records the failure of a background task. Logs it only if it differs from the previous one.
    pub(crate) fn report_problem(&self, task_id: i64, task: &str, error: impl fmt::Display) {
        let problem = format!("{task}: {error}");
        let former = self.0.problems.lock().insert(task_id, problem.clone());
        if former.as_ref() != Some(&problem) {
            event!(warn, "problem found", problem = problem);
        }
    }

    /// Records that a background task has recovered or stopped.
    pub(crate) fn clear_problem(&self, task_id: i64) {
        let former = self.0.problems.lock().remove(&task_id);
        if let Some(problem) = former {
            event!(info, "problem ended", problem = problem);
        }
    }
}

impl fmt::Debug for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Database").field("config", self.config()).finish_non_exhaustive()
    }
}
