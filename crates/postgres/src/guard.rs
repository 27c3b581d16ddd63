//! Deduplicates requests inside the caller's transaction.
//!
//! Each key has a row in the table `keys`. The guard locks that row, asks the [`Barrier`] state
//! machine whether the work may run, and stores the answer with the work's own changes.
//!
//! A barrier follows TCC: a *try* comes first, and a *confirm* or a *cancel* ends it. The row has
//! one fingerprint and answer for the try, and a second pair, `end_*`, for the confirm or cancel. A
//! plain idempotency key is a try that is never ended.

use bytes::Bytes;
use quorate_transactions::{Barrier, Gate, Operation};
use sqlx::postgres::PgRow;
use sqlx::{PgConnection, PgTransaction, Row as _};

use crate::config::{KEY_BYTES_MAX, seconds};
use crate::error::check_length;
use crate::meter::Count;
use crate::savepoint::Savepoint;
use crate::{Answer, Call, Database, Error};

/// Whether a call may run, as decided under the lock of its key.
enum Admission {
    /// Run the work, and store this new state of the barrier if it succeeds.
    Run(Barrier),
    /// Skip the work, and return this answer.
    Answered(Answer),
}

/// The stored state of a key, for one operation.
struct KeyState {
    barrier: Barrier,
    /// The request hash of an earlier call with the same operation.
    fingerprint: Option<Vec<u8>>,
    answer: Option<Bytes>,
    /// Whether the call confirms or cancels a different try than the one that used this key.
    is_other_try: bool,
}

impl Database {
    /// Runs `work` unless `call` is a duplicate or arrives too late, and stores the answer in `tx`.
    /// **Commit `tx` before you pass on the answer, even if it is a refusal.**
    ///
    /// | case | `work` | result |
    /// |---|---|---|
    /// | the first call | runs | its answer |
    /// | a retry | does not run | the stored answer; a concurrent retry waits for it |
    /// | `work` refuses a try | is rolled back | the refusal, also for each retry |
    /// | `work` refuses a confirm or a cancel, or fails | is rolled back | a retry runs again |
    /// | a cancel without a successful try | does not run | `Done` |
    /// | a cancel of [another try](Call::with_try) | does not run | `Done` |
    /// | a first try after its cancel | does not run | `Refused` |
    /// | a confirm without a reservation, a cancel after a confirm | does not run | `Refused` |
    ///
    /// `work` runs in a savepoint, so it may turn a failed statement into a refusal. Only its
    /// changes in `tx` are guaranteed to happen once. The guard adds four round trips. If its
    /// future is dropped during `work`, for example by a timeout, committing `tx` fails.
    ///
    /// If the commit returns an error, it may still have succeeded, so retry with the same key and
    /// the same saga id. Publish events inside `work`, so that the retry does not add them twice.
    ///
    /// # Errors
    ///
    /// The error of `work`. [`Error::Mismatch`] if the key was used for another request,
    /// [`Error::Invalid`] for an empty key or scope, and [`Error::TooLarge`] for a long key or
    /// answer. Above the isolation level `READ COMMITTED`, a concurrent retry gets a
    /// [conflict](Error::is_conflict).
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use quorate_postgres::{Answer, Call, Database, Error};
    ///
    /// async fn charge(
    ///     database: &Database,
    ///     user: &str,
    ///     key: &str,
    ///     cents: i64,
    /// ) -> Result<Answer, Error> {
    ///     let mut tx = database.pool().begin().await?;
    ///     let call = Call::new(user, key, cents.to_be_bytes());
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
            Admission::Run(barrier) => barrier,
            Admission::Answered(answer) => {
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
                // Only a try is refused for good. A confirm or cancel must eventually succeed.
                if call.operation == Operation::Try {
                    self.store(tx, call, suspended(), &reason).await?;
                }
                return Ok(Answer::Refused(reason));
            }
            Err(error) => error,
        };

        // The work failed, or its answer could not be stored. An error of the rollback can be
        // ignored, because the open savepoint then prevents the commit.
        _ = savepoint.roll_back(tx).await;
        Err(error)
    }

    /// Locks the key of `call`, and decides whether its work runs.
    async fn enter(&self, tx: &mut PgConnection, call: &Call) -> Result<Admission, Error> {
        if call.key.is_empty() || call.scope.as_ref().is_some_and(Vec::is_empty) {
            // An empty value is usually a missing one. It would make unrelated requests duplicates.
            return Err(Error::Invalid("the key and the scope of a call must not be empty"));
        }
        check_length("key", &call.key, KEY_BYTES_MAX)?;

        let former = self.former_answer(tx, call).await.map_err(|error| self.explain(error))?;
        if let Some(answer) = former {
            return Ok(Admission::Answered(answer));
        }

        let known = self.lock_key(tx, call).await.map_err(|error| self.explain(error))?;
        let KeyState { mut barrier, fingerprint, answer, is_other_try } = known;
        if is_other_try {
            self.meter().add(Count::CallsMismatched, 1);
            // A different request owns the key, so the caller's try cannot have run and never will.
            // There is nothing to cancel.
            return match call.operation {
                Operation::Cancel => Ok(Admission::Answered(Answer::Done(Bytes::new()))),
                Operation::Try | Operation::Confirm => Err(Error::Mismatch),
            };
        }

        let is_same_request = fingerprint.is_none_or(|first| first == call.stored_fingerprint());
        Ok(Admission::Answered(match barrier.enter(call.operation) {
            Gate::Run => return Ok(Admission::Run(barrier)),
            // A confirm without a successful try, or a cancel after a confirm.
            Gate::Refused => Answer::Refused("the call contradicts an earlier one".into()),
            // The cancel overtook its try. Store it, so that the try is refused if it arrives.
            Gate::NullCancel => {
                self.store(tx, call, barrier, &[]).await?;
                Answer::Done(Bytes::new())
            }
            // The key is being reused for a different request.
            Gate::AlreadyDone | Gate::Suspended if !is_same_request => {
                self.meter().add(Count::CallsMismatched, 1);
                return Err(Error::Mismatch);
            }
            // A duplicate of a call that succeeded.
            Gate::AlreadyDone => Answer::Done(answer.unwrap_or_default()),
            // A try that was refused earlier, or that arrives after its cancel.
            Gate::Suspended => Answer::Refused(answer.unwrap_or_else(|| "cancelled".into())),
        }))
    }

    /// Returns the answer that release 0.1 has stored for the same key and request. Its keys have
    /// no scope, so another request under the key may be of another caller, and is a new one.
    async fn former_answer(
        &self,
        tx: &mut PgConnection,
        call: &Call,
    ) -> sqlx::Result<Option<Answer>> {
        if call.is_barrier() || !self.catalog().has_former_keys {
            return Ok(None);
        }
        let find = sqlx::query(self.sql(FIND_FORMER)).bind(&call.key).bind(call.fingerprint);
        let Some(row) = find.fetch_optional(tx).await? else { return Ok(None) };

        let answer = Bytes::copy_from_slice(row.try_get("answer")?);
        let is_refused = barrier_of(&row)? == suspended();
        Ok(Some(if is_refused { Answer::Refused(answer) } else { Answer::Done(answer) }))
    }

    /// Locks the row of the key, creating it if needed, and extends its expiry.
    async fn lock_key(&self, tx: &mut PgConnection, call: &Call) -> sqlx::Result<KeyState> {
        let config = self.config();
        let retention =
            if call.is_barrier() { config.barrier_retention } else { config.key_retention };
        let row = sqlx::query(self.sql(LOCK))
            .bind(call.stored_key())
            .bind(call.is_barrier())
            .bind(call.saga.map(|id| id.0.to_string()))
            .bind(seconds(retention))
            .fetch_one(tx)
            .await?;

        let is_try = call.operation == Operation::Try;
        let answer: Option<Vec<u8>> = row.try_get(if is_try { "answer" } else { "end_answer" })?;

        // Find out which try this call belongs to. The caller may have named it. Otherwise, if both
        // calls came from `Call::of`, the try had the same request as this call.
        let are_both_tasks = call.saga.is_some() && row.try_get("is_of_task")?;
        let expected_try =
            call.try_fingerprint.or_else(|| are_both_tasks.then_some(call.fingerprint));
        let stored_try: Option<&[u8]> = row.try_get("fingerprint")?;
        let has_other_request =
            expected_try.zip(stored_try).is_some_and(|(expected, stored)| expected != stored);

        Ok(KeyState {
            is_other_try: !is_try && has_other_request,
            barrier: barrier_of(&row)?,
            fingerprint: row.try_get(if is_try { "fingerprint" } else { "end_fingerprint" })?,
            answer: answer.map(Bytes::from),
        })
    }

    /// Stores the new state of the barrier, with the fingerprint and the answer of `call`.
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
            .bind(call.stored_key())
            .bind(call.is_barrier())
            .bind(i16::from(u8::from(barrier)))
            .bind(call.stored_fingerprint())
            .bind(answer)
            .execute(tx)
            .await
            .map_err(|error| self.explain(error))?;
        Ok(())
    }
}

