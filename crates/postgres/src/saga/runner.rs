//! The background task that runs the sagas of one replica.
//!
//! The task works in rounds. Each round has up to five transactions, which:
//!
//! - write the sagas that have changed, and claim new ones (`runner/write.rs`);
//! - load the claimed sagas, and poll the outcomes that callers are waiting for;
//! - execute one operator command;
//! - look for sagas that are restored, or whose definition no replica has.
//!
//! After an error, the next round retries the work. If the result of a `COMMIT` was lost, the
//! stored fencing tokens and history lengths show whether it took effect.

mod write;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use quorate_core::{Instant, exponential_backoff};
use quorate_transactions::saga::Failure;
use quorate_transactions::saga::flow::{Clock, Reply};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout, timeout_at};

use super::attempt::Attempt;
use super::held::Held;
use super::queue::{self, BATCH_BYTES_MAX, Claim};
use super::waiters::{self, Caller, Waiters};
use super::{Context, SagaId, operator, orphans, restored, signals};
use crate::Error;
use crate::events::event;
use crate::link::{Link, Session};
use crate::meter::Count;
use crate::worker::{ERROR_PAUSE_MIN, POLL_PAUSE_MIN, Stop, blocking_limit, random_number};

/// The input of the runner from other tasks.
#[expect(clippy::large_enum_variant, reason = "the large variant is the frequent one")]
pub(super) enum Message {
    /// A task of a saga has finished.
    Ended(Attempt),
    /// A caller wants the outcome of a saga.
    Wait { id: SagaId, caller: Caller },
}

/// The state of the background task.
///
/// # Invariants
///
/// Task results are applied only between rounds, so they never change a saga that is being written.
pub(super) struct Runner {
    context: Arc<Context>,
    inbox: mpsc::UnboundedReceiver<Message>,
    /// The random id under which this runner holds leases.
    owner: i64,
    /// The zero point of [`Runner::now`].
    origin: tokio::time::Instant,
    lease: Duration,
    /// The hashes of our definitions. A replica runs only one saga that is suspected of crashing
    /// its process, taken from the first definition. The queue rotates to be fair to all.
    definitions: VecDeque<u128>,
    /// The sagas that this replica has claimed and loaded.
    held: BTreeMap<SagaId, Held>,
    /// The sagas that are claimed but not loaded yet.
    claims: VecDeque<Claim>,
    /// When the transaction of the last claim began.
    claimed_at: Instant,
    next_claim: Instant,
    /// The current polling interval, which grows while there is nothing to claim.
    claim_pause: Duration,
    next_command_poll: Instant,
    next_search: Instant,
    /// The problem to report if some sagas are restored, or have a definition that no replica has.
    stuck_sagas: Option<String>,
    waiters: Waiters,
    /// Whether the most recent attempt ended with an error, a panic or a timeout.
    is_failing: bool,
    /// An empty task, spawned on the user's runtime after an attempt blocked. Once it has finished,
    /// that runtime has a free thread again.
    runtime_probe: Option<JoinHandle<()>>,
    is_stopping: bool,
    /// Last, so that `stop` returns only after the other fields are dropped.
    stop: Stop,
}

impl Runner {
    pub(super) fn new(
        context: Arc<Context>,
        inbox: mpsc::UnboundedReceiver<Message>,
        stop: Stop,
    ) -> Self {
        Self {
            inbox,
            owner: random_number(),
            origin: tokio::time::Instant::now(),
            lease: context.database.config().lease,
            definitions: BTreeSet::from_iter(context.rules.hashes()).into_iter().collect(),
            held: BTreeMap::new(),
            claims: VecDeque::new(),
            claimed_at: Instant::default(),
            next_claim: Instant::default(),
            claim_pause: POLL_PAUSE_MIN,
            next_command_poll: Instant::default(),
            next_search: Instant::default(),
            stuck_sagas: None,
            waiters: Waiters::default(),
            is_failing: false,
            runtime_probe: None,
            is_stopping: false,
            stop,
            context,
        }
    }

