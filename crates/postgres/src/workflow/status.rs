//! Queries for the status and the history of workflows.

use bytes::Bytes;
use quorate_transactions::saga::detached::Digest;
use quorate_transactions::workflow::internal::{StoredHistory, saga_id};
use sqlx::postgres::{PgArguments, PgRow};
use sqlx::query::Query;
use sqlx::{Postgres, Row as _};

use super::{Cause, Entry, Error, Handle, State, Status, Workflows};
use crate::link::{Session, bigint};

impl Workflows {
    /// Returns up to `limit` sagas that have not ended, in a fixed order. For the next page, pass
    /// the last one as `after`.
    ///
    /// # Errors
    ///
    /// [`Error::Unavailable`] if the query fails.
    #[doc(alias = "list")]
    pub async fn open(&self, after: Option<&Status>, limit: usize) -> Result<Vec<Status>, Error> {
        let after = after.map(|last| saga_id(&last.name, &last.id)).transpose()?;
        let query = sqlx::query(self.database().sql(OPEN)).bind(after.map(|id| id.to_string()));
        let any_state = None::<&str>;
        self.fetch(query.bind(any_state).bind(bigint(limit)), status_of).await
    }

    /// Returns up to `limit` sagas that need an operator. The query reads all open sagas.
    ///
    /// # Errors
    ///
    /// [`Error::Unavailable`] if the query fails.
    pub async fn parked(&self, limit: usize) -> Result<Vec<Status>, Error> {
        let from_start = None::<&str>;
        let query = sqlx::query(self.database().sql(OPEN)).bind(from_start);
        self.fetch(query.bind("parked").bind(bigint(limit)), status_of).await
    }

    /// Runs `query` in a transaction of its own, and converts each row with `read`.
    async fn fetch<T>(
        &self,
        query: Query<'static, Postgres, PgArguments>,
        read: impl Fn(&PgRow) -> sqlx::Result<T>,
    ) -> Result<Vec<T>, Error> {
        let transaction = async {
            let mut tx = Session::pooled(self.database()).await?;
            let rows = query.fetch_all(tx.connection()).await?;
            tx.commit().await?;
            rows.iter().map(read).collect()
        };
        Ok(self.database().with_timeout(transaction).await?)
    }
}

impl Handle {
    /// Returns the state of the saga, without waiting for its end.
    ///
    /// # Errors
    ///
    /// [`Error::UnknownSaga`].
    pub async fn status(&self) -> Result<Status, Error> {
        self.fetch_one(STATUS, status_of).await
    }

    /// Returns the saga's history, oldest first. A signal appears once a replica has processed it.
    ///
    /// # Errors
    ///
    /// [`Error::UnknownSaga`], also after [`saga_retention`](crate::Config::saga_retention).
    pub async fn history(&self) -> Result<Vec<Entry>, Error> {
        Ok(self.fetch_one(HISTORY, |row| self.history_of(row)).await?.entries())
    }

    pub(super) fn history_of(&self, row: &PgRow) -> sqlx::Result<StoredHistory> {
        let input = Bytes::copy_from_slice(row.try_get("input")?);
        let changes: Option<Vec<u8>> = row.try_get("history")?;
        StoredHistory::decode(&self.name, input, changes.unwrap_or_default().into())
            .map_err(sqlx::Error::decode)
    }

    async fn fetch_one<T>(
        &self,
        statement: &'static str,
        read: impl Fn(&PgRow) -> sqlx::Result<T>,
    ) -> Result<T, Error> {
        let query = sqlx::query(self.workflows.database().sql(statement));
        let query = query.bind(self.row_id()?.to_string());
        self.workflows.fetch(query, read).await?.pop().ok_or(Error::UnknownSaga)
    }
}

fn status_of(row: &PgRow) -> sqlx::Result<Status> {
    let digest = Digest::of(Bytes::copy_from_slice(row.try_get("encoded_attempts")?));
    let mut status = Status::default();
    status.state = match row.try_get("state")? {
        "waiting" => State::Waiting,
        "running" => State::Running,
        "retrying" => State::Retrying,
        // A missing cause means that the replica could not decode the saga when it parked it.
        "parked" => State::Parked(digest.cause.unwrap_or(Cause::Corrupt)),
        "done" => State::Done,
        "undone" => State::Undone,
        "abandoned" => State::Abandoned,
        _ => return Err(sqlx::Error::decode("the state of the saga is unknown")),
    };

    status.name = row.try_get("name")?;
    status.id = row.try_get("key")?;
    status.step = row.try_get("step")?;
    status.is_undoing = row.try_get("is_undoing")?;
    status.attempts = u32::try_from(row.try_get::<i64, _>("attempts")?).unwrap_or(u32::MAX);
    status.last_error = row.try_get("last_error")?;
    Ok(status)
}

/// Only workflows have a `key`, the user's string id, so that condition excludes other sagas.
const OPEN: &str = "
    select name, key, state, step, is_undoing, attempts, last_error,
        (select encoded_attempts from {schema}.saga_queue where id = o.id)
    from {schema}.open_sagas o
    where id > coalesce($1::numeric, -1) and ($2 is null or state = $2) and key is not null
    order by id limit $3";

const STATUS: &str = "
    select name, key, state, step, is_undoing, attempts, last_error,
        (select encoded_attempts from {schema}.saga_queue where id = o.id)
    from {schema}.open_sagas o where id = $1::numeric and key is not null
    union all
    select name, key, outcome, null, false, 0, null, ''
    from {schema}.sagas where id = $1::numeric and key is not null and outcome is not null";

/// A finished workflow has its history in one column, and an open one in `saga_changes`.
pub(super) const HISTORY: &str = "
    select input, coalesce(history, (
        select string_agg(change, '' order by position) from {schema}.saga_changes where saga = s.id
    )) as history
    from {schema}.sagas s where id = $1::numeric";
