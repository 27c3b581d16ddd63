//! Writes the state of many sagas with at most two statements. The caller must have locked their
//! rows.
//!
//! An open saga has a row in `saga_queue`, and an append-only history of *changes* in
//! `saga_changes`. When it finishes, both are deleted, and the outcome is stored in `sagas`.

use std::time::Duration;

use bytes::Bytes;
use quorate_core::Instant;
use quorate_transactions::saga::detached::Saga;

use super::{Outcome, SagaId};
use crate::config::seconds;
use crate::link::{Session, bigint};

/// The rows of one write.
#[derive(Default)]
pub(super) struct Batch {
    open: Vec<Open>,
    changes: Vec<Change>,
    finished: Vec<Finished>,
}

/// One saga of a batch.
pub(super) struct Update<'a> {
    pub(super) id: SagaId,
    pub(super) saga: &'a Saga,
    /// How many of the saga's changes are already in the database.
    pub(super) stored_changes: usize,
    pub(super) lease: Lease,
}

/// The effect of a write on the lease of a saga.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Lease {
    /// Leave the expiry as it is, which avoids an index update.
    Keep,
    /// Extend the lease to its full length.
    Renew,
    /// Any replica may claim the saga when its next attempt is due.
    Release,
}

/// The new values for the `saga_queue` row of an unfinished saga.
struct Open {
    id: SagaId,
    lease: Lease,
    /// The time until the next attempt.
    pause: Option<Duration>,
    change_count: usize,
    added_bytes: i64,
    encoded_attempts: Bytes,
    /// Whether the saga may be crashing its process, and must be isolated from other such sagas.
    is_suspect: bool,
    is_parked: bool,
    is_undoing: bool,
    step: String,
    attempts: u32,
    last_error: String,
}

/// A new row of `saga_changes`.
struct Change {
    id: SagaId,
    position: usize,
    bytes: Bytes,
}

struct Finished {
    id: SagaId,
    outcome: &'static str,
    output: Bytes,
    /// The changes of a workflow that are not in the database yet.
    last_changes: Vec<u8>,
}

impl Batch {
    /// Adds the current state of a saga, and the changes that are not stored yet.
    pub(super) fn push(&mut self, now: Instant, update: &Update<'_>) {
        let &Update { id, saga, stored_changes, lease } = update;
        if let Some(outcome) = saga.outcome() {
            // Only workflows keep their history after they finish.
            let first = if saga.is_function() { stored_changes } else { saga.change_count() };
            return self.finish(id, outcome, Vec::from_iter(saga.changes_from(first)).concat());
        }

        let mut added_bytes = 0;
        for (position, bytes) in (stored_changes..).zip(saga.changes_from(stored_changes)) {
            added_bytes += bytes.len();
            self.changes.push(Change { id, position, bytes });
        }
        // The size of a signal was already added to the row when the signal was sent.
        let added_bytes = bigint(added_bytes) - bigint(saga.signal_bytes_from(stored_changes));

        let pause = saga.next_attempt().map(|at| at.saturating_duration_since(now));
        // Encoding needs the earliest time at which the saga can be loaded again. For a released
        // saga, that is when its next attempt is due.
        let restored_at =
            if lease == Lease::Release { now + pause.unwrap_or_default() } else { now };
        let encoded_attempts = saga.encode_attempts(restored_at);
        let summary = saga.summary();
        self.open.push(Open {
            id,
            lease,
            pause,
            change_count: saga.change_count(),
            added_bytes,
            encoded_attempts,
            is_suspect: saga.is_suspect(),
            is_parked: saga.is_parked(),
            is_undoing: summary.is_undoing,
            step: summary.step,
            attempts: summary.attempts,
            last_error: summary.last_error.to_owned(),
        });
    }

    /// Adds a finished saga. `Outcome::Parked` marks it as abandoned.
    pub(super) fn finish(&mut self, id: SagaId, outcome: Outcome, last_changes: Vec<u8>) {
        let (outcome, output) = match outcome {
            Outcome::Done(output) => ("done", output),
            Outcome::Undone(reason) => ("undone", reason),
            Outcome::Parked => ("abandoned", Bytes::new()),
        };
        self.finished.push(Finished { id, outcome, output, last_changes });
    }

