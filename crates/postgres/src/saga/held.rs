//! The in-memory state of a saga whose lease this replica holds.
//!
//! An attempt is recorded in the database before it starts, so that a step that crashes the process
//! is still counted. [`Held::advance`] queues the due attempts, the runner commits the saga, and
//! [`Held::launch`] then starts them.
//!
//! A *turn* replays a workflow function to find its next steps. It has no side effects, so it
//! normally starts without waiting for a write.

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
    /// The hash of the saga's definition.
    pub(super) definition: u128,
    /// The fencing token of our claim.
    pub(super) token: i64,
    /// When the last successful claim or renewal began. Measuring the lease from here makes it
    /// expire locally before it expires in the database.
    pub(super) renewed_at: Instant,
    /// When the next write is due: immediately after a change, and otherwise at the next renewal.
    pub(super) write_at: Instant,
    /// Whether the database shows the saga as parked.
    pub(super) is_parked: bool,
    /// The size of the results that have not been committed yet.
    pub(super) unwritten_bytes: usize,
    /// Whether large results were postponed after a failed round. The lease is then only renewed by
    /// writing them, so a saga that cannot be written is eventually given up.
    pub(super) is_postponed: bool,
    /// Whether a commit with an unknown outcome may have released the lease.
    pub(super) may_be_released: bool,
    /// When the most recent task was started.
    pub(super) launched_at: Instant,
    /// Whether the next turn must be recorded before it starts, like an attempt. This is set after
    /// a takeover, because the workflow function may have crashed the previous owner.
    pub(super) must_record_turn: bool,
    /// No write is tried before this time, because another transaction held the row lock.
    pub(super) busy_until: Instant,
    /// The age of the saga at `claimed_at`.
    age: Duration,
    claimed_at: Instant,
    /// The tasks that start once the next write has committed.
    queued: Vec<Task>,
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
            must_record_turn: false,
            busy_until: claimed_at,
            age,
            claimed_at,
            queued: Vec::new(),
            running: JoinSet::new(),
        }
    }

    /// Queues the attempts that are due, and schedules the write that records them.
    pub(super) fn advance(&mut self, now: Instant, context: &Arc<Context>) {
        if self.next_attempt().is_none_or(|at| at > now) {
            return;
        }
        self.queued.extend(self.saga.advance(now));
        self.write_at = self.write_at.min(now);

        // A turn can start right away, unless it has to be recorded first.
        if let Some(turn) = self.queued.pop_if(|task| task.is_turn() && !self.must_record_turn) {
            self.spawn(turn, now, context);
            if self.queued.is_empty() {
                // Delay the write briefly. If the turn ends in time, one write stores both the
                // previous result and the next attempts.
                self.write_at = now + TURN_WAIT_MAX;
            }
        }
    }

    /// Returns whether a turn started so recently that the next write should wait for it.
    pub(super) fn has_fresh_turn(&self, now: Instant) -> bool {
        self.saga.is_turning() && !self.must_record_turn && now < self.launched_at + TURN_WAIT_MAX
    }

    pub(super) fn next_attempt(&self) -> Option<Instant> {
        Some(self.saga.next_attempt()?.max(self.busy_until))
    }

    /// Applies the result of a task, and schedules a write.
    pub(super) fn complete(&mut self, now: Instant, attempt: Attempt) {
        if attempt.token != self.token {
            // Stale: this replica lost the saga and claimed it again since the task started.
            return;
        }

        self.unwritten_bytes += attempt.reply.bytes();
        self.write_at = self.write_at.min(now);

        match attempt.reply {
            // The compensation may have done nothing, so an operator has to check.
            Reply::Attempt(_) if attempt.is_doubtful => {
                self.saga.park_undo(&attempt.task, DOUBTFUL);
            }
            Reply::Attempt(result) => {
                self.saga.complete(now, &attempt.task, result, attempt.detail);
            }
            Reply::Turn(result) => {
                self.must_record_turn = false;
                self.saga.complete_turn(now, result);
            }
        }
    }

    /// Updates the state after a write that started at `began` has committed.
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
            // Omit the reason if it comes from a step. Errors of steps have been logged already,
            // and a refusal is user data.
            let reason = self.saga.is_parked_as_whole().then_some(summary.last_error);
            event!(warn, "saga parked", saga = id.0, step = summary.step, reason = reason);
        }
        self.is_parked = self.saga.is_parked();
    }

    /// Starts the tasks that the last write recorded.
    pub(super) fn launch(&mut self, now: Instant, context: &Arc<Context>) {
        for task in std::mem::take(&mut self.queued) {
            self.spawn(task, now, context);
        }
    }

    fn spawn(&mut self, task: Task, now: Instant, context: &Arc<Context>) {
        // Reap finished tasks, which would otherwise accumulate in the set.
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

/// How long a write is delayed to wait for a running turn.
const TURN_WAIT_MAX: Duration = Duration::from_millis(20);

const DOUBTFUL: &str = "the compensation reported success, but the saga is older than \
                        `barrier_retention`, so the service may have forgotten the step: check \
                        the effect, and then `skip`";
