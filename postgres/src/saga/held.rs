//! A saga whose lease this replica has.

use std::sync::Arc;
use std::time::Duration;

use quorate_core::Instant;
use quorate_transactions::saga::detached::Saga;
use quorate_transactions::saga::flow::Reply;
use tokio::task::JoinSet;

use super::attempt::{self, Attempt};
use super::batch::Lease;
use super::{Context, SagaId, Task};
use crate::events::event;

/// A claimed saga. Dropping it aborts its attempts.
pub(super) struct Held {
    pub(super) saga: Saga,
    pub(super) definition: u128,
    pub(super) token: i64,
    /// A time before the database has last set the end of the lease.
    pub(super) renewed_at: Instant,
    /// The time of the next write: at once after a change, and otherwise for a renewal.
    pub(super) write_at: Instant,
    /// Whether the database shows the saga as parked.
    pub(super) is_parked: bool,
    /// The length of the results that the database may lack.
    pub(super) unwritten_bytes: usize,
    /// Whether a write of large results has failed. Only a successful one renews the lease then.
    pub(super) is_postponed: bool,
    /// Whether a write with an unknown outcome may have ended the lease.
    pub(super) may_be_released: bool,
    /// The last time at which an attempt has begun.
    pub(super) launched_at: Instant,
    /// Whether the next turn must be counted before it begins, because it may have killed the last
    /// owner.
    pub(super) counts_turn: bool,
    /// Another transaction has the lock of the row, so no write is tried before this time.
    pub(super) busy_until: Instant,
    /// The age of the saga at `claimed_at`.
    age: Duration,
    claimed_at: Instant,
    /// The attempts that begin after the next write.
    counted: Vec<Task>,
    running: JoinSet<()>,
}

impl Held {
    pub(super) fn new(
        saga: Saga,
        definition: u128,
        token: i64,
        age: Duration,
        claimed_at: Instant,
    ) -> Self {
        Self {
            is_parked: saga.is_parked(),
            saga,
            definition,
            token,
            renewed_at: claimed_at,
            write_at: claimed_at,
            unwritten_bytes: 0,
            is_postponed: false,
            may_be_released: false,
            launched_at: claimed_at,
            counts_turn: false,
            busy_until: claimed_at,
            age,
            claimed_at,
            counted: Vec::new(),
            running: JoinSet::new(),
        }
    }

    /// Counts the attempts that are due. Begins a turn at once, because it has no effect.
    pub(super) fn advance(&mut self, now: Instant, context: &Arc<Context>) {
        if self.next_attempt().is_none_or(|at| at > now) {
            return;
        }
        self.counted.extend(self.saga.advance(now));
        self.write_at = self.write_at.min(now);

        if let Some(turn) = self.counted.pop_if(|task| task.is_turn() && !self.counts_turn) {
            self.spawn(turn, now, context);
            if self.counted.is_empty() {
                // The turn usually ends sooner, and shares one write with the result before it.
                self.write_at = now + TURN_WAIT_MAX;
            }
        }
    }

    pub(super) fn has_fresh_turn(&self, now: Instant) -> bool {
        self.saga.is_turning() && !self.counts_turn && now < self.launched_at + TURN_WAIT_MAX
    }

    pub(super) fn next_attempt(&self) -> Option<Instant> {
        Some(self.saga.next_attempt()?.max(self.busy_until))
    }

    pub(super) fn complete(&mut self, now: Instant, attempt: Attempt) {
        if attempt.token != self.token {
            // This replica has lost the saga, and claimed it again.
            return;
        }
        self.unwritten_bytes += attempt.reply.bytes();
        self.write_at = self.write_at.min(now);

        match attempt.reply {
            Reply::Attempt(_) if attempt.is_doubtful => {
                self.saga.park_undo(&attempt.task, DOUBTFUL);
            }
            Reply::Attempt(result) => {
                self.saga.complete(now, &attempt.task, result, attempt.detail);
            }
            Reply::Turn(result) => {
                self.counts_turn = false;
                self.saga.complete_turn(now, result);
            }
        }
    }

    /// Notes the commit of a write that has begun at `began`.
    pub(super) fn note_written(
        &mut self,
        id: SagaId,
        began: Instant,
        effect: Lease,
        lease: Duration,
    ) {
        if effect == Lease::Renew {
            self.renewed_at = began;
        }
        self.unwritten_bytes = 0;
        self.is_postponed = false;
        self.may_be_released = false;
        self.write_at = self.renewed_at + lease / 3;
        if self.saga.is_parked() && !self.is_parked {
            let summary = self.saga.summary();
            // The errors of steps are logged as they occur, and a refusal is a payload.
            let reason = self.saga.is_parked_as_whole().then_some(summary.last_error);
            event!(warn, "saga parked", saga = id.0, step = summary.step, reason = reason);
        }
        self.is_parked = self.saga.is_parked();
    }

    /// Begins the attempts that the last write has counted.
    pub(super) fn launch(&mut self, now: Instant, context: &Arc<Context>) {
        for task in std::mem::take(&mut self.counted) {
            self.spawn(task, now, context);
        }
    }

    fn spawn(&mut self, task: Task, now: Instant, context: &Arc<Context>) {
        // The set keeps each ended task until it is joined.
        while self.running.try_join_next().is_some() {}

        let age = self.age + now.saturating_duration_since(self.claimed_at);
        let age = self.saga.age_of(&task, now).unwrap_or(age);
        let attempt = attempt::run(Arc::clone(context), task, self.token, age);
        self.running.spawn_on(attempt, &context.runtime);
        self.launched_at = now;
    }

    /// Returns the effect of a write at `now` on the lease.
    pub(super) fn lease_effect(&self, now: Instant, lease: Duration) -> Lease {
        if !self.saga.is_running() {
            Lease::Release
        } else if now >= self.renewed_at + lease / 3 {
            Lease::Renew
        } else {
            Lease::Keep
        }
    }
}

/// The time for which a write waits for a turn.
const TURN_WAIT_MAX: Duration = Duration::from_millis(20);

const DOUBTFUL: &str = "the undo has answered, but the saga is older than `barrier_retention`, so \
                        its service may have forgotten the step: check the effect, and then `skip`";
