//! Sends signals to workflows.
//!
//! A signal is stored under the lock of the saga's row, which orders it with the writes of the
//! replica that runs the saga. That replica picks it up in `saga/signals.rs`.

use bytes::Bytes;
use quorate_transactions::saga::detached::Digest;
use quorate_transactions::workflow::internal::Outgoing;
use sqlx::postgres::PgRow;
use sqlx::{PgConnection, PgTransaction, Row as _};

use super::status::HISTORY;
use super::{Error, Handle, Receipt, Value};
use crate::link::{Session, bigint};
use crate::saga::SagaId;
use crate::saga::queue::count_of;

/// Whether a signal was accepted. After an error, nothing has been written.
type Verdict = Result<Receipt, Error>;

impl Handle {
    /// Sends the signal `name`, which is stored until the function waits for it.
    ///
    /// A retry has no effect, even after the saga has ended, so a saga receives each name only
    /// once. To send several, use [`signal_with_key`](Self::signal_with_key).
    ///
    /// # Errors
    ///
    /// [`Error::UnknownSaga`] if the saga has not been submitted, and [`Error::Ended`] if its
    /// function has ended. A retry gets [`Error::NeedsKey`] if the function waits for `name` again,
    /// and [`Error::Mismatch`] if it has a different value. [`Error::TooLarge`],
    /// [`Error::TooManySignals`] or [`Error::HistoryFull`] if a limit is reached.
    pub async fn signal(&self, name: &str, value: impl Value) -> Result<Receipt, Error> {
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
    ) -> Result<Receipt, Error> {
        let database = self.workflows.database();
        let row_id = self.row_id()?;
        let outgoing = Outgoing::new(name, key, value, database.config().max_payload_bytes)?;

        let transaction = async {
            let mut tx = Session::pooled(database).await?;
            let verdict = self.store(tx.connection(), row_id, &outgoing).await?;
            tx.commit().await?;
            Ok(verdict)
        };
        database.with_timeout(transaction).await?
    }

    /// Sends a [`signal`](Self::signal) as part of `tx`. The saga is locked until `tx` ends, so its
    /// wait cannot time out in the meantime. Keep the transaction shorter than the lease.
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
    ) -> Result<Receipt, Error> {
        let database = self.workflows.database();
        let outgoing = Outgoing::new(name, "", value, database.config().max_payload_bytes)?;
        self.store(tx, self.row_id()?, &outgoing).await.map_err(|error| database.explain(error))?
    }

    /// Locks the saga, and stores the signal unless it is a duplicate or is refused.
    async fn store(
        &self,
        tx: &mut PgConnection,
        row_id: SagaId,
        outgoing: &Outgoing,
    ) -> sqlx::Result<Verdict> {
        let signal = &outgoing.signal;
        let query = |statement| {
            sqlx::query(self.workflows.database().sql(statement)).bind(row_id.to_string())
        };
        let Some(saga) = query(LOCK).fetch_optional(&mut *tx).await? else {
            let finished = query(FINISHED).fetch_optional(tx).await?;
            return self.check_late_signal(finished.as_ref(), outgoing);
        };
        let is_undoing: bool = saga.try_get("is_undoing")?;

        // A retry succeeds if it has the same value as the original.
        let find = query(EARLIER_SIGNAL).bind(signal.name.as_bytes()).bind(signal.key.as_bytes());
        if let Some(first) = find.fetch_optional(&mut *tx).await? {
            if signal.key.is_empty() && !is_undoing {
                let history = self.history_of(&query(HISTORY).fetch_one(tx).await?)?;
                if history.awaits_another(signal) {
                    return Ok(Err(Error::NeedsKey));
                }
            }
            return Ok(outgoing.check_repeat(first.try_get("value")?));
        }
        // A compensating saga has left its function, so nothing would consume the signal.
        if is_undoing {
            return Ok(Err(Error::Ended));
        }

        // Enforce the limits on unconsumed signals and on the size of the history.
        let digest = Digest::of(Bytes::copy_from_slice(saga.try_get("encoded_attempts")?));
        let unconsumed = count_of(&saga, "signal_count")?.saturating_sub(digest.taken_signals);
        let config = self.workflows.sagas.context.rules.config();
        if let Err(limit) = signal.check_room(config, unconsumed, count_of(&saga, "bytes")?) {
            return Ok(Err(limit.into()));
        }

        let insert = query(INSERT).bind(signal.name.as_bytes()).bind(signal.key.as_bytes());
        insert.bind(&signal.value[..]).bind(bigint(signal.bytes())).execute(tx).await?;
        self.workflows.wake();
        Ok(Ok(Receipt::First))
    }

    /// Handles a signal for a saga that is not open. Only the retry of an earlier signal succeeds.
    fn check_late_signal(
        &self,
        finished: Option<&PgRow>,
        outgoing: &Outgoing,
    ) -> sqlx::Result<Verdict> {
        let Some(row) = finished else { return Ok(Err(Error::UnknownSaga)) };
        let first = self.history_of(row)?.first_value_of(&outgoing.signal);
        Ok(match first {
            Some(first) => outgoing.check_repeat(&first),
            None => Err(Error::Ended),
        })
    }
}

const LOCK: &str = "
    select signal_count, bytes, is_undoing, encoded_attempts
    from {schema}.saga_queue where id = $1::numeric for no key update";

const FINISHED: &str = "
    select input, history from {schema}.sagas
    where id = $1::numeric and outcome is not null for key share";

const EARLIER_SIGNAL: &str = "
    select value from {schema}.saga_signals where saga = $1::numeric and name = $2 and key = $3";

/// Stores the signal, and makes the saga due if it has no owner. Otherwise `run_at` is the lease
/// expiry and must not change. The owner notices the new `signal_count` at its next write. A saga
/// that only an operator can continue stays as it is.
const INSERT: &str = "
    with woken as (
        update {schema}.saga_queue set signal_count = signal_count + 1, bytes = bytes + $5,
            run_at = case
                when owner is not null or (is_parked and run_at is null) then run_at
                else least(run_at, statement_timestamp()) end
        where id = $1::numeric returning id, signal_count
    )
    insert into {schema}.saga_signals (saga, number, name, key, value)
    select id, signal_count - 1, $2, $3, $4 from woken";
