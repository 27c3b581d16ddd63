//! Idempotency keys and barriers in a transaction of the caller.

use bytes::Bytes;
use quorate_transactions::{Barrier, Gate, Operation};
use sqlx::{PgConnection, PgTransaction, Row as _};

use crate::config::{KEY_BYTES_MAX, seconds};
use crate::error::check_length;
use crate::meter::Count;
use crate::savepoint::Savepoint;
use crate::{Answer, Call, Database, Error};

/// The decision about a call whose key is locked.
enum Entry {
    /// The work runs. If it succeeds, this barrier is stored.
    Run(Barrier),
    Answered(Answer),
}

/// The stored state of a key, for one operation.
struct Known {
    barrier: Barrier,
    fingerprint: Option<Vec<u8>>,
    answer: Option<Bytes>,
    /// Whether the call ends another try than the stored one.
    is_other_try: bool,
}

impl Database {
    /// Runs `work` unless `call` is a repeat or comes too late, and stores the answer in `tx`.
    /// **Commit `tx` before you pass the answer on, also a refusal.**
    ///
    /// | case | `work` | result |
    /// |---|---|---|
    /// | the first call | runs | its answer |
    /// | a repeat | does not run | the stored answer; a concurrent repeat waits for it |
    /// | `work` refuses a try | is rolled back | the refusal, also for each repeat |
    /// | `work` refuses a confirm or a cancel, or fails | is rolled back | a repeat runs again |
    /// | a cancel without a successful try | does not run | `Done` |
    /// | a cancel of [another try](Call::with_try) | does not run | `Done` |
    /// | a first try after its cancel | does not run | `Refused` |
    /// | a confirm without a reservation, a cancel after a confirm | does not run | `Refused` |
    ///
    /// `work` runs in a savepoint, so it may turn a failed statement into a refusal. Only its
    /// changes in that transaction happen once. The guard adds four round trips. If its future is
    /// dropped during `work`, as by a timeout, the commit of `tx` fails.
    ///
    /// # Errors
    ///
    /// The error of `work`. [`Error::Mismatch`] if the key was used for another request, and
    /// [`Error::TooLarge`] for a long key or answer. Above the isolation level `READ COMMITTED`, a
    /// concurrent repeat gets a [conflict](Error::is_conflict).
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use quorate_postgres::{Answer, Call, Database, Error};
    ///
    /// async fn charge(database: &Database, key: &str, cents: i64) -> Result<Answer, Error> {
    ///     let mut tx = database.pool().begin().await?;
    ///     let call = Call::new(key, cents.to_be_bytes());
    ///     let guarded = database.guard(&mut tx, &call, async |tx| {
    ///         let insert = sqlx::query("insert into charges values ($1)");
    ///         insert.bind(cents).execute(&mut **tx).await?;
    ///         Ok::<_, Error>(Answer::Done("charged".into()))
    ///     });
    ///     let answer = guarded.await?;
    ///     tx.commit().await?;
    ///     Ok(answer)
    /// }
    /// ```
    pub async fn guard<E: From<Error>>(
        &self,
        tx: &mut PgTransaction<'_>,
        call: &Call,
        work: impl AsyncFnOnce(&mut PgTransaction<'_>) -> Result<Answer, E>,
    ) -> Result<Answer, E> {
        let barrier = match self.enter(tx, call).await? {
            Entry::Run(barrier) => barrier,
            Entry::Answered(answer) => {
                self.meter().add(Count::CallsReplayed, 1);
                return Ok(answer);
            }
        };
        self.meter().add(Count::CallsRun, 1);
        let savepoint = Savepoint::begin(tx).await.map_err(Error::from)?;
        let error = match savepoint.enclose(work(tx)).await {
            Ok(Answer::Done(output)) => match self.store(tx, call, barrier, &output).await {
                Ok(()) => {
                    savepoint.release(tx).await.map_err(Error::from)?;
                    return Ok(Answer::Done(output));
                }
                Err(error) => error.into(),
            },
            Ok(Answer::Refused(reason)) => {
                savepoint.roll_back(tx).await.map_err(Error::from)?;
                // A confirm or a cancel must succeed in the end, so its refusal is not final.
                if call.operation == Operation::Try {
                    self.store(tx, call, suspended(), &reason).await?;
                }
                return Ok(Answer::Refused(reason));
            }
            Err(error) => error,
        };
        // If this fails too, the transaction cannot commit.
        _ = savepoint.roll_back(tx).await;
        Err(error)
    }

    async fn enter(&self, tx: &mut PgConnection, call: &Call) -> Result<Entry, Error> {
        if call.key.is_empty() {
            // An empty key is usually a missing one, which would join unrelated requests.
            return Err(Error::Invalid("the key of a call must not be empty"));
        }
        check_length("key", &call.key, KEY_BYTES_MAX)?;
        let known = self.lock_key(tx, call).await.map_err(|error| self.explain(error))?;
        let Known { mut barrier, fingerprint, answer, is_other_try } = known;
        if is_other_try {
            self.meter().add(Count::CallsMismatched, 1);
            // The own try has got `Mismatch`, and a late copy will, too. So it needs no undo.
            return match call.operation {
                Operation::Cancel => Ok(Entry::Answered(Answer::Done(Bytes::new()))),
                Operation::Try | Operation::Confirm => Err(Error::Mismatch),
            };
        }

        let is_same = fingerprint.is_none_or(|first| first == call.fingerprint);
        Ok(Entry::Answered(match barrier.enter(call.operation) {
            Gate::Run => return Ok(Entry::Run(barrier)),
            Gate::Refused => Answer::Refused("the call contradicts an earlier one".into()),
            Gate::NullCancel => {
                self.store(tx, call, barrier, &[]).await?;
                Answer::Done(Bytes::new())
            }
            Gate::AlreadyDone | Gate::Suspended if !is_same => {
                self.meter().add(Count::CallsMismatched, 1);
                return Err(Error::Mismatch);
            }
            Gate::AlreadyDone => Answer::Done(answer.unwrap_or_default()),
            Gate::Suspended => Answer::Refused(answer.unwrap_or_else(|| "cancelled".into())),
        }))
    }

    async fn lock_key(&self, tx: &mut PgConnection, call: &Call) -> sqlx::Result<Known> {
        let config = self.config();
        let retention =
            if call.is_barrier { config.barrier_retention } else { config.key_retention };
        let row = sqlx::query(self.sql(LOCK))
            .bind(&call.key)
            .bind(call.is_barrier)
            .bind(call.saga.map(|id| id.0.to_string()))
            .bind(seconds(retention))
            .fetch_one(tx)
            .await?;

        let state = u8::try_from(row.try_get::<i16, _>("state")?).unwrap_or(u8::MAX);
        let is_try = call.operation == Operation::Try;
        let answer: Option<Vec<u8>> = row.try_get(if is_try { "answer" } else { "end_answer" })?;

        // `Call::of` gives a step and its undo the same request.
        let are_both_tasks = call.saga.is_some() && row.try_get("is_of_task")?;
        let own_try = call.try_fingerprint.or_else(|| are_both_tasks.then_some(call.fingerprint));
        let stored_try: Option<&[u8]> = row.try_get("fingerprint")?;
        let has_other_request = own_try.zip(stored_try).is_some_and(|(own, stored)| own != stored);

        Ok(Known {
            is_other_try: !is_try && has_other_request,
            barrier: Barrier::try_from(state).map_err(sqlx::Error::decode)?,
            fingerprint: row.try_get(if is_try { "fingerprint" } else { "end_fingerprint" })?,
            answer: answer.map(Bytes::from),
        })
    }

    async fn store(
        &self,
        tx: &mut PgConnection,
        call: &Call,
        barrier: Barrier,
        answer: &[u8],
    ) -> Result<(), Error> {
        check_length("answer", answer, self.config().max_payload_bytes)?;
        let statement = if call.operation == Operation::Try { STORE_TRY } else { STORE_END };
        sqlx::query(self.sql(statement))
            .bind(&call.key)
            .bind(call.is_barrier)
            .bind(i16::from(u8::from(barrier)))
            .bind(call.fingerprint)
            .bind(answer)
            .execute(tx)
            .await
            .map_err(|error| self.explain(error))?;
        Ok(())
    }
}

/// Returns the barrier of a refused try: no late copy runs, and a cancel has nothing to undo.
fn suspended() -> Barrier {
    let mut barrier = Barrier::default();
    let gate = barrier.enter(Operation::Cancel);
    debug_assert_eq!(gate, Gate::NullCancel);
    barrier
}

/// Locks the key even if it has no row, which `select .. for update` does not.
const LOCK: &str = "
    insert into {schema}.keys as k (key, is_barrier, saga, expires_at)
    values ($1, $2, $3::numeric, statement_timestamp() + make_interval(secs => $4))
    on conflict (key, is_barrier)
    do update set expires_at = greatest(k.expires_at, excluded.expires_at)
    returning state, fingerprint, answer, end_fingerprint, end_answer,
        saga is not null as is_of_task";

/// The row exists. But an `update` would read the index, and so make serializable transactions with
/// neighboring keys conflict.
const STORE_TRY: &str = "
    insert into {schema}.keys (key, is_barrier, expires_at) values ($1, $2, 'infinity')
    on conflict (key, is_barrier) do update set state = $3, fingerprint = $4, answer = $5";

const STORE_END: &str = "
    insert into {schema}.keys (key, is_barrier, expires_at) values ($1, $2, 'infinity')
    on conflict (key, is_barrier) do update set state = $3, end_fingerprint = $4, end_answer = $5";
