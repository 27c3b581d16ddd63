//! Deletes expired rows in batches.

use std::sync::Weak;
use std::time::Duration;

use crate::database::Shared;
use crate::link::Session;
use crate::meter::Count;
use crate::{Database, Error};

impl Database {
    /// Deletes the expired keys, responses, sagas and events, and returns their number. Open sagas
    /// and unsent events never expire. Replicas may clean concurrently.
    ///
    /// Call this only if [`cleanup_interval`](crate::Config::cleanup_interval) is `None`.
    ///
    /// # Errors
    ///
    /// [`Error::Database`] if a batch fails. Earlier batches stay deleted.
    #[doc(alias = "cleanup")]
    pub async fn clean(&self) -> Result<u64, Error> {
        let mut total = 0;
        // The tables take turns, so that a busy one does not starve the others.
        let mut statements = vec![KEYS, RESPONSES, SAGAS, EVENTS];
        while !statements.is_empty() {
            for statement in std::mem::take(&mut statements) {
                let deleted = self.in_time(self.delete_batch(statement)).await?;
                self.meter().add(Count::DeletedRows, deleted);
                total += deleted;
                if deleted == u64::from(BATCH_ROWS) {
                    statements.push(statement);
                }
            }
        }
        Ok(total)
    }

    async fn delete_batch(&self, statement: &'static str) -> sqlx::Result<u64> {
        let mut tx = Session::pooled(self).await?;
        let result =
            tx.query(statement).bind(i64::from(BATCH_ROWS)).execute(tx.connection()).await?;
        tx.commit().await?;
        Ok(result.rows_affected())
    }
}

/// Cleans after each `interval`, while the database has a handle and an open pool.
pub(crate) async fn run(shared: Weak<Shared>, interval: Duration) {
    loop {
        tokio::time::sleep(interval).await;
        let Some(database) = shared.upgrade().map(Database) else { return };
        if database.pool().is_closed() {
            return;
        }
        match database.clean().await {
            Ok(_) => database.end_problem("cleanup"),
            Err(error) => database.note_problem("cleanup", error),
        }
    }
}

/// Small enough for rows with the longest default payload to be deleted within the timeout.
const BATCH_ROWS: u32 = 500;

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

/// Events expire in the order of their positions, so only the oldest ones are examined.
const EVENTS: &str = "
    delete from {schema}.events where ctid = any(array(
        select ctid from {schema}.events
        where position < (select min(position) from {schema}.events) + $1
            and position <= (select min(sent) from {schema}.relays)
            and expires_at < statement_timestamp()
        for update skip locked))";