    pub(super) async fn run(mut self, mut link: Link) {
        let database = self.context.database.clone();
        let mut failures = 0_u32;
        loop {
            self.prepare();
            self.await_turns().await;
            if self.has_stopped() {
                event!(info, "sagas stopped", schema = database.config().schema);
                database.clear_problem(self.owner);
                return;
            }

            if let Err(error) = self.round(&mut link).await {
                database.report_problem(self.owner, "sagas", &error);
                self.waiters.note_error(self.now(), &error);
                let max_pause = ERROR_PAUSE_MAX.min(self.lease / 10);
                sleep(exponential_backoff(ERROR_PAUSE_MIN, max_pause, failures)).await;
                failures = failures.saturating_add(1);
                self.postpone_large_writes();
            } else {
                match self.claim_obstacle().or(self.stuck_sagas.as_deref()) {
                    Some(obstacle) => database.report_problem(self.owner, "sagas", obstacle),
                    None => database.clear_problem(self.owner),
                }
                failures = 0;
                self.await_work().await;
            }
        }
    }

    /// Handles pending messages, drops sagas with expired leases, and queues the due attempts.
    fn prepare(&mut self) {
        self.is_stopping = self.stop.is_requested();
        // Take only the messages that are already there, so that new ones cannot delay the round.
        for _ in 0..self.inbox.len() {
            if let Ok(message) = self.inbox.try_recv() {
                self.handle(message);
            }
        }

        let now = self.now();
        let expired = self.held.iter().filter(|(_, held)| now >= held.renewed_at + self.lease);
        for id in Vec::from_iter(expired.map(|(id, _)| *id)) {
            self.lose(id, "the lease has expired");
        }
        self.give_up_blocked(now);
        if now >= self.claimed_at + self.lease {
            self.claims.clear();
        }

        if !self.is_stopping {
            for held in self.held.values_mut() {
                held.advance(now, &self.context);
            }
        }
    }

    /// Waits briefly for running turns, in which a workflow function computes its next steps. One
    /// write can then store a result and the next attempt, instead of two.
    async fn await_turns(&mut self) {
        let end = tokio::time::Instant::now() + TURN_PAUSE_MAX;
        while self.held.values().any(|held| held.has_fresh_turn(self.now()))
            && tokio::time::Instant::now() < end
            && let Ok(Some(message)) = timeout_at(end, self.inbox.recv()).await
        {
            self.handle(message);
            self.prepare();
        }
    }

    /// Gives up sagas whose attempts block their threads. No timeout can interrupt such an attempt,
    /// so the lease is left to expire, and another replica takes over.
    fn give_up_blocked(&mut self, now: Instant) {
        let is_blocked = |held: &Held| {
            let limit = blocking_limit(held.saga.longest_timeout(), self.lease);
            now.saturating_duration_since(held.launched_at) > limit
        };
        let blocked = self.held.iter().filter(|(_, held)| is_blocked(held));
        for id in Vec::from_iter(blocked.map(|(id, _)| *id)) {
            self.lose(id, "an attempt blocks its thread, or no thread is free");
            self.runtime_probe = Some(self.context.runtime.spawn(async {}));
        }
    }

    fn handle(&mut self, message: Message) {
        let now = self.now();
        match message {
            Message::Ended(attempt) => {
                if let Reply::Attempt(result) = &attempt.reply {
                    self.is_failing = !matches!(result, Ok(_) | Err(Failure::Refused(_)));
                }
                if let Some(held) = self.held.get_mut(&attempt.task.saga()) {
                    held.complete(now, attempt);
                }
            }
            Message::Wait { id, caller } => {
                // The caller has probably just committed this saga, so try to claim it at once.
                self.next_claim = now;
                self.waiters.add(now, id, caller);
            }
        }
    }

