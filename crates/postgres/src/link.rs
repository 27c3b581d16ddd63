//! Connections and transactions for the work that this crate does outside of the user's
//! transactions.
//!
//! Even a single statement gets a transaction. sqlx prepares and runs it in two round trips, which
//! a pooler could otherwise send to two different sessions.
//!
//! # Invariants
//!
//! - Every background transaction is safe to retry after an unknown outcome.
//! - No setting, lock or cursor outlives its transaction, so transaction poolers work.

use std::time::Duration;

use sqlx::pool::PoolConnection;
use sqlx::postgres::{PgArguments, PgConnectOptions, PgRow};
use sqlx::query::{Query, QueryScalar};
use sqlx::{AssertSqlSafe, ConnectOptions as _, FromRow, PgConnection, PgPool, Postgres, Row as _};

use crate::Database;
use crate::worker::random_number;

/// The dedicated connection of a background task. It is separate from the pool, so leases can be
/// renewed even while steps and requests occupy the whole pool.
pub(crate) struct Link {
    pub(crate) database: Database,
    /// `None` until the next transaction connects.
    pub(crate) connection: Option<PgConnection>,
}

/// An open transaction. Dropping it without a commit closes its connection, because that connection
/// may be dead, or attached to a former primary.
pub(crate) struct Session<'a> {
    pub(crate) database: &'a Database,
    source: Source<'a>,
    is_open: bool,
}

/// Where the connection of a [`Session`] comes from.
enum Source<'a> {
    Link(&'a mut Option<PgConnection>),
    Pool(Option<PoolConnection<Postgres>>),
}

impl Link {
    pub(crate) async fn open(database: &Database) -> sqlx::Result<Self> {
        let connection = connect(database).await?;
        Ok(Self { database: database.clone(), connection: Some(connection) })
    }

    /// Begins a transaction, and reconnects first if the previous one failed.
    pub(crate) async fn begin(&mut self) -> sqlx::Result<Session<'_>> {
        self.session().await?.begin(INDEX_PLANS).await
    }

    /// Runs a statement without parameters in one round trip.
    pub(crate) async fn peek(&mut self, statement: &'static str) -> sqlx::Result<PgRow> {
        let mut session = self.session().await?;
        let statement = sqlx::raw_sql(session.database.sql(statement));
        let row = statement.fetch_one(session.connection()).await?;
        session.is_open = false;
        Ok(row)
    }

    async fn session(&mut self) -> sqlx::Result<Session<'_>> {
        if self.connection.is_none() {
            self.connection = Some(reconnect(&self.database).await?);
        }
        let source = Source::Link(&mut self.connection);
        Ok(Session { database: &self.database, source, is_open: true })
    }
}

impl<'a> Session<'a> {
    /// Begins a transaction on a connection of the pool.
    pub(crate) async fn pooled(database: &'a Database) -> sqlx::Result<Self> {
        Self::pooled_with(database, INDEX_PLANS).await
    }

    /// Like `pooled`, with custom planner settings. A plain insert needs none, and passes `""`.
    pub(crate) async fn pooled_with(database: &'a Database, plans: &str) -> sqlx::Result<Self> {
        let source = Source::Pool(Some(database.pool().acquire().await?));
        Self { database, source, is_open: true }.begin(plans).await
    }

    /// Runs a script without parameters on the pool, as one transaction in one round trip. Returns
    /// its last row.
    #[cfg(feature = "limits")]
    pub(crate) async fn run_once(
        database: &'a Database,
        script: AssertSqlSafe<String>,
    ) -> sqlx::Result<PgRow> {
        let source = Source::Pool(Some(database.pool().acquire().await?));
        let mut session = Self { database, source, is_open: true };

        // The commit can still fail after the row has arrived, so read the whole response.
        let mut rows = sqlx::raw_sql(script).fetch_all(session.connection()).await?;
        session.is_open = false;
        rows.pop().ok_or(sqlx::Error::RowNotFound)
    }

    pub(crate) fn connection(&mut self) -> &mut PgConnection {
        let connection = match &mut self.source {
            Source::Link(connection) => connection.as_mut(),
            Source::Pool(connection) => connection.as_deref_mut(),
        };
        connection.expect("only `drop` takes the connection")
    }

