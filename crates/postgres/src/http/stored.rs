//! The table `responses`, which stores the HTTP response for each caller and idempotency key.

use bytes::Bytes;
use http::header::SET_COOKIE;
use http::response::Parts;
use http::{HeaderName, HeaderValue, Response, StatusCode};
use sqlx::postgres::PgRow;
use sqlx::{PgConnection, Row as _};

use super::key::Key;
use crate::Database;
use crate::call::{fingerprint, lock_number};
use crate::config::seconds;

/// The response to the first request with a key.
pub(super) struct Stored {
    pub(super) fingerprint: [u8; 32],
    pub(super) response: Response<Bytes>,
}

impl Key {
    /// Inserts a row without a response. Returns `false` if the key has been used, or is in use.
    pub(super) async fn reserve(
        &self,
        database: &Database,
        tx: &mut PgConnection,
    ) -> sqlx::Result<bool> {
        let result = sqlx::query(database.sql(RESERVE))
            .bind(self.hash)
            .bind(self.caller)
            .bind(self.fingerprint)
            .bind(seconds(database.config().key_retention))
            .bind(lock_number(&[database.config().schema.as_bytes(), &self.caller, &self.value]))
            .execute(tx)
            .await?;
        Ok(result.rows_affected() == 1)
    }

    /// Returns the committed response for the key, if there is one.
    pub(super) async fn find(
        &self,
        database: &Database,
        tx: &mut PgConnection,
    ) -> sqlx::Result<Option<Stored>> {
        let find = sqlx::query(database.sql(FIND)).bind(self.hash).bind(self.caller);
        find.fetch_optional(tx).await?.as_ref().map(Stored::of).transpose()
    }

    /// Returns the response that release 0.1 has stored for the key, if there is one.
    pub(super) async fn find_former(
        &self,
        database: &Database,
        tx: &mut PgConnection,
    ) -> sqlx::Result<Option<Stored>> {
        if !database.catalog().has_former_keys {
            return Ok(None);
        }
        let find = sqlx::query(database.sql(FIND_FORMER))
            .bind(&self.value)
            .bind(self.caller)
            .bind(fingerprint(&[b""]))
            .bind([self.fingerprint, self.exact_fingerprint]);
        find.fetch_optional(tx).await?.as_ref().map(Stored::of).transpose()
    }

    /// Writes the response into the reserved row.
    pub(super) async fn store(
        &self,
        database: &Database,
        tx: &mut PgConnection,
        head: &Parts,
        body: &[u8],
    ) -> sqlx::Result<()> {
        let headers = head.headers.iter().filter(|(name, value)| !is_secret(name, value));
        let (names, values): (Vec<_>, Vec<_>) =
            headers.map(|(name, value)| (name.as_str(), value.as_bytes())).unzip();

        sqlx::query(database.sql(STORE))
            .bind(self.hash)
            .bind(self.caller)
            .bind(self.fingerprint)
            .bind(i32::from(head.status.as_u16()))
            .bind(names)
            .bind(values)
            .bind(body)
            .execute(tx)
            .await?;
        Ok(())
    }
}

impl Stored {
    fn of(row: &PgRow) -> sqlx::Result<Self> {
        let mut response = Response::new(Bytes::copy_from_slice(row.try_get("body")?));
        let status = u16::try_from(row.try_get::<i32, _>("status")?).unwrap_or_default();
        *response.status_mut() = StatusCode::from_u16(status).map_err(sqlx::Error::decode)?;

        let names: Vec<String> = row.try_get("header_names")?;
        let values: Vec<Vec<u8>> = row.try_get("header_values")?;
        for (name, value) in names.into_iter().zip(values) {
            let name = HeaderName::try_from(name).map_err(sqlx::Error::decode)?;
            let value = HeaderValue::try_from(value).map_err(sqlx::Error::decode)?;
            // Release 0.1 has stored cookies.
            if !is_secret(&name, &value) {
                response.headers_mut().try_append(name, value).map_err(sqlx::Error::decode)?;
            }
        }
        Ok(Self { fingerprint: row.try_get("fingerprint")?, response })
    }
}

fn is_secret(name: &HeaderName, value: &HeaderValue) -> bool {
    name == SET_COOKIE || value.is_sensitive()
}

/// A restarted primary can show commits that its synchronous standby lacks. Taking the row lock
/// counts as a write, so our commit waits for the standby before the response is replayed.
const FIND: &str = "
    select fingerprint, status, header_names, header_values, body
    from {schema}.responses where key = $1 and caller = $2 for key share";

/// Release 0.1 has stored keys without a caller under the empty one, `$3`. Such a key may be of any
/// caller, so it answers only the same request.
const FIND_FORMER: &str = "
    select fingerprint, status, header_names, header_values, body from {schema}.responses
    where key = $1 and expires_at > statement_timestamp()
        and (caller = $2 and $2 <> $3 or caller = $3 and fingerprint = any($4))
    order by caller = $2 desc limit 1 for key share";

/// The advisory lock makes a concurrent retry fail at once. Without it, the retry would block on
/// the uncommitted row of the first request.
const RESERVE: &str = "
    insert into {schema}.responses (key, caller, fingerprint, expires_at)
    select $1, $2, $3, statement_timestamp() + make_interval(secs => $4)
    where pg_try_advisory_xact_lock($5)
    on conflict do nothing";

/// The row always exists, so the insert never happens. A plain `update` would read the index, which
/// makes serializable transactions with different keys conflict.
const STORE: &str = "
    insert into {schema}.responses (key, caller, fingerprint, expires_at)
    values ($1, $2, $3, 'infinity')
    on conflict (key, caller)
    do update set status = $4, header_names = $5, header_values = $6, body = $7";