    async fn round(&mut self, link: &mut Link) -> Result<(), Error> {
        let context = Arc::clone(&self.context);
        let database = &context.database;
        database.with_timeout(self.write_and_claim(link)).await?;
        database.with_timeout(self.read(link)).await?;

        if self.now() >= self.next_command_poll {
            let has_found =
                database.with_timeout(operator::run_pending_command(link, &context)).await?;
            if has_found {
                self.claim_soon();
            } else {
                self.next_command_poll = self.now() + COMMAND_INTERVAL;
            }
        }

        if self.now() >= self.next_search {
            self.next_search = self.now() + SEARCH_INTERVAL.min(self.lease);
            let restored =
                database.with_timeout(restored::check_and_report(link, &context)).await?;
            let orphans = database.with_timeout(orphans::mark(link, &context)).await?;
            self.stuck_sagas = restored.or(orphans);
        }
        Ok(())
    }

    /// Loads claimed sagas, and polls the outcomes that callers are waiting for.
    async fn read(&mut self, link: &mut Link) -> sqlx::Result<()> {
        let mut awaited = self.waiters.take_due(self.now());
        awaited.retain(|id| self.needs_poll(*id));
        if self.claims.is_empty() && awaited.is_empty() {
            return Ok(());
        }

        let mut tx = link.begin().await?;
        if !self.claims.is_empty() {
            self.load(&mut tx).await?;
        }
        // Some of the awaited sagas may have just been loaded, and no longer need polling.
        awaited.retain(|id| self.needs_poll(*id));
        let outcomes = waiters::poll(&mut tx, &awaited).await?;
        tx.commit().await?;

        for (id, outcome) in outcomes {
            self.waiters.answer(id, outcome.as_ref());
        }
        Ok(())
    }

    /// Loads a batch of the claimed sagas.
    async fn load(&mut self, tx: &mut Session<'_>) -> sqlx::Result<()> {
        let ids = queue::first_batch(self.claims.iter().map(|claim| (claim.id, claim.bytes)));
        // An oversized saga may always time out. Remove its claim before loading, so that it is
        // tried only once per lease. Other claims stay queued until they have loaded.
        let oversized = self.claims.pop_front_if(|claim| claim.bytes > BATCH_BYTES_MAX);
        let mut rows = queue::load(tx, &ids, &self.context.rules, self.now()).await?;
        let read_at = self.now();

        let catalog = self.context.database.catalog();
        if rows.values().any(|row| !row.is_lineage_current) {
            // The claims stay queued, so the next round loads them again.
            self.claims.extend(oversized);
            return restored::seed_and_check(catalog, tx.connection()).await;
        }
        if rows.values().any(|row| row.is_restored) {
            restored::park(catalog, tx.connection()).await?;
            rows.retain(|_, row| !row.is_restored);
        }

        let missing_signals = rows.iter_mut().filter_map(|(id, row)| {
            let saga = row.saga.as_mut().ok()?;
            (saga.signal_count() < row.inbox.signal_count).then_some((*id, saga))
        });
        signals::fetch(tx, missing_signals.collect()).await?;

        let claims = match oversized {
            Some(claim) => vec![claim],
            None => self.claims.drain(..ids.len()).collect(),
        };
        for claim in claims {
            let Some(row) = rows.remove(&claim.id) else { continue };
            // Skip a claim that did not commit, or has been taken over. A greater token with the
            // same owner is fine: it comes from an operator command, whose change we just loaded.
            if row.owner != Some(self.owner) || row.token < claim.token {
                continue;
            }

            match row.saga {
                Ok(mut saga) => {
                    saga.set_clock(Clock { now: read_at, wall: row.inbox.wall }, self.claimed_at);
                    let mut held =
                        Held::new(saga, row.definition, row.token, row.age, self.claimed_at);
                    held.must_record_turn = claim.is_takeover;
                    self.held.insert(claim.id, held);
                }
                Err(error) => {
                    let reason = Error::Corrupt(error.to_string()).to_string();
                    event!(warn, "saga parked", saga = claim.id.0, reason = reason);
                    queue::park_corrupt(tx, &claim, &reason).await?;
                }
            }
        }
        Ok(())
    }

