//! Two-phase commit across databases, with `PREPARE TRANSACTION`. It needs no table.
//!
//! [`Postgres`] is a resource for the coordinator of [`quorate_transactions::xa`], which has the
//! manual. The feature `xa` re-exports that coordinator here.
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
//! - Only the role that has prepared a transaction can finish it, so do not change the role within
//!   the work. The role needs `pg_control_system()`, which is public by default.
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

/// One database as a [`Resource`], whose work is a transaction of its pool. Cheap to clone.
///
/// The second phase has up to four connections of its own, with the settings of the pool. It
/// therefore continues while the whole pool waits for the locks of a prepared branch.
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
    /// The work is from another pool, or the address leads elsewhere than at the prepare.
    #[error(
        "the branch belongs to another database: correct the address of the resource, and begin \
         its work on its own pool"
    )]
    OtherDatabase,
    /// The server is a standby, whose knowledge may be stale.
    #[error("the server is a standby: point the address at the primary")]
    Standby,
}

struct Shared {
    name: String,
    pool: PgPool,
    own_pool: PgPool,
    /// The database to which `own_pool` has led last. Empty before the first receipt.
    identity: Mutex<String>,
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
        let own_pool = settings.connect_lazy_with((*pool.connect_options()).clone());
        Self(Arc::new(Shared { name: name.into(), pool, own_pool, identity: Mutex::default() }))
    }

    /// Returns the pool on which work begins.
    #[must_use]
    pub fn pool(&self) -> &PgPool {
        &self.0.pool
    }

    async fn finish(&self, verb: &str, xid: Xid) -> Result<bool, BoxError> {
        let mut lease = self.lease().await?;
        let was_prepared = match lease.run(format!("{verb} prepared '{xid}'")).await {
            Ok(_) => true,
            Err(error) if sqlstate(&error) == UNDEFINED_OBJECT => false,
            Err(error) => return Err(error.into()),
        };
        lease.release();
        Ok(was_prepared)
    }

    /// Fails unless the second phase would reach the database `identity`.
    async fn check_identity(&self, identity: &str) -> Result<(), BoxError> {
        if *self.0.identity.lock() != identity {
            let mut lease = self.lease().await?;
            lease.check_identity(identity).await?;
            lease.release();
            identity.clone_into(&mut self.0.identity.lock());
        }
        Ok(())
    }

    async fn lease(&self) -> sqlx::Result<Lease> {
        // The user may have rotated the password, or changed the address.
        self.0.own_pool.set_connect_options((*self.0.pool.connect_options()).clone());
        Ok(Lease(Some(self.0.own_pool.acquire().await?)))
    }
}

impl Resource for Postgres {
    type Work = PgTransaction<'static>;

    fn name(&self) -> &str {
        &self.0.name
    }

    async fn prepare(&self, xid: Xid, mut work: Self::Work) -> Result<(), BoxError> {
        // sqlx rolls back when `work` is dropped, and `begin` gives it an empty transaction for it.
        run_in(&mut work, &format!("prepare transaction '{xid}'; begin")).await.map(drop)
    }

    async fn commit(&self, xid: Xid) -> Result<bool, BoxError> {
        self.finish("commit", xid).await
    }

    async fn abort(&self, xid: Xid) -> Result<bool, BoxError> {
        self.finish("rollback", xid).await
    }

    async fn prepared(&self) -> Result<Vec<Xid>, BoxError> {
        let mut lease = self.lease().await?;
        let rows = lease.run(PREPARED.to_owned()).await?;
        lease.release();

        let mut xids = Vec::new();
        for row in rows {
            xids.extend(Xid::parse(row.try_get(0)?));
        }
        Ok(xids)
    }

    /// The receipt is the text `1 SYSTEM/DATABASE EPOCH TRANSACTION`, where 1 is its version.
    async fn receipt(&self, work: &mut Self::Work) -> Result<Bytes, BoxError> {
        let query = format!("select {IDENTITY}, {EPOCH}, txid_current(), {IS_DISABLED}");
        let row = only(run_in(work, &query).await?)?;
        let identity: &str = row.try_get(0)?;
        let epoch: &str = row.try_get(1)?;
        let transaction: i64 = row.try_get(2)?;
        if row.try_get(3)? {
            return Err(ResourceError::Disabled.into());
        }

        self.check_identity(identity).await?;
        Ok(format!("1 {identity} {epoch} {transaction}").into())
    }

