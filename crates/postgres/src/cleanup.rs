//! Deletes expired rows in batches.
//!
//! Every replica runs the cleanup. The statements skip locked rows, so replicas wait neither for
//! each other nor for requests.

use std::collections::VecDeque;
use std::sync::Weak;
use std::time::Duration;

use crate::database::Shared;
use crate::link::{Session, bigint};
use crate::meter::Count;
use crate::worker::random_number;
use crate::{Database, Error};

impl Database {
    /// Deletes expired keys, responses, sagas, events and rate limit buckets, and returns the
    /// number of rows.
    ///
    /// Open sagas and unsent events never expire. Several replicas may clean concurrently.
    ///
    /// Call this only if [`cleanup_interval`](crate::Config::cleanup_interval) is `None`.
    ///
    /// # Errors
    ///
    /// [`Error::Database`] if a batch fails. The other tables are still cleaned.
    #[doc(alias = "cleanup")]
    pub async fn clean(&self) -> Result<u64, Error> {
        let mut total = 0;
        let mut failure = None;
        // The tables take turns, so that a busy or a failing one does not starve the others.
        let mut statements = VecDeque::from([KEYS, RESPONSES, SAGAS, EVENTS, LIMITS]);

        let max_rows =
            bigint((BATCH_BYTES / self.config().max_payload_bytes.max(1)).clamp(1, BATCH_ROWS));
        while let Some(statement) = statements.pop_front() {
            match self.with_timeout(self.delete_batch(statement, max_rows)).await {
                Ok(deleted) => {
                    self.meter().add(Count::DeletedRows, deleted);
                    total += deleted;
                    // A full batch means that the table may have more expired rows.
                    if deleted == max_rows.cast_unsigned() {
                        statements.push_back(statement);
                    }
                }
                Err(error) => failure = Some(error),
            }
        }
        failure.map_or(Ok(total), Err)
    }

    async fn delete_batch(&self, statement: &'static str, max_rows: i64) -> sqlx::Result<u64> {
        let mut tx = Session::pooled(self).await?;
        let result = tx.query(statement).bind(max_rows).execute(tx.connection()).await?;
        tx.commit().await?;
        Ok(result.rows_affected())
    }
}

/// Cleans once per `interval`, until the last `Database` is dropped or its pool is closed.
pub(crate) async fn run(shared: Weak<Shared>, interval: Duration) {
    let task_id = random_number();
    loop {
        tokio::time::sleep(interval).await;
        let Some(database) = shared.upgrade().map(Database) else { return };
        if database.pool().is_closed() {
            return;
        }
        match database.clean().await {
            Ok(_) => database.clear_problem(task_id),
            Err(error) => database.report_problem(task_id, "cleanup", error),
        }
    }
}

/// The limits of one batch. The byte limit assumes that every row has the largest payload.
const BATCH_BYTES: usize = 256 << 20;
const BATCH_ROWS: usize = 1000;

/// Keeps the barriers of open sagas, because their compensations still need them.
const KEYS: &str = "
    delete from {schema}.keys where ctid = any(array(
        select ctid from {schema}.keys k
        where expires_at < statement_timestamp()
            and (select true from {schema}.saga_queue q where q.id = k.saga) is null
        order by expires_at limit $1 for update skip locked))";

const RESPONSES: &str = "
    delete from {schema}.responses where ctid = any(array(
        select ctid from {schema}.responses where expires_at < statement_timestamp()
        order by expires_at limit $1 for update skip locked))";

const SAGAS: &str = "
    delete from {schema}.sagas where ctid = any(array(
        select ctid from {schema}.sagas where expires_at < statement_timestamp()
        order by expires_at limit $1 for update skip locked))";

const LIMITS: &str = "
    delete from {schema}.limits where ctid = any(array(
        select ctid from {schema}.limits where expires_at < statement_timestamp()
        order by expires_at limit $1 for update skip locked))";

/// Deletes only events that every relay has sent. Events expire in position order, so it is enough
/// to examine the oldest ones.
const EVENTS: &str = "
    delete from {schema}.events where ctid = any(array(
        select ctid from {schema}.events
        where position = any(array(select position from {schema}.events order by position limit $1))
            and position <= (select min(sent) from {schema}.relays)
            and expires_at < statement_timestamp()
        for update skip locked))";
