//! Two-phase commit across databases, with `PREPARE TRANSACTION`. It needs no table.
//!
//! [`Postgres`] is a resource for the coordinator of [`quorate_transactions::xa`], which explains
//! the protocol. The feature `xa` re-exports that coordinator here. It needs a directory for its
//! log, and prepared transactions keep their locks while it is down.
//!
//! ```no_run
//! use quorate_postgres::sqlx::{self, PgPool};
//! use quorate_postgres::xa::{Branch, Config, Coordinator, Postgres};
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let east = Postgres::new("east", PgPool::connect_lazy("postgres://east.internal/bank")?);
//!     let west = Postgres::new("west", PgPool::connect_lazy("postgres://west.internal/bank")?);
//!     let config = Config::new("data/xa").resource(&east).resource(&west);
//!     let coordinator = Coordinator::start(config).await?;
//!
//!     let add = "update accounts set balance = balance + $1 where name = $2";
//!     let mut debit = east.pool().begin().await?;
//!     sqlx::query(add).bind(-30).bind("ann").execute(&mut *debit).await?;
//!     let mut credit = west.pool().begin().await?;
//!     sqlx::query(add).bind(30).bind("bob").execute(&mut *credit).await?;
//!
//!     coordinator.commit([Branch::new(&east, debit), Branch::new(&west, credit)]).await?;
//!     Ok(())
//! }
//! ```
//!
//! # The server
//!
//! - Set `max_prepared_transactions` to at least `max_connections`. It is 0 by default.
//! - Only a superuser or the role that has prepared a transaction can finish it. Work that has
//!   switched its role is therefore refused, unless it ends with `reset role`.
//! - The role needs `pg_control_system()`, which is public by default.
//! - Work with temporary tables, `LISTEN` or `NOTIFY` cannot be prepared.
//! - A prepared transaction holds back `VACUUM`. Alert on old rows in `pg_prepared_xacts`.
//! - A failover to an asynchronous standby can lose a branch, like any other commit.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use sqlx::pool::PoolConnection;
use sqlx::postgres::PgRow;
use sqlx::{AssertSqlSafe, PgConnection, PgPool, PgTransaction, Row as _};

use crate::BoxError;
use crate::error::sqlstate;

pub use quorate_transactions::Decision;
#[cfg(feature = "xa")]
pub use quorate_transactions::xa::{
    Branch, CommitError, Config, Coordinator, RequestError, StartError, Status, StopError,
};
pub use quorate_transactions::xa::{BranchState, Problem, Resource, Xid};

/// A database that takes part in two-phase commit, as a [`Resource`]. It is cheap to clone.
///
/// You do the work of a branch in a transaction from the pool. The second phase uses up to four
/// separate connections with the same settings, so it can proceed even while the whole pool is
/// waiting for the locks of a prepared branch.
///
/// Its errors are [`ResourceError`] and [`sqlx::Error`]. The [module](self) has an example.
#[derive(Clone)]
pub struct Postgres(Arc<Shared>);

/// A mistake in the use of a [`Postgres`]. The call has changed nothing.
#[derive(Clone, Debug, Eq, thiserror::Error, PartialEq)]
#[non_exhaustive]
pub enum ResourceError {
    /// The server has `max_prepared_transactions = 0`.
    #[error(
        "prepared transactions are disabled: run `alter system set max_prepared_transactions = \
         100`, and restart the server"
    )]
    Disabled,
    /// A statement of the work has failed, or has ended the transaction.
    #[error("the transaction has failed or ended before its prepare: check each of its statements")]
    NotOpen,
    /// The transaction is on a different database, or the address has changed since the prepare.
    #[error(
        "the branch belongs to another database: correct the address of the resource, and begin \
         its work on its own pool"
    )]
    OtherDatabase,
    /// The work has switched to a role whose prepared transactions this resource cannot finish.
    #[error("the work has switched its role: end it with `reset role`")]
    OtherRole,
    /// The server is a standby, so its data may be stale.
    #[error("the server is a standby: point the address at the primary")]
    Standby,
}

struct Shared {
    name: String,
    pool: PgPool,
    second_phase_pool: PgPool,
    /// The last origin whose branches `second_phase_pool` was found to reach.
    verified: Mutex<Option<Origin>>,
}

/// The database and the role of a branch.
#[derive(Eq, PartialEq)]
struct Origin {
    /// See [`IDENTITY`].
    identity: String,
    role: String,
}

impl Postgres {
    /// Returns the database of `pool` as the resource `name`. Does not connect.
    ///
    /// # Panics
    ///
    /// Outside of a tokio runtime.
    #[must_use]
    pub fn new(name: impl Into<String>, pool: PgPool) -> Self {
        let settings = pool.options().clone().min_connections(0).max_connections(CONNECTIONS_MAX);
        let second_phase_pool = settings.connect_lazy_with((*pool.connect_options()).clone());
        Self(Arc::new(Shared {
            name: name.into(),
            pool,
            second_phase_pool,
            verified: Mutex::default(),
        }))
    }

