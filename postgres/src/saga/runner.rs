//! The background task that runs the sagas of one replica.
//!
//! A round has up to three transactions: one writes and claims, one loads sagas and outcomes, and
//! one carries out a command from the view. After an error, the next round repeats the work. It
//! learns from the tokens and the numbers of changes whether a lost `COMMIT` has taken effect.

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
use super::waiters::{Caller, Waiters};
use super::{Context, SagaId, operator, orphans, signals};
use crate::Error;
use crate::events::event;
use crate::link::{Link, Session};
use crate::meter::Count;
use crate::worker::{ERROR_PAUSE_MIN, POLL_PAUSE_MIN, Stop, blocking_limit, random_number};

pub(super) enum Message {
    Ended(Attempt),
    Wait { id: SagaId, caller: Caller },
}

/// The state of the background task.
///
/// # Invariants
///
/// No held saga changes during a transaction, because messages are handled only between rounds.
pub(super) struct Runner {
    context: Arc<Context>,
    inbox: mpsc::UnboundedReceiver<Message>,
    owner: i64,
    origin: tokio::time::Instant,
    lease: Duration,
    /// The hashes of the definitions. They take turns in the one place for a suspect.
    definitions: VecDeque<u128>,
    held: BTreeMap<SagaId, Held>,
    /// The sagas of the last claim that are not loaded yet, and a time before that claim.
    claims: VecDeque<Claim>,
    claimed_at: Instant,
    next_claim: Instant,
    claim_pause: Duration,
    next_command: Instant,
    next_search: Instant,
    /// Describes the sagas whose definition no replica has.
    orphans: Option<String>,
    waiters: Waiters,
    /// Whether the last attempt has ended without an answer.
    is_failing: bool,
    /// An empty task that was spawned after an attempt had blocked. Its end shows a free thread.
    probe: Option<JoinHandle<()>>,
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
            next_command: Instant::default(),
            next_search: Instant::default(),
            orphans: None,
            waiters: Waiters::default(),
            is_failing: false,
            probe: None,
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
                return database.end_problem(self.owner);
            }
            if let Err(error) = self.round(&mut link).await {
                database.note_problem(self.owner, "sagas", &error);
                self.waiters.note_error(self.now(), &error);
                let max_pause = ERROR_PAUSE_MAX.min(self.lease / 10);
                sleep(exponential_backoff(ERROR_PAUSE_MIN, max_pause, failures)).await;
                failures = failures.saturating_add(1);
                self.postpone_large_writes();
            } else {
                match self.obstacle().or(self.orphans.as_deref()) {
                    Some(obstacle) => database.note_problem(self.owner, "sagas", obstacle),
                    None => database.end_problem(self.owner),
                }
                failures = 0;
                self.await_work().await;
            }
        }
    }

    /// Handles the messages, gives up expired leases, and counts the attempts that are due.
    fn prepare(&mut self) {
        self.is_stopping = self.stop.is_requested();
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

    /// Lets short turns end before the next write. Each step would otherwise take two rounds.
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

    /// Leaves the sagas to other replicas whose attempts no timeout can end.
    fn give_up_blocked(&mut self, now: Instant) {
        let is_blocked = |held: &Held| {
            let limit = blocking_limit(held.saga.longest_timeout(), self.lease);
            now.saturating_duration_since(held.launched_at) > limit
        };
        let blocked = self.held.iter().filter(|(_, held)| is_blocked(held));
        for id in Vec::from_iter(blocked.map(|(id, _)| *id)) {
            self.lose(id, "an attempt blocks its thread, or waits for one");
            self.probe = Some(self.context.runtime.spawn(async {}));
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
                // The caller has usually just committed its saga.
                self.next_claim = now;
                self.waiters.add(now, id, caller);
            }
        }
    }

    async fn round(&mut self, link: &mut Link) -> Result<(), Error> {
        let context = Arc::clone(&self.context);
        let database = &context.database;
        database.in_time(self.write_and_claim(link)).await?;
        database.in_time(self.read(link)).await?;
        if self.now() >= self.next_command {
            let has_found = database.in_time(operator::obey_view(link, &context)).await?;
            if has_found {
                self.claim_soon();
            } else {
                self.next_command = self.now() + COMMAND_INTERVAL;
            }
        }
        if self.now() >= self.next_search {
            self.next_search = self.now() + SEARCH_INTERVAL.min(self.lease);
            self.orphans = database.in_time(orphans::mark(link, &context)).await?;
        }
        Ok(())
    }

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
        awaited.retain(|id| self.needs_poll(*id));
        if !awaited.is_empty() {
            self.waiters.poll(&mut tx, &awaited).await?;
        }
        tx.commit().await
    }

    /// Loads a batch of the claimed sagas.
    async fn load(&mut self, tx: &mut Session<'_>) -> sqlx::Result<()> {
        let ids = queue::first_batch(self.claims.iter().map(|claim| (claim.id, claim.bytes)));
        // A large saga may never load in time. It gets one try for each lease.
        let large = self.claims.pop_front_if(|claim| claim.bytes > BATCH_BYTES_MAX);
        let mut rows = queue::load(tx, &ids, &self.context.rules, self.now()).await?;
        let read_at = self.now();
        let behind = rows.iter_mut().filter_map(|(id, row)| {
            let saga = row.saga.as_mut().ok()?;
            (saga.signal_count() < row.inbox.signal_count).then_some((*id, saga))
        });
        signals::fetch(tx, behind.collect()).await?;

        let claims = match large {
            Some(claim) => vec![claim],
            None => self.claims.drain(..ids.len()).collect(),
        };
        for claim in claims {
            let Some(row) = rows.remove(&claim.id) else { continue };
            // A greater token with this owner is that of a command, whose change the row has.
            if row.owner != Some(self.owner) || row.token < claim.token {
                continue;
            }
            match row.saga {
                Ok(mut saga) => {
                    saga.set_clock(Clock { now: read_at, wall: row.inbox.wall }, self.claimed_at);
                    let mut held =
                        Held::new(saga, row.definition, row.token, row.age, self.claimed_at);
                    held.counts_turn = claim.is_takeover;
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

    async fn await_work(&mut self) {
        let pause = self.next_round().saturating_duration_since(self.now());
        if pause.is_zero() || self.has_stopped() {
            // Short attempts end meanwhile, and join the next write.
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

    fn claim_soon(&mut self) {
        self.claim_pause = POLL_PAUSE_MIN;
        self.next_claim = self.next_claim.min(self.now() + POLL_PAUSE_MIN);
    }

    fn lose(&mut self, id: SagaId, reason: &str) {
        self.held.remove(&id);
        self.context.database.meter().add(Count::LostLeases, 1);
        event!(warn, "saga lease lost", saga = id.0, reason = reason);
    }

    fn next_round(&self) -> Instant {
        if !self.claims.is_empty() {
            return self.claimed_at;
        }
        let writes = self.held.values().map(|held| held.write_at);
        let attempts = self.held.values().filter_map(Held::next_attempt);
        writes
            .chain(attempts.filter(|_| !self.is_stopping))
            .chain(self.may_claim().then_some(self.next_claim))
            .chain(self.waiters.next_poll())
            .fold(self.next_command, Instant::min)
    }

    /// A saga that runs here reports its own outcome. Only an operator can end it elsewhere.
    fn needs_poll(&self, id: SagaId) -> bool {
        let runs_here = self.held.get(&id).is_some_and(|held| !held.is_parked);
        !runs_here || self.waiters.has_waited_long(self.now(), id)
    }

    fn may_claim(&self) -> bool {
        let runs_sagas = self.context.config.max_running > 0 && !self.definitions.is_empty();
        runs_sagas && !self.is_stopping && self.claims.is_empty() && self.obstacle().is_none()
    }

    /// Returns why further sagas would only use up their attempts in this replica.
    fn obstacle(&self) -> Option<&'static str> {
        if self.probe.as_ref().is_some_and(|probe| !probe.is_finished()) {
            return Some("none is claimed while all threads are blocked: use `spawn_blocking`");
        }
        // Steps that succeed do not need the pool.
        let lacks_connections =
            self.is_failing && self.context.database.pool_health().is_exhausted();
        lacks_connections.then_some("none is claimed until the pool has a free connection")
    }

    fn has_stopped(&self) -> bool {
        self.is_stopping && self.held.is_empty() && self.claims.is_empty()
    }

    fn now(&self) -> Instant {
        Instant::default() + self.origin.elapsed()
    }
}

/// The pause between two queries for commands from the view.
const COMMAND_INTERVAL: Duration = Duration::from_secs(1);

/// The pause between two searches for sagas without a definition.
const SEARCH_INTERVAL: Duration = Duration::from_secs(5);

/// The time by which running turns may delay a round.
const TURN_PAUSE_MAX: Duration = Duration::from_millis(2);

const ERROR_PAUSE_MAX: Duration = Duration::from_secs(1);
