//! The transaction around one HTTP request.
//!
//! [`Exchange::begin`] reserves the idempotency key before the handler runs. [`Exchange::end`]
//! stores the response, and commits it together with the handler's changes.

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode};
use http_body::Body;
use sqlx::{AssertSqlSafe, PgTransaction};
use tokio::sync::Mutex;

use super::body::{self, ReadError};
use super::key::Key;
use super::problem::Problem;
use super::stored::Stored;
use super::{IdempotencyLayer, RequestTransaction};
use crate::Database;
use crate::config::DAY;
use crate::meter::Count;

/// A request whose handler runs. Dropping it rolls the transaction back.
pub(super) struct Exchange {
    database: Database,
    key: Option<Key>,
    transaction: RequestTransaction,
}

/// The result of [`Exchange::begin`].
pub(super) enum Begun {
    /// The request is new, so the handler must run.
    Run(Exchange),
    /// The request is a retry, and gets this stored response.
    Replay(Response<Bytes>),
}

impl Exchange {
    /// Opens the transaction, and reserves the key if there is one.
    pub(super) async fn begin(
        layer: &IdempotencyLayer,
        key: Option<Key>,
    ) -> Result<Begun, Problem> {
        let database = &layer.database;
        let to_problem = |error| Problem::Database(database.explain(error));

        // At least 1 ms, because 0 would disable the timeout.
        let timeout_millis = layer.idle_timeout.min(DAY).as_millis().max(1);
        let begin = format!(
            "{}; set local idle_in_transaction_session_timeout = {timeout_millis}",
            layer.begin
        );
        let mut tx = database.pool().begin_with(AssertSqlSafe(begin)).await.map_err(to_problem)?;

        if let Some(key) = &key {
            if let Some(stored) = key.find_former(database, &mut tx).await.map_err(to_problem)? {
                tx.commit().await.map_err(to_problem)?;
                return answer_retry(database, key, Some(stored)).map(Begun::Replay);
            }

            let is_reserved = key.reserve(database, &mut tx).await.map_err(to_problem)?;
            if !is_reserved {
                let stored = key.find(database, &mut tx).await.map_err(to_problem)?;
                tx.commit().await.map_err(to_problem)?;
                return answer_retry(database, key, stored).map(Begun::Replay);
            }
            database.meter().add(Count::CallsRun, 1);
        }

        // The savepoint lets a 4xx response discard the handler's changes but keep the key.
        sqlx::raw_sql("savepoint quorate_request").execute(&mut *tx).await.map_err(to_problem)?;
        let transaction = RequestTransaction(Arc::new(Mutex::new(Some(tx))));
        Ok(Begun::Run(Self { database: database.clone(), key, transaction }))
    }

    pub(super) fn transaction(&self) -> RequestTransaction {
        self.transaction.clone()
    }

    /// Commits or rolls back, depending on the status of `response`, before it is sent.
    pub(super) async fn end<R: Body + From<Bytes>>(
        self,
        response: Response<R>,
    ) -> Result<Response<R>, Problem> {
        let mut tx = self.take().ok_or(Problem::Misuse(STILL_BORROWED))?;
        let is_final = !is_temporary(response.status());
        let result = if is_final { self.record(&mut tx, response).await } else { Ok(response) };
        if is_final && result.is_ok() {
            tx.commit().await.map_err(|error| Problem::Database(error.into()))?;
        } else {
            // Wait for the rollback, so that a retry finds the key unlocked. Its error can be
            // ignored, because a lost connection rolls back too.
            _ = tx.rollback().await;
        }
        result
    }

    /// Keeps or discards the handler's changes, and stores the response under the key.
    async fn record<R: Body + From<Bytes>>(
        &self,
        tx: &mut PgTransaction<'static>,
        response: Response<R>,
    ) -> Result<Response<R>, Problem> {
        let database = &self.database;
        let to_problem = |error| Problem::Database(database.explain(error));

        // `release` fails if the handler ignored a failed statement. Without it, `commit` would
        // silently roll back and report success.
        let is_refusal = response.status().is_client_error();
        let end =
            if is_refusal { "rollback to quorate_request" } else { "release quorate_request" };
        sqlx::raw_sql(end).execute(&mut **tx).await.map_err(to_problem)?;

        let Some(key) = &self.key else { return Ok(response) };
        let (head, body) = response.into_parts();
        let body = body::read(body, database.config().max_payload_bytes).await;
        let body = body.map_err(|error| match error {
            ReadError::TooLarge => Problem::Misuse(TOO_LARGE),
            ReadError::Broken => Problem::Misuse(BROKEN),
        })?;
        key.store(database, tx, &head, &body).await.map_err(to_problem)?;
        Ok(Response::from_parts(head, body.into()))
    }

    /// Takes the transaction back from the handler. Returns `None` if it is borrowed or gone.
    fn take(&self) -> Option<PgTransaction<'static>> {
        self.transaction.0.try_lock().ok()?.take()
    }
}

impl Drop for Exchange {
    fn drop(&mut self) {
        // The handler may have passed a clone to another task, which must not keep the key locked.
        drop(self.take());
    }
}

/// Responds to a request whose key is already taken.
fn answer_retry(
    database: &Database,
    key: &Key,
    stored: Option<Stored>,
) -> Result<Response<Bytes>, Problem> {
    let Some(Stored { fingerprint, mut response }) = stored else {
        // The first request has not committed yet.
        database.meter().add(Count::CallsConcurrent, 1);
        return Err(Problem::Concurrent);
    };
    if fingerprint != key.fingerprint && fingerprint != key.exact_fingerprint {
        database.meter().add(Count::CallsMismatched, 1);
        return Err(Problem::Mismatch);
    }

    database.meter().add(Count::CallsReplayed, 1);
    response.headers_mut().insert("idempotent-replayed", HeaderValue::from_static("true"));
    Ok(response)
}

/// Returns whether the same request may get another answer later.
fn is_temporary(status: StatusCode) -> bool {
    matches!(status.as_u16(), 401 | 403 | 408 | 409 | 425 | 429 | 500..)
}

const STILL_BORROWED: &str = "the handler still holds its transaction, so nothing is committed";
const TOO_LARGE: &str = "the response exceeds max_payload_bytes, so nothing is committed";
const BROKEN: &str = "reading the response body failed, so nothing is committed";