    /// Returns the pool on which work begins.
    #[must_use]
    pub fn pool(&self) -> &PgPool {
        &self.0.pool
    }

    /// Commits or rolls back a prepared transaction. Returns `false` if there is none with `xid`.
    async fn finish(&self, verb: &str, xid: Xid) -> Result<bool, BoxError> {
        let mut connection = self.check_out().await?;
        let was_prepared = match connection.run(format!("{verb} prepared '{xid}'")).await {
            Ok(_) => true,
            Err(error) if sqlstate(&error) == UNDEFINED_OBJECT => false,
            Err(error) => return Err(error.into()),
        };
        connection.release();
        Ok(was_prepared)
    }

    /// Checks that the second phase could finish a branch from `origin`. A success is cached.
    async fn check_origin(&self, origin: Origin) -> Result<(), BoxError> {
        if self.0.verified.lock().as_ref() == Some(&origin) {
            return Ok(());
        }

        let mut connection = self.check_out().await?;
        connection.check_identity(&origin.identity).await?;
        let row = single_row(connection.run(ROLE.to_owned()).await?)?;
        connection.release();

        let is_superuser: bool = row.try_get(1)?;
        if row.try_get::<&str, _>(0)? != origin.role && !is_superuser {
            return Err(ResourceError::OtherRole.into());
        }
        *self.0.verified.lock() = Some(origin);
        Ok(())
    }

    async fn check_out(&self) -> sqlx::Result<Checkout> {
        // The user may have rotated the password, or changed the address.
        self.0.second_phase_pool.set_connect_options((*self.0.pool.connect_options()).clone());
        Ok(Checkout(Some(self.0.second_phase_pool.acquire().await?)))
    }
}

impl Resource for Postgres {
    type Work = PgTransaction<'static>;

    fn name(&self) -> &str {
        &self.0.name
    }

    async fn prepare(&self, xid: Xid, mut work: Self::Work) -> Result<(), BoxError> {
        // `prepare transaction` ends the transaction, but sqlx still rolls back when `work` is
        // dropped. The trailing `begin` gives it an empty transaction to roll back.
        run_if_open(&mut work, &format!("prepare transaction '{xid}'; begin")).await.map(drop)
    }

    async fn commit(&self, xid: Xid) -> Result<bool, BoxError> {
        self.finish("commit", xid).await
    }

    async fn abort(&self, xid: Xid) -> Result<bool, BoxError> {
        self.finish("rollback", xid).await
    }

    async fn prepared(&self) -> Result<Vec<Xid>, BoxError> {
        let mut connection = self.check_out().await?;
        // The coordinator calls this at its start, which then shows a wrong setup.
        connection.check_server().await?;
        let rows = connection.run(PREPARED.to_owned()).await?;
        connection.release();

        let mut xids = Vec::new();
        for row in rows {
            // Prepared transactions of other applications do not parse, and are skipped.
            xids.extend(Xid::parse(row.try_get(0)?));
        }
        Ok(xids)
    }

    /// Returns what `state` needs to look up the fate of this transaction later.
    ///
    /// The format is the text `1 SYSTEM/DATABASE EPOCH TRANSACTION`, where 1 is its version.
    async fn receipt(&self, work: &mut Self::Work) -> Result<Bytes, BoxError> {
        let query =
            format!("select {IDENTITY}, {EPOCH}, txid_current(), {IS_DISABLED}, current_user");
        let row = single_row(run_if_open(work, &query).await?)?;
        let identity: &str = row.try_get(0)?;
        let epoch: &str = row.try_get(1)?;
        let transaction: i64 = row.try_get(2)?;
        let is_disabled: bool = row.try_get(3)?;
        if is_disabled {
            return Err(ResourceError::Disabled.into());
        }

        self.check_origin(Origin { identity: identity.to_owned(), role: row.try_get(4)? }).await?;
        Ok(format!("1 {identity} {epoch} {transaction}").into())
    }