    pub(crate) async fn commit(mut self) -> sqlx::Result<()> {
        sqlx::raw_sql("commit").execute(self.connection()).await?;
        self.is_open = false;
        Ok(())
    }

    pub(crate) fn query(&self, statement: &'static str) -> Query<'static, Postgres, PgArguments> {
        sqlx::query(self.database.sql(statement))
    }

    pub(crate) fn query_scalar<T>(
        &self,
        statement: &'static str,
    ) -> QueryScalar<'static, Postgres, T, PgArguments>
    where
        (T,): for<'r> FromRow<'r, PgRow>,
    {
        sqlx::query_scalar(self.database.sql(statement))
    }

    async fn begin(mut self, plans: &str) -> sqlx::Result<Self> {
        // The timeouts free the locks of a process that is suspended within a transaction.
        let timeout_millis = (self.database.config().lease / 2).as_millis();
        let begin = format!(
            "begin isolation level read committed;
             set local idle_in_transaction_session_timeout = {timeout_millis};
             set local statement_timeout = {timeout_millis};
             {plans}; {DURABLE}"
        );
        sqlx::raw_sql(AssertSqlSafe(begin)).execute(self.connection()).await?;
        Ok(self)
    }
}

impl Drop for Session<'_> {
    fn drop(&mut self) {
        if !self.is_open {
            return;
        }
        match &mut self.source {
            Source::Link(connection) => drop(connection.take()),
            Source::Pool(connection) => drop(connection.take().map(PoolConnection::detach)),
        }
    }
}

/// Opens a connection through a temporary pool with the user's options, so that their
/// `after_connect` hook runs. A connection from the user's own pool would be tied to the user's
/// runtime, which may be blocked.
async fn connect(database: &Database) -> sqlx::Result<PgConnection> {
    if database.pool().is_closed() {
        return Err(sqlx::Error::PoolClosed);
    }
    let settings = database.pool().options().clone().min_connections(0).max_connections(1);
    let pool = settings.connect_lazy_with(database.background_options());
    Ok(pool.acquire().await?.detach())
}

/// Like [`connect`], but fails early with a useful error.
///
/// A pool retries silently, and finally reports only a timeout. If it takes long, we also connect
/// directly, just to obtain the real error.
async fn reconnect(database: &Database) -> sqlx::Result<PgConnection> {
    let diagnose = async {
        tokio::time::sleep(POOL_WAIT_MAX.min(database.config().lease / 10)).await;
        database.background_options().connect().await
    };
    tokio::select! {
        connection = connect(database) => connection,
        Err(error) = diagnose => Err(error),
    }
}

/// Returns whether `pool` and `other` connect to the same database.
///
/// Both try to take the same random advisory lock. These locks are scoped to a database, so the
/// second attempt fails only if the database is the same.
pub(crate) async fn is_same_database(
    pool: &PgPool,
    other: &PgConnectOptions,
) -> sqlx::Result<bool> {
    let statement = format!("select pg_try_advisory_xact_lock({})", random_number());
    let lock = || sqlx::raw_sql(AssertSqlSafe(statement.as_str()));
    let mut other = other.connect().await?;

    let mut tx = pool.begin().await?;
    lock().execute(&mut *tx).await?;
    let was_free: bool = lock().fetch_one(&mut other).await?.try_get(0)?;
    tx.rollback().await?;
    Ok(!was_free)
}

/// Converts a count or a limit to an SQL `bigint`, saturating on overflow.
pub(crate) fn bigint(number: usize) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// How long [`reconnect`] waits for the pool before it tries a direct connection.
const POOL_WAIT_MAX: Duration = Duration::from_secs(1);

/// Forces plain index scans.
///
/// A queue table is usually empty when it is analyzed, so the planner picks full scans, which
/// become slow under a backlog. Plain index scans also mark the entries of deleted rows, so that
/// later scans skip them.
const INDEX_PLANS: &str = "
    set local enable_seqscan = off;
    set local enable_bitmapscan = off;
    set local jit = off;
    set local plan_cache_mode = force_generic_plan";

/// Overrides `synchronous_commit = off`. Steps run and events are sent as soon as we commit, so a
/// crash must not lose that commit.
const DURABLE: &str = "
    select set_config('synchronous_commit', 'on', true)
    where current_setting('synchronous_commit') = 'off'";
