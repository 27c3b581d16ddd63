//! Stores the token buckets of a rate limit that all replicas share.

use bytes::Bytes;
use quorate_resilience::rate::shared::{Grant, Request, Store, StoreError};
use sha2::{Digest as _, Sha256};
use sqlx::{AssertSqlSafe, Row as _};

use crate::error::sqlstate;
use crate::link::Session;
use crate::{Database, Error};

/// The buckets of a [`SharedLimiter`](quorate_resilience::SharedLimiter), in the table `limits`.
///
/// Each request is a single upsert on a connection from your pool, and works through PgBouncer.
/// sqlx pings the connection first, unless the pool has `test_before_acquire(false)`.
///
/// If the pool cannot serve a request within the limiter's `timeout`, the limiter treats that as an
/// outage. With `Outage::Local`, it still enforces a local limit.
///
/// Commits do not wait for the disk or a standby, so a crash or a failover can give each key one
/// extra burst. [`Database::clean`] deletes idle keys.
///
/// # Examples
///
/// ```no_run
/// use quorate_postgres::quorate_resilience::{Quota, SharedLimiter};
/// use quorate_postgres::{BoxError, Database};
///
/// async fn serve(database: &Database) -> Result<(), BoxError> {
///     let limiter = SharedLimiter::new("api", database.limits()?, Quota::per_second(100))?;
///     limiter.check("customer-7").await?;
///     Ok(())
/// }
/// ```
#[derive(Clone, Debug)]
pub struct Limits {
    database: Database,
}

impl Database {
    /// Returns the store for rate limits that all replicas share.
    ///
    /// # Errors
    ///
    /// None: [`open`](Self::open) has checked the table.
    pub fn limits(&self) -> Result<Limits, Error> {
        Ok(Limits { database: self.clone() })
    }
}

impl Limits {
    async fn upsert(&self, request: &Request) -> sqlx::Result<Grant> {
        // The values are formatted into the SQL. Bound parameters would take several round trips,
        // during which a suspended replica could keep the row locked. Only numbers and a hash are
        // inserted, so injection is impossible, and no key appears in the server log.
        let Request { key, cells, interval, tolerance, .. } = request;
        let hash = Bytes::copy_from_slice(&Sha256::digest(key));
        let timeout = (self.database.config().lease / 2).as_millis();
        let AssertSqlSafe(take) = self.database.sql(TAKE);
        let script = format!(
            "set transaction isolation level read committed;
             set local synchronous_commit = off;
             set local statement_timeout = {timeout};
             with request (key, cells, cost, tolerance) as (values (
                 decode('{hash:x}', 'hex'), {cells}::bigint, {interval}::bigint, {tolerance}::bigint
             )) {take}"
        );

        let row = Session::run_once(&self.database, AssertSqlSafe(script)).await?;
        let decode_error = |error| sqlx::Error::Decode(Box::new(error));
        Ok(Grant {
            cells: row.try_get::<i64, _>("granted")?.try_into().map_err(decode_error)?,
            debt: row.try_get::<i64, _>("debt")?.try_into().map_err(decode_error)?,
        })
    }

    fn explain(&self, error: sqlx::Error) -> StoreError {
        let is_login_refused = sqlstate(&error).starts_with(INVALID_AUTHORIZATION);
        let error = self.database.explain(error);

        let reason = error.to_string();
        if is_login_refused || error.clone_if_persistent().is_some() {
            return StoreError::Misconfigured { reason };
        }
        StoreError::Unavailable { reason }
    }
}

impl Store for Limits {
    async fn take(&self, request: &Request) -> Result<Grant, StoreError> {
        self.upsert(request).await.map_err(|error| self.explain(error))
    }
}

/// The SQL version of `Bucket::take` in `quorate-resilience`.
///
/// Durations are in ticks, 200 per microsecond. A request asks for `cells` tokens, each of which
/// adds `cost` to the bucket's `debt`. The debt drains as time passes, and may not exceed
/// `tolerance`. If that has changed, the debt keeps its fraction of it. The row expires a minute or
/// two after the largest possible debt has drained.
///
/// The update reads the clock again after it has locked the row. Otherwise timestamps could be out
/// of order, and the same period would refill the bucket twice.
const TAKE: &str = "
    insert into {schema}.limits as bucket
        (key, updated_at_micros, debt, tolerance, granted, expires_at)
    select key, extract(epoch from clock_timestamp()) * 1000000, taken * cost, tolerance, taken,
        date_trunc('minute', clock_timestamp() + make_interval(secs => tolerance / 2e8 + 120))
    from request, least(cells, tolerance / cost) taken
    on conflict (key) do update
    set expires_at = excluded.expires_at, (updated_at_micros, debt, tolerance, granted) = (
        select micros, owed + taken * cost, request.tolerance, taken
        from request,
            cast(extract(epoch from clock_timestamp()) * 1000000 as bigint) micros,
            greatest(micros - bucket.updated_at_micros, 0) elapsed,
            coalesce(nullif(bucket.tolerance, 0), request.tolerance) former,
            greatest(least(bucket.debt, former) - elapsed * 200, 0) rest,
            cast(div(rest::numeric * request.tolerance + former - 1, former) as bigint) owed,
            least(cells, (request.tolerance - owed) / cost) taken)
    returning granted, debt";

/// The SQLSTATE class of failed logins.
const INVALID_AUTHORIZATION: &str = "28";