    async fn state(&self, receipt: &[u8]) -> Result<BranchState, BoxError> {
        let fields: Vec<&str> = str::from_utf8(receipt).unwrap_or_default().split(' ').collect();
        let ["1", identity, epoch, transaction] = fields[..] else {
            return Err(ResourceError::OtherDatabase.into());
        };
        let transaction: i64 = transaction.parse()?;

        let mut connection = self.check_out().await?;
        connection.check_identity(identity).await?;
        let row = match connection.run(format!("select txid_status({transaction}), {EPOCH}")).await
        {
            Ok(rows) => single_row(rows)?,
            // The server has not assigned this id yet, so the transaction was lost in a crash.
            Err(error) if sqlstate(&error) == INVALID_PARAMETER => return Ok(BranchState::Aborted),
            Err(error) => return Err(error.into()),
        };
        connection.release();

        // After a crash, the server may reuse the id of a lost transaction. A status other than
        // "aborted" can only be trusted if there has been no crash since the receipt.
        let is_same_transaction = row.try_get::<&str, _>(1)? == epoch && !epoch.is_empty();
        Ok(match row.try_get(0)? {
            Some("aborted") => BranchState::Aborted,
            Some("committed") if is_same_transaction => BranchState::Committed,
            Some("in progress") if is_same_transaction => BranchState::Pending,
            _ => BranchState::Unknown,
        })
    }
}

impl fmt::Debug for Postgres {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Postgres").field("name", &self.0.name).finish_non_exhaustive()
    }
}

/// A connection taken from the second-phase pool. It is closed on drop unless it was released,
/// because after an error it may hang, or be attached to a former primary.
struct Checkout(Option<PoolConnection<sqlx::Postgres>>);

impl Checkout {
    async fn run(&mut self, statement: String) -> sqlx::Result<Vec<PgRow>> {
        let connection = self.0.as_deref_mut().expect("only `release` and `drop` take it");
        sqlx::raw_sql(AssertSqlSafe(statement)).fetch_all(connection).await
    }

    async fn check_identity(&mut self, identity: &str) -> Result<(), BoxError> {
        let row = single_row(self.run(format!("select {IDENTITY}, pg_is_in_recovery()")).await?)?;
        if row.try_get::<&str, _>(0)? != identity {
            return Err(ResourceError::OtherDatabase.into());
        }
        let is_standby: bool = row.try_get(1)?;
        if is_standby {
            return Err(ResourceError::Standby.into());
        }
        Ok(())
    }

    /// Tests the conditions that the module lists.
    async fn check_server(&mut self) -> Result<(), BoxError> {
        let query = format!("select {IS_DISABLED}, pg_is_in_recovery(), {IDENTITY}");
        let row = single_row(self.run(query).await?)?;
        if row.try_get(0)? {
            return Err(ResourceError::Disabled.into());
        }
        if row.try_get(1)? {
            return Err(ResourceError::Standby.into());
        }
        Ok(())
    }

    /// Returns the connection to the pool.
    fn release(mut self) {
        self.0 = None;
    }
}

impl Drop for Checkout {
    fn drop(&mut self) {
        drop(self.0.take().map(PoolConnection::detach));
    }
}

/// Runs `statements`, or fails if the transaction has already failed or ended.
///
/// In both cases `PREPARE TRANSACTION` would report success without preparing anything. Creating a
/// savepoint does fail, so that serves as the check.
async fn run_if_open(work: &mut PgConnection, statements: &str) -> Result<Vec<PgRow>, BoxError> {
    let statements = format!("savepoint quorate_xa; release quorate_xa; {statements}");
    match sqlx::raw_sql(AssertSqlSafe(statements)).fetch_all(work).await {
        Err(error) if NOT_OPEN.contains(&&*sqlstate(&error)) => Err(ResourceError::NotOpen.into()),
        other => Ok(other?),
    }
}

fn single_row(mut rows: Vec<PgRow>) -> sqlx::Result<PgRow> {
    rows.pop().ok_or(sqlx::Error::RowNotFound)
}

/// The view covers all databases of the server, but a session can only finish transactions of its
/// own database.
const PREPARED: &str = "select gid from pg_prepared_xacts where database = current_database()";

/// Identifies a database. The value stays the same across restarts, renames and failovers.
const IDENTITY: &str = "
    (select system_identifier || '/' || oid from pg_control_system(), pg_database
     where datname = current_database())";

/// A value that changes with every crash recovery, because recovery resets the statistics. The
/// server's start time would not do: it stays the same when only one backend crashes.
const EPOCH: &str = "
    (select concat(to_char(stats_reset at time zone 'UTC', 'YYYYMMDDHH24MISSUS'))
     from pg_stat_archiver)";

const ROLE: &str = "select current_user, rolsuper from pg_roles where rolname = current_user";

const IS_DISABLED: &str = "current_setting('max_prepared_transactions') = '0'";

const UNDEFINED_OBJECT: &str = "42704";
const INVALID_PARAMETER: &str = "22023";
/// The SQLSTATEs for "no active transaction" and "in a failed transaction".
const NOT_OPEN: [&str; 2] = ["25P01", "25P02"];

/// More than one, so that concurrent commits can share a WAL flush.
const CONNECTIONS_MAX: u32 = 4;