fn barrier_of(row: &PgRow) -> sqlx::Result<Barrier> {
    let state = u8::try_from(row.try_get::<i16, _>("state")?).unwrap_or(u8::MAX);
    Barrier::try_from(state).map_err(sqlx::Error::decode)
}

/// Returns the barrier state for a refused try. It is the same as after an early cancel: no
/// duplicate of the try may run, and there is nothing to compensate.
fn suspended() -> Barrier {
    let mut barrier = Barrier::default();
    let gate = barrier.enter(Operation::Cancel);
    debug_assert_eq!(gate, Gate::NullCancel);
    barrier
}

/// The row lock makes the commit wait for a synchronous standby, like that of [`LOCK`].
const FIND_FORMER: &str = "
    select state, answer from {schema}.keys
    where key = $1 and not is_barrier and fingerprint = $2 and expires_at > statement_timestamp()
    for key share";

/// An upsert, because `select .. for update` cannot lock a row that does not exist yet.
const LOCK: &str = "
    insert into {schema}.keys as k (key, is_barrier, saga, expires_at)
    values ($1, $2, $3::numeric, statement_timestamp() + make_interval(secs => $4))
    on conflict (key, is_barrier)
    do update set expires_at = greatest(k.expires_at, excluded.expires_at)
    returning state, fingerprint, answer, end_fingerprint, end_answer,
        saga is not null as is_of_task";

/// The row always exists, so the insert never happens. A plain `update` would read the index, which
/// makes serializable transactions on neighboring keys conflict.
const STORE_TRY: &str = "
    insert into {schema}.keys (key, is_barrier, expires_at) values ($1, $2, 'infinity')
    on conflict (key, is_barrier) do update set state = $3, fingerprint = $4, answer = $5";

const STORE_END: &str = "
    insert into {schema}.keys (key, is_barrier, expires_at) values ($1, $2, 'infinity')
    on conflict (key, is_barrier) do update set state = $3, end_fingerprint = $4, end_answer = $5";
