//! The table of responses.

use bytes::Bytes;
use http::response::Parts;
use http::{HeaderName, HeaderValue, Response, StatusCode};
use sqlx::{PgConnection, Row as _};

use super::key::Key;
use crate::Database;
use crate::call::lock_number;
use crate::config::seconds;

/// The response to the first request with a key.
pub(super) struct Stored {
    pub(super) fingerprint: [u8; 32],
    pub(super) response: Response<Bytes>,
}

impl Key {
    /// Locks the key until the end of `tx`, unless another request has locked it. The lock of an
    /// inserted row would make a concurrent repeat wait instead.
    pub(super) async fn try_lock(
        &self,
        database: &Database,
        tx: &mut PgConnection,
    ) -> sqlx::Result<bool> {
        let lock = lock_number(&[database.config().schema.as_bytes(), &self.caller, &self.value]);
        sqlx::query_scalar("select pg_try_advisory_xact_lock($1)").bind(lock).fetch_one(tx).await
    }

    pub(super) async fn find(
        &self,
        database: &Database,
        tx: &mut PgConnection,
    ) -> sqlx::Result<Option<Stored>> {
        let find = sqlx::query(database.sql(FIND)).bind(&self.value).bind(self.caller);
        let Some(row) = find.fetch_optional(tx).await? else { return Ok(None) };
        let mut response = Response::new(Bytes::copy_from_slice(row.try_get("body")?));
        let status = u16::try_from(row.try_get::<i32, _>("status")?).unwrap_or_default();
        *response.status_mut() = StatusCode::from_u16(status).map_err(sqlx::Error::decode)?;
        let names: Vec<String> = row.try_get("header_names")?;
        let values: Vec<Vec<u8>> = row.try_get("header_values")?;
        for (name, value) in names.into_iter().zip(values) {
            let name = HeaderName::try_from(name).map_err(sqlx::Error::decode)?;
            let value = HeaderValue::try_from(value).map_err(sqlx::Error::decode)?;
            response.headers_mut().try_append(name, value).map_err(sqlx::Error::decode)?;
        }
        Ok(Some(Stored { fingerprint: row.try_get("fingerprint")?, response }))
    }

    /// Fails if the key has a response, which a snapshot from before the lock may have missed.
    pub(super) async fn store(
        &self,
        database: &Database,
        tx: &mut PgConnection,
        head: &Parts,
        body: &[u8],
    ) -> sqlx::Result<()> {
        sqlx::query(database.sql(STORE))
            .bind(&self.value)
            .bind(self.caller)
            .bind(self.fingerprint)
            .bind(i32::from(head.status.as_u16()))
            .bind(Vec::from_iter(head.headers.iter().map(|(name, _)| name.as_str())))
            .bind(Vec::from_iter(head.headers.iter().map(|(_, value)| value.as_bytes())))
            .bind(body)
            .bind(seconds(database.config().key_retention))
            .execute(tx)
            .await?;
        Ok(())
    }
}

const FIND: &str = "
    select fingerprint, status, header_names, header_values, body
    from {schema}.responses where key = $1 and caller = $2";

const STORE: &str = "
    insert into {schema}.responses
        (key, caller, fingerprint, status, header_names, header_values, body, expires_at)
    values ($1, $2, $3, $4, $5, $6, $7, statement_timestamp() + make_interval(secs => $8))";
