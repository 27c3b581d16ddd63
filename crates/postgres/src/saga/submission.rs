//! Submits a saga as part of the user's transaction.

use quorate_transactions::saga::detached::Rules;
use sqlx::{PgConnection, PgTransaction};

use super::{Context, SagaId, Sagas};
use crate::error::check_length;
use crate::worker::random_number;
use crate::{Database, Error};

struct Submission<'a> {
    id: SagaId,
    name: &'a str,
    input: &'a [u8],
    /// A random number that is mixed into the idempotency keys of the steps.
    salt: Option<i64>,
}

impl Sagas {
    /// Submits the saga `id` in `tx`, using the last definition called `name`. After the commit,
    /// any replica may run it. A retry with the same name and input has no effect.
    ///
    /// The [idempotency keys](super::Task::key) of its steps include a random salt. `id` may
    /// therefore come from a sequence, even though a restore can reuse such ids.
    ///
    /// # Errors
    ///
    /// [`Error::NoDefinition`], [`Error::TooLarge`], or [`Error::Mismatch`] if the id belongs to
    /// another saga of the schema.
    pub async fn submit_salted(
        &self,
        tx: &mut PgTransaction<'_>,
        id: SagaId,
        name: &str,
        input: impl AsRef<[u8]>,
    ) -> Result<(), Error> {
        let salt = Some(random_number());
        self.add(tx, Submission { id, name, input: input.as_ref(), salt }).await
    }

    /// Like [`submit_salted`](Self::submit_salted), but the keys of the steps depend only on `id`
    /// and `name`. If a restore loses the saga and the client submits it again, services recognize
    /// its steps as retries.
    ///
    /// **The id must never be used for a different saga, even after a restore.** A UUID chosen by
    /// the client is safe, but a number from a sequence is not.
    ///
    /// # Errors
    ///
    /// The errors of `submit_salted`.
    pub async fn submit(
        &self,
        tx: &mut PgTransaction<'_>,
        id: SagaId,
        name: &str,
        input: impl AsRef<[u8]>,
    ) -> Result<(), Error> {
        self.add(tx, Submission { id, name, input: input.as_ref(), salt: None }).await
    }

    async fn add(&self, tx: &mut PgConnection, saga: Submission<'_>) -> Result<(), Error> {
        let Context { database, rules, has_work, .. } = &*self.context;
        check_length("input", saga.input, database.config().max_payload_bytes)?;
        let hash = rules.newest(saga.name).ok_or_else(|| Error::NoDefinition(saga.name.into()))?;
        let definition = if saga.salt.is_some() { salted(hash) } else { hash };

        let inserted = saga.insert(database, tx, definition).await;
        let is_stored = inserted.map_err(|error| database.explain(error))?;
        if !is_stored {
            return Err(Error::Mismatch);
        }
        has_work.notify_one();
        Ok(())
    }
}

impl Submission<'_> {
    /// Inserts the saga unless it exists. Returns `false` if its id belongs to a different saga.
    async fn insert(
        &self,
        database: &Database,
        tx: &mut PgConnection,
        definition: u128,
    ) -> sqlx::Result<bool> {
        let id = self.id.0.to_string();
        let name = database.escape_text(self.name);
        loop {
            let result = sqlx::query(database.sql(SUBMIT))
                .bind(&id)
                .bind(&name)
                .bind(self.input)
                .bind(definition.to_be_bytes())
                .bind(self.salt.map(i64::to_be_bytes))
                .execute(&mut *tx)
                .await?;
            if result.rows_affected() == 1 {
                return Ok(true);
            }

            // The id is taken, so check whether this is a retry. If the cleanup has deleted the row
            // in the meantime, insert again.
            let compare = sqlx::query_scalar(database.sql(IS_SAME)).bind(&id).bind(&name);
            if let Some(is_same) = compare.bind(self.input).fetch_optional(&mut *tx).await? {
                return Ok(is_same);
            }
        }
    }
}

/// Converts a definition hash to the form in which salted sagas store it, or back.
pub(super) const fn salted(definition: u128) -> u128 {
    !definition
}

/// Returns all values of the column `definition` that a replica with `rules` can run.
pub(super) fn stored_hashes(rules: &Rules) -> Vec<[u8; 16]> {
    rules.hashes().flat_map(|hash| [hash, salted(hash)]).map(u128::to_be_bytes).collect()
}

/// The salt is in `saga_changes` at position -1.
const SUBMIT: &str = "
    with new as (
        insert into {schema}.sagas (id, name, input) values ($1::numeric, $2, $3)
        on conflict do nothing returning id
    ), salt as (
        insert into {schema}.saga_changes select id, -1, $5 from new where $5 is not null
    )
    insert into {schema}.saga_queue (id, definition, bytes)
    select id, $4, octet_length($3) from new";

/// `for key share` writes WAL, so the commit of a retry also waits for a synchronous standby.
const IS_SAME: &str = "
    select name = $2 and input = $3 from {schema}.sagas where id = $1::numeric for key share";