    /// Sleeps until the next round is due, or until something happens that needs one.
    async fn await_work(&mut self) {
        let pause = self.next_round().saturating_duration_since(self.now());
        if pause.is_zero() || self.has_stopped() {
            // Yield, so that the results of short attempts can join the next write.
            return tokio::task::yield_now().await;
        }
        tokio::select! {
            message = timeout(pause, self.inbox.recv()) => {
                if let Ok(Some(message)) = message {
                    self.handle(message);
                    tokio::task::yield_now().await;
                }
            }
            () = self.context.has_work.notified() => self.claim_soon(),
            () = self.stop.requested(), if !self.is_stopping => {}
        }
    }

    /// Resets the polling backoff, because a saga is likely to be due.
    fn claim_soon(&mut self) {
        self.claim_pause = POLL_PAUSE_MIN;
        self.next_claim = self.next_claim.min(self.now() + POLL_PAUSE_MIN);
    }

    /// Drops a saga without writing it, which aborts its attempts.
    fn lose(&mut self, id: SagaId, reason: &str) {
        self.held.remove(&id);
        self.context.database.meter().add(Count::LostLeases, 1);
        event!(warn, "saga lease lost", saga = id.0, reason = reason);
    }

    /// Returns the earliest time at which there is work to do.
    fn next_round(&self) -> Instant {
        if !self.claims.is_empty() {
            // This is in the past, so the remaining claims are loaded immediately.
            return self.claimed_at;
        }

        let writes = self.held.values().map(|held| held.write_at);
        let mut next = writes.fold(self.next_command_poll, Instant::min);
        if !self.is_stopping {
            next = self.held.values().filter_map(Held::next_attempt).fold(next, Instant::min);
        }
        if self.may_claim() {
            next = next.min(self.next_claim);
        }
        if let Some(poll) = self.waiters.next_poll() {
            next = next.min(poll);
        }
        next
    }

    /// Returns whether the outcome of `id` has to be read from the database.
    ///
    /// A saga that runs here reports its outcome directly. It is still polled after a long wait,
    /// because an operator may have ended it through another replica.
    fn needs_poll(&self, id: SagaId) -> bool {
        let runs_here = self.held.get(&id).is_some_and(|held| !held.is_parked);
        !runs_here || self.waiters.has_waited_long(self.now(), id)
    }

    fn may_claim(&self) -> bool {
        let runs_sagas = self.context.config.max_running > 0 && !self.definitions.is_empty();
        runs_sagas && !self.is_stopping && self.claims.is_empty() && self.claim_obstacle().is_none()
    }

    /// Returns why this replica should not claim sagas now, since it would waste their attempts.
    fn claim_obstacle(&self) -> Option<&'static str> {
        if self.runtime_probe.as_ref().is_some_and(|probe| !probe.is_finished()) {
            return Some("no saga is claimed while all threads are blocked: use `spawn_blocking`");
        }
        // An exhausted pool only matters if steps are failing, because they may not use it at all.
        let lacks_connections =
            self.is_failing && self.context.database.pool_health().is_exhausted();
        lacks_connections.then_some("no saga is claimed until the pool has a free connection")
    }

    fn has_stopped(&self) -> bool {
        self.is_stopping && self.held.is_empty() && self.claims.is_empty()
    }

    fn now(&self) -> Instant {
        Instant::default() + self.origin.elapsed()
    }
}

/// How often the view `open_sagas` is polled for operator commands.
const COMMAND_INTERVAL: Duration = Duration::from_secs(1);

/// How often to look for sagas that are restored, or whose definition no replica has.
const SEARCH_INTERVAL: Duration = Duration::from_secs(5);

/// The longest time that a round waits for running turns.
const TURN_PAUSE_MAX: Duration = Duration::from_millis(2);

/// The limit of the backoff after a failed round.
const ERROR_PAUSE_MAX: Duration = Duration::from_secs(1);
