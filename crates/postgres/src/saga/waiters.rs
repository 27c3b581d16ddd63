//! Tracks the callers of `Sagas::outcome`.
//!
//! A saga may finish on another replica, so its outcome has to be polled. One query serves all
//! callers, and each saga is polled less often the longer it takes.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::{Deadlines, Instant};
use sqlx::Row as _;
use tokio::sync::oneshot;

use super::queue::{BATCH_BYTES_MAX, BATCH_SAGAS_MAX, decimals, id_of};
use super::{Outcome, SagaId};
use crate::Error;
use crate::link::{Session, bigint};

pub(super) type Caller = oneshot::Sender<Result<Outcome, Error>>;

/// The waiting callers of each saga, and the time of its next poll.
///
/// # Invariants
///
/// `waiting` and `polls` have the same keys.
#[derive(Default)]
pub(super) struct Waiters {
    waiting: BTreeMap<SagaId, Waiting>,
    polls: Deadlines<SagaId>,
}

struct Waiting {
    since: Instant,
    callers: Vec<Caller>,
}

impl Waiters {
    pub(super) fn add(&mut self, now: Instant, id: SagaId, caller: Caller) {
        let waiting = self.waiting.entry(id).or_insert_with(|| {
            self.polls.set(id, now + PAUSE_MIN);
            Waiting { since: now, callers: Vec::new() }
        });
        waiting.callers.push(caller);
    }

    /// Returns the sagas to poll now, and schedules their next polls.
    pub(super) fn take_due(&mut self, now: Instant) -> Vec<SagaId> {
        let due: Vec<SagaId> = self.polls.due(now).copied().take(BATCH_SAGAS_MAX).collect();
        let mut awaited = Vec::new();
        for id in due {
            let has_callers = self.schedule(now, id);
            if has_callers {
                awaited.push(id);
            }
        }
        awaited
    }

    /// Answers the callers of `id`. `None` stands for an unknown saga.
    pub(super) fn answer(&mut self, id: SagaId, outcome: Option<&Outcome>) {
        let Some(waiting) = self.waiting.remove(&id) else { return };
        self.polls.remove(&id);
        for caller in waiting.callers {
            // The caller may have dropped its future.
            _ = caller.send(outcome.cloned().ok_or(Error::UnknownSaga));
        }
    }

    /// Handles a failed round. Callers get the error only if it needs an operator, such as a
    /// missing privilege. Otherwise they keep waiting.
    pub(super) fn note_error(&mut self, now: Instant, error: &Error) {
        for waiting in self.waiting.values_mut() {
            // `Error` is not `Clone`, so each iteration makes its own copy.
            while let Some(error) = error.clone_if_persistent()
                && let Some(caller) = waiting.callers.pop()
            {
                // The caller may have dropped its future.
                _ = caller.send(Err(error));
            }
        }

        // Remove callers that have given up, so that they do not pile up during an outage.
        for id in Vec::from_iter(self.polls.due(now).copied()) {
            self.schedule(now, id);
        }
    }

    pub(super) fn has_waited_long(&self, now: Instant, id: SagaId) -> bool {
        self.waiting.get(&id).is_some_and(|waiting| now >= waiting.since + PAUSE_MAX / 2)
    }

    pub(super) fn next_poll(&self) -> Option<Instant> {
        self.polls.earliest()
    }

    /// Removes the callers of `id` that have given up. If any remain, schedules the next poll and
    /// returns `true`.
    fn schedule(&mut self, now: Instant, id: SagaId) -> bool {
        let waiting = self.waiting.get_mut(&id).expect("each poll has an entry");
        waiting.callers.retain(|caller| !caller.is_closed());
        if waiting.callers.is_empty() {
            // With no callers left, this only removes the entry.
            self.answer(id, None);
            return false;
        }

        let pause = now.saturating_duration_since(waiting.since) / 4;
        self.polls.set(id, now + pause.clamp(PAUSE_MIN, PAUSE_MAX));
        true
    }
}

/// Returns the sagas among `ids` that are finished, parked or unknown (`None`). Commit `tx` before
/// you pass them on.
pub(super) async fn poll(
    tx: &mut Session<'_>,
    ids: &[SagaId],
) -> sqlx::Result<BTreeMap<SagaId, Option<Outcome>>> {
    let mut outcomes = BTreeMap::new();
    if ids.is_empty() {
        return Ok(outcomes);
    }

    let query = tx.query(OUTCOMES).bind(decimals(ids)).bind(bigint(BATCH_BYTES_MAX));
    for row in query.fetch_all(tx.connection()).await? {
        let output = Bytes::copy_from_slice(row.try_get("output")?);
        let outcome = match row.try_get("outcome")? {
            "unknown" => None,
            "done" => Some(Outcome::Done(output)),
            "undone" => Some(Outcome::Undone(output)),
            // Parked or abandoned.
            _ => Some(Outcome::Parked),
        };
        outcomes.insert(id_of(&row)?, outcome);
    }

    if !outcomes.is_empty() {
        let found = Vec::from_iter(outcomes.keys().copied());
        tx.query(AWAIT_STANDBY).bind(decimals(&found)).execute(tx.connection()).await?;
    }
    Ok(outcomes)
}

/// The range of the pause between two polls of a saga.
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Returns the sagas that are finished, parked or unknown. Once the outputs exceed `$2` bytes, the
/// remaining sagas are left for the next poll.
const OUTCOMES: &str = "
    with states as materialized (
        select w.id, coalesce(s.output, '') as output, case
            when s.id is null then 'unknown'
            when s.outcome is not null then s.outcome
            when (select is_parked from {schema}.saga_queue q where q.id = w.id) is not false
                then 'parked'
        end as outcome
        from unnest($1::numeric[]) w (id)
        left join lateral (select * from {schema}.sagas where id = w.id limit 1) s on true
    )
    select id::text, outcome, output from (
        select *, sum(octet_length(output)) over (rows unbounded preceding) as total
        from states where outcome is not null
    ) sized
    where total - octet_length(output) < $2";

/// An outcome is visible before the synchronous standby has it, if the wait of its commit was
/// ended. A row lock counts as a write, so our commit waits for the standby.
const AWAIT_STANDBY: &str = "
    select from {schema}.sagas
    where id = any($1::numeric[]) and current_setting('synchronous_standby_names') <> ''
    for key share";