    async fn state(&self, receipt: &[u8]) -> Result<BranchState, BoxError> {
        let fields: Vec<&str> = str::from_utf8(receipt).unwrap_or_default().split(' ').collect();
        let ["1", identity, epoch, transaction] = fields[..] else {
            return Err(ResourceError::OtherDatabase.into());
        };
        let transaction: i64 = transaction.parse()?;

        let mut lease = self.lease().await?;
        lease.check_identity(identity).await?;
        let row = match lease.run(format!("select txid_status({transaction}), {EPOCH}")).await {
            Ok(rows) => only(rows)?,
            // The id is in the future: a crash has left no trace of the transaction.
            Err(error) if sqlstate(&error) == INVALID_PARAMETER => return Ok(BranchState::Aborted),
            Err(error) => return Err(error.into()),
        };
        lease.release();

        // After a crash, the id of a transaction that has left no trace is given to another one.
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

/// A connection of the second phase. Unless it is released, it is closed: it may hang, or lead to
/// a former primary.
struct Lease(Option<PoolConnection<sqlx::Postgres>>);

impl Lease {
    async fn run(&mut self, statement: String) -> sqlx::Result<Vec<PgRow>> {
        let connection = self.0.as_deref_mut().expect("a lease has its connection until it ends");
        sqlx::raw_sql(AssertSqlSafe(statement)).fetch_all(connection).await
    }

    async fn check_identity(&mut self, identity: &str) -> Result<(), BoxError> {
        let row = only(self.run(format!("select {IDENTITY}, pg_is_in_recovery()")).await?)?;
        if row.try_get::<&str, _>(0)? != identity {
            return Err(ResourceError::OtherDatabase.into());
        }
        if row.try_get(1)? {
            return Err(ResourceError::Standby.into());
        }
        Ok(())
    }

    fn release(mut self) {
        self.0 = None;
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        drop(self.0.take().map(PoolConnection::detach));
    }
}

/// Runs `statements` if the transaction is open. In a failed one, and outside of any, `PREPARE
/// TRANSACTION` succeeds without preparing. A savepoint fails in both cases.
async fn run_in(work: &mut PgConnection, statements: &str) -> Result<Vec<PgRow>, BoxError> {
    let statements = format!("savepoint quorate_xa; release quorate_xa; {statements}");
    match sqlx::raw_sql(AssertSqlSafe(statements)).fetch_all(work).await {
        Err(error) if NOT_OPEN.contains(&&*sqlstate(&error)) => Err(ResourceError::NotOpen.into()),
        other => Ok(other?),
    }
}

fn only(mut rows: Vec<PgRow>) -> sqlx::Result<PgRow> {
    rows.pop().ok_or(sqlx::Error::RowNotFound)
}

/// The view has all databases of the server, but a session can finish only those of its own.
const PREPARED: &str = "select gid from pg_prepared_xacts where database = current_database()";

/// Stays the same across restarts, renames and failovers.
const IDENTITY: &str = "
    (select system_identifier || '/' || oid from pg_control_system(), pg_database
     where datname = current_database())";

/// Changes with each crash recovery, which resets the statistics. The start time of the server
/// would miss the recovery after the crash of one backend.
const EPOCH: &str = "
    (select concat(to_char(stats_reset at time zone 'UTC', 'YYYYMMDDHH24MISSUS'))
     from pg_stat_archiver)";

const IS_DISABLED: &str = "current_setting('max_prepared_transactions') = '0'";

const UNDEFINED_OBJECT: &str = "42704";
const INVALID_PARAMETER: &str = "22023";
const NOT_OPEN: [&str; 2] = ["25P01", "25P02"];

/// Concurrent commits share a sync of the server.
const CONNECTIONS_MAX: u32 = 4;
