//! Stores signals, under the lock of their saga's row.

use bytes::Bytes;
use quorate_transactions::saga::detached::Digest;
use quorate_transactions::workflow::internal::Outgoing;
use sqlx::postgres::PgRow;
use sqlx::{PgConnection, PgTransaction, Row as _};

use super::{Error, Handle, Value};
use crate::link::{Session, bigint};
use crate::saga::SagaId;
use crate::saga::queue::count_of;

/// An error is a refusal, which has written nothing.
type Verdict = Result<(), Error>;

impl Handle {
    /// Stores the signal `name` until the function waits for it. A repeat changes nothing, even
    /// after the end of the saga. So a saga gets each name once: for more, take
    /// [`signal_with_key`](Self::signal_with_key).
    ///
    /// # Errors
    ///
    /// [`Error::UnknownSaga`] before the start, [`Error::Ended`] after the function, and
    /// [`Error::Mismatch`] for a repeat with another value. [`Error::TooLarge`],
    /// [`Error::TooManySignals`] or [`Error::HistoryFull`] at a limit.
    pub async fn signal(&self, name: &str, value: impl Value) -> Result<(), Error> {
        self.signal_with_key(name, "", value).await
    }

    /// Stores one of several signals with the same name. The function gets them in the order of
    /// their arrival. `key` is the idempotency key, such as the id of a webhook's event.
    ///
    /// # Errors
    ///
    /// The errors of [`signal`](Self::signal).
    pub async fn signal_with_key(
        &self,
        name: &str,
        key: &str,
        value: impl Value,
    ) -> Result<(), Error> {
        let database = self.workflows.database();
        let number = self.number()?;
        let outgoing = Outgoing::new(name, key, value, database.config().max_payload_bytes)?;

        let transaction = async {
            let mut tx = Session::pooled(database).await?;
            let verdict = self.store(tx.connection(), number, &outgoing).await?;
            tx.commit().await?;
            Ok(verdict)
        };
        database.in_time(transaction).await?
    }

    /// Adds a [`signal`](Self::signal) to `tx`. The saga stands still until `tx` ends, so no
    /// timeout overtakes the signal. Keep the transaction shorter than the lease.
    ///
    /// # Errors
    ///
    /// The errors of `signal`. Only [`Error::Unavailable`] makes `tx` unusable. Above the isolation
    /// level `READ COMMITTED`, it may hold a [conflict](crate::Error::is_conflict).
    pub async fn signal_in(
        &self,
        tx: &mut PgTransaction<'_>,
        name: &str,
        value: impl Value,
    ) -> Result<(), Error> {
        self.signal_with_key_in(tx, name, "", value).await
    }

    /// Adds a [`signal_with_key`](Self::signal_with_key) to `tx`.
    ///
    /// # Errors
    ///
    /// The errors of [`signal_in`](Self::signal_in).
    pub async fn signal_with_key_in(
        &self,
        tx: &mut PgTransaction<'_>,
        name: &str,
        key: &str,
        value: impl Value,
    ) -> Result<(), Error> {
        let database = self.workflows.database();
        let outgoing = Outgoing::new(name, key, value, database.config().max_payload_bytes)?;
        self.store(tx, self.number()?, &outgoing).await.map_err(|error| database.explain(error))?
    }

    async fn store(
        &self,
        tx: &mut PgConnection,
        number: SagaId,
        outgoing: &Outgoing,
    ) -> sqlx::Result<Verdict> {
        let signal = &outgoing.signal;
        let query = |statement| {
            sqlx::query(self.workflows.database().sql(statement)).bind(number.to_string())
        };
        let Some(saga) = query(LOCK).fetch_optional(&mut *tx).await? else {
            let finished = query(FINISHED).fetch_optional(tx).await?;
            return self.judge_late(finished.as_ref(), outgoing);
        };

        let find = query(FIRST).bind(signal.name.as_bytes()).bind(signal.key.as_bytes());
        if let Some(first) = find.fetch_optional(&mut *tx).await? {
            return Ok(outgoing.check_repeat(first.try_get("value")?));
        }
        if saga.try_get("is_undoing")? {
            return Ok(Err(Error::Ended));
        }

        let digest = Digest::of(Bytes::copy_from_slice(saga.try_get("encoded_attempts")?));
        let waiting = count_of(&saga, "signal_count")?.saturating_sub(digest.taken_signals);
        let config = self.workflows.sagas.context.rules.config();
        if let Err(limit) = signal.check_room(config, waiting, count_of(&saga, "bytes")?) {
            return Ok(Err(limit.into()));
        }

        let insert = query(INSERT).bind(signal.name.as_bytes()).bind(signal.key.as_bytes());
        insert.bind(&signal.value[..]).bind(bigint(signal.bytes())).execute(tx).await?;
        self.workflows.wake();
        Ok(Ok(()))
    }

    /// Answers a signal for a saga that is not open. Only a repeat succeeds.
    fn judge_late(&self, finished: Option<&PgRow>, outgoing: &Outgoing) -> sqlx::Result<Verdict> {
        let Some(row) = finished else { return Ok(Err(Error::UnknownSaga)) };
        let first = self.history_of(row)?.first_value_of(&outgoing.signal);
        Ok(first.ok_or(Error::Ended).and_then(|first| outgoing.check_repeat(&first)))
    }
}

const LOCK: &str = "
    select signal_count, bytes, is_undoing, encoded_attempts
    from {schema}.saga_queue where id = $1::numeric for no key update";

const FINISHED: &str = "
    select input, history from {schema}.sagas
    where id = $1::numeric and outcome is not null for key share";

const FIRST: &str = "
    select value from {schema}.saga_signals where saga = $1::numeric and name = $2 and key = $3";

/// With an owner, `run_at` is the end of its lease. That replica finds the count at its next write.
const INSERT: &str = "
    with woken as (
        update {schema}.saga_queue set signal_count = signal_count + 1, bytes = bytes + $5,
            run_at = least(run_at, case when owner is null then statement_timestamp() end)
        where id = $1::numeric returning id, signal_count
    )
    insert into {schema}.saga_signals (saga, number, name, key, value)
    select id, signal_count - 1, $2, $3, $4 from woken";