    pub(super) async fn write(&self, tx: &mut Session<'_>) -> sqlx::Result<()> {
        if !self.open.is_empty() {
            self.write_open(tx).await?;
        }
        if !self.finished.is_empty() {
            tx.query(FINISH)
                .bind(column(&self.finished, |row| row.id.0.to_string()))
                .bind(column(&self.finished, |row| row.outcome))
                .bind(column(&self.finished, |row| &row.output[..]))
                .bind(seconds(tx.database.config().saga_retention))
                .bind(column(&self.finished, |row| &row.last_changes[..]))
                .execute(tx.connection())
                .await?;
        }
        Ok(())
    }

    async fn write_open(&self, tx: &mut Session<'_>) -> sqlx::Result<()> {
        let Self { open, changes, .. } = self;
        let database = tx.database;
        // The time until `run_at`. That column is the lease expiry while the saga has an owner, and
        // the time of the next attempt otherwise.
        let delay_of = |row: &Open| match row.lease {
            Lease::Keep => None,
            Lease::Renew => Some(seconds(database.config().lease)),
            Lease::Release => row.pause.map(seconds),
        };
        tx.query(WRITE)
            .bind(column(changes, |row| row.id.0.to_string()))
            .bind(column(changes, |row| bigint(row.position)))
            .bind(column(changes, |row| &row.bytes[..]))
            .bind(column(open, |row| row.id.0.to_string()))
            .bind(column(open, |row| row.lease == Lease::Release))
            .bind(column(open, delay_of))
            .bind(column(open, |row| bigint(row.change_count)))
            .bind(column(open, |row| row.added_bytes))
            .bind(column(open, |row| &row.encoded_attempts[..]))
            .bind(column(open, |row| row.is_suspect))
            .bind(column(open, |row| row.is_parked))
            .bind(column(open, |row| row.is_undoing))
            .bind(column(open, |row| database.escape_text(&row.step)))
            .bind(column(open, |row| i64::from(row.attempts)))
            .bind(column(open, |row| database.escape_text(&row.last_error)))
            .execute(tx.connection())
            .await?;
        Ok(())
    }
}

/// Returns one field of all `rows`, as an array for `unnest`.
fn column<'a, R, T>(rows: &'a [R], field: impl Fn(&'a R) -> T) -> Vec<T> {
    rows.iter().map(field).collect()
}

/// The join uses `between` instead of `=` to force one index lookup per saga. With `=`, the planner
/// scans the whole primary key if the table was empty when it was last analyzed.
const WRITE: &str = "
    with changes as (
        insert into {schema}.saga_changes select * from unnest($1::numeric[], $2, $3)
    )
    update {schema}.saga_queue q set
        owner = case when not w.releases then q.owner end,
        run_at = case
            when w.delay is not null then statement_timestamp() + make_interval(secs => w.delay)
            when not w.releases then q.run_at
        end,
        change_count = w.change_count, bytes = q.bytes + w.added_bytes,
        encoded_attempts = w.encoded_attempts, is_suspect = w.is_suspect,
        is_parked = w.is_parked, is_undoing = w.is_undoing,
        step = nullif(w.step, ''), attempts = w.attempts, last_error = nullif(w.last_error, '')
    from unnest($4::numeric[], $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15) w (
        id, releases, delay, change_count, added_bytes, encoded_attempts,
        is_suspect, is_parked, is_undoing, step, attempts, last_error)
    where q.id between w.id and w.id";

const FINISH: &str = "
    with queue as (
        delete from {schema}.saga_queue where id = any($1::numeric[])
    ), changes as (
        delete from {schema}.saga_changes where saga = any($1::numeric[])
    ), signals as (
        delete from {schema}.saga_signals where saga = any($1::numeric[])
    )
    update {schema}.sagas s set outcome = w.outcome, output = w.output,
        history = case when s.key is not null then (
            select coalesce(string_agg(change, '' order by position), '') || w.last_changes
            from {schema}.saga_changes where saga = w.id) end,
        expires_at = statement_timestamp() + make_interval(secs => $4)
    from unnest($1::numeric[], $2, $3, $5) w (id, outcome, output, last_changes)
    where s.id between w.id and w.id";
