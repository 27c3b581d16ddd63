//! The replicated state of all queues.

mod index;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use self::index::{Index, Owner};
use super::command::{check_name, shortened};
use super::limits::{ENTRY_BYTES, KEY_MILLIS, QUEUES_MAX, STORE_BYTES_MAX, TIMER_MILLIS_MAX};
use super::queries::Letter;
use super::{
    JobId, QueueAction, QueueAnswer, QueueCommand, QueueError, QueueLimits, QueueStats, Receipt,
};
use crate::StateMachine;
use crate::coordination::store::micros_of;

/// The state of all queues of a cluster, for [`crate::Node`]. A [`WorkQueue`](super::WorkQueue)
/// writes its commands. Each command takes O(log n) time for each job that it changes.
///
/// # Invariants
///
/// - The store reads no clock, and no command makes it panic.
/// - Only an acknowledgement or a purge removes a job.
/// - A job has at most one valid receipt, and no id or receipt is issued twice.
#[derive(Clone, Default)]
pub struct QueueStore {
    stored: Stored,
    index: Index,
}

/// The content of a snapshot.
#[derive(Clone, Default, Deserialize, Serialize)]
struct Stored {
    /// The last number that was given to a job, a receipt or a timer.
    last_number: u64,
    ticks: u64,
    clock_millis: u64,
    /// Only those that differ from the default.
    limits: BTreeMap<Arc<str>, QueueLimits>,
    jobs: BTreeMap<JobId, Job>,
    /// By the jobs that they have added, which may be gone.
    keys: BTreeMap<JobId, Key>,
}

#[derive(Clone, Deserialize, Serialize)]
struct Job {
    queue: Arc<str>,
    body: Bytes,
    attempts: u32,
    stage: Stage,
}

#[derive(Clone, Deserialize, Serialize)]
enum Stage {
    Delayed { timer: Timer },
    Ready,
    InFlight { receipt: u64, timer: Timer },
    Dead { reason: String },
}

/// An idempotency key.
#[derive(Clone, Deserialize, Serialize)]
struct Key {
    queue: Arc<str>,
    text: Arc<str>,
    timer: Timer,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    fingerprint: Option<u64>,
}

/// The clock lags by an unknown time between ticks, so only a tick can start a timer.
#[derive(Clone, Copy, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
enum Timer {
    New { number: u64, millis: u64 },
    Running { end_millis: u64 },
}

/// The facts from which a member makes a tick.
pub(super) struct NextTick {
    pub(super) ticks: u64,
    pub(super) last_number: u64,
    /// The time from the last tick until a timer needs the next one.
    pub(super) due_after: Duration,
}

impl QueueStore {
    /// Returns the numbers of jobs in the queue `name`, for example in a stale read of a node.
    #[must_use]
    pub fn stats(&self, name: &str) -> QueueStats {
        let queue = self.index.queue(name);
        QueueStats {
            ready: queue.ready.len() as u64,
            delayed: queue.delayed.len() as u64,
            in_flight: queue.in_flight.len() as u64,
            dead: queue.dead.len() as u64,
            bytes: queue.bytes,
            limits: self.limits(name),
        }
    }

    pub(super) const fn last_number(&self) -> u64 {
        self.stored.last_number
    }

    pub(super) fn oldest_ready(&self, name: &str) -> Option<JobId> {
        self.index.queue(name).ready.first().copied()
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.index.queues.keys().map(ToString::to_string).collect()
    }

    pub(super) fn dead_letters(&self, name: &str, first: JobId) -> impl Iterator<Item = Letter> {
        self.index.queue(name).dead.range(first..).filter_map(|id| {
            let Job { body, attempts, stage, .. } = self.stored.jobs.get(id)?.clone();
            let Stage::Dead { reason } = stage else { return None };
            Some(Letter { id: *id, body, attempts, reason })
        })
    }

    /// Returns `None` if there is no timer.
    pub(super) fn next_tick(&self) -> Option<NextTick> {
        let Stored { ticks, last_number, clock_millis, .. } = self.stored;
        // New timers sort before running ones.
        let due_millis = match self.index.timers.first()?.0 {
            Timer::New { .. } => 0,
            Timer::Running { end_millis } => end_millis.saturating_sub(clock_millis),
        };
        Some(NextTick { ticks, last_number, due_after: Duration::from_millis(due_millis) })
    }

    fn act(&mut self, name: Arc<str>, action: QueueAction) -> Result<QueueAnswer, QueueError> {
        check_name(&name)?;
        action.check()?;
        match action {
            QueueAction::Send { body, key, delay_millis, fingerprint } => {
                let key = key.map(|text| (text, fingerprint));
                return self.send(name, body, key, delay_millis).map(QueueAnswer::Sent);
            }
            QueueAction::Receive { timeout_millis } => {
                return Ok(self.receive(&name, timeout_millis));
            }
            QueueAction::Ack { receipt } => {
                self.remove(self.job_of(&name, receipt)?);
            }
            QueueAction::Nack { receipt, delay_millis } => {
                self.fail_attempt(self.job_of(&name, receipt)?, delay_millis, "nack");
            }
            QueueAction::Reject { receipt, reason } => {
                let reason = shortened(&reason).to_owned();
                self.move_to(self.job_of(&name, receipt)?, Stage::Dead { reason });
            }
            QueueAction::Extend { receipt, timeout_millis } => {
                let id = self.job_of(&name, receipt)?;
                let timer = self.new_timer(timeout_millis);
                self.move_to(id, Stage::InFlight { receipt: receipt.number, timer });
            }
            QueueAction::RequeueDead { first, end } => {
                let ids = self.index.queue(&name).dead_between(first, end);
                for id in &ids {
                    let job = self.remove(*id);
                    self.insert(*id, Job { attempts: 0, stage: Stage::Ready, ..job });
                }
                return Ok(QueueAnswer::Count(ids.len() as u64));
            }
            QueueAction::PurgeDead { first, end } => {
                return Ok(self.purge(&self.index.queue(&name).dead_between(first, end)));
            }
            QueueAction::Purge => return Ok(self.purge(&self.index.queue(&name).living())),
            QueueAction::SetLimits(limits) if limits == QueueLimits::default() => {
                self.stored.limits.remove(&name);
            }
            QueueAction::SetLimits(limits) => {
                let name = self.open(name)?;
                self.stored.limits.insert(name, limits);
            }
        }
        Ok(QueueAnswer::Done)
    }

    fn send(
        &mut self,
        name: Arc<str>,
        body: Bytes,
        key: Option<(Arc<str>, Option<u64>)>,
        delay_millis: u64,
    ) -> Result<JobId, QueueError> {
        // A repeat succeeds even if its first copy has filled the queue.
        if let Some((text, fingerprint)) = &key
            && let Some(id) = self.index.keys.get(&name).and_then(|keys| keys.get(text))
        {
            let first = self.stored.keys.get(id).and_then(|key| key.fingerprint);
            let differs = first.zip(*fingerprint).is_some_and(|(first, second)| first != second);
            return if differs { Err(QueueError::Mismatch { id: *id }) } else { Ok(*id) };
        }
        self.check_room(&name, body.len() as u64, key.is_some())?;
        let queue = self.open(name)?;
        let id = JobId(self.new_number());
        if let Some((text, fingerprint)) = key {
            let timer = self.new_timer(KEY_MILLIS);
            let key = Key { queue: Arc::clone(&queue), text, timer, fingerprint };
            self.insert_key(id, key);
        }
        let stage = self.ready_after(delay_millis);
        self.insert(id, Job { queue, body, attempts: 0, stage });
        Ok(id)
    }

    fn check_room(&self, name: &str, body_bytes: u64, has_key: bool) -> Result<(), QueueError> {
        let QueueStats { ready, delayed, in_flight, dead, bytes, limits } = self.stats(name);
        let max = limits.max_bytes.saturating_sub(ENTRY_BYTES);
        if body_bytes > max {
            return Err(QueueError::TooLarge { bytes: body_bytes, max });
        }
        let jobs = ready + delayed + in_flight + dead;
        let job_bytes = body_bytes + ENTRY_BYTES;
        if jobs >= limits.max_jobs || bytes + job_bytes > limits.max_bytes {
            return Err(QueueError::Full { jobs, bytes, dead });
        }
        if has_key && self.index.key_count(name) >= limits.max_keys {
            return Err(QueueError::TooManyKeys { max: limits.max_keys });
        }
        let key_bytes = (self.stored.keys.len() as u64 + u64::from(has_key)) * ENTRY_BYTES;
        if self.index.bytes + job_bytes + key_bytes > STORE_BYTES_MAX {
            return Err(QueueError::NoSpace { max_bytes: STORE_BYTES_MAX });
        }
        Ok(())
    }

    /// Makes the queue `name` if it is new. Returns the copy of the name that its jobs share.
    fn open(&mut self, name: Arc<str>) -> Result<Arc<str>, QueueError> {
        if self.index.queues.len() >= QUEUES_MAX && !self.index.queues.contains_key(&name) {
            return Err(QueueError::TooManyQueues { max: QUEUES_MAX });
        }
        Ok(self.index.open(name))
    }

    fn receive(&mut self, name: &str, timeout_millis: u64) -> QueueAnswer {
        let Some(id) = self.oldest_ready(name) else { return QueueAnswer::Done };
        let receipt = Receipt { job: id, number: self.new_number() };
        let timer = self.new_timer(timeout_millis);
        let mut job = self.remove(id);
        job.attempts = job.attempts.saturating_add(1);
        job.stage = Stage::InFlight { receipt: receipt.number, timer };
        let answer =
            QueueAnswer::Received { receipt, attempt: job.attempts, body: job.body.clone() };
        self.insert(id, job);
        answer
    }

    /// Returns the job of a valid receipt.
    fn job_of(&self, name: &str, Receipt { job, number }: Receipt) -> Result<JobId, QueueError> {
        let found = self.stored.jobs.get(&job).filter(|job| *job.queue == *name);
        match found.map(|job| &job.stage) {
            Some(Stage::InFlight { receipt, .. }) if *receipt == number => Ok(job),
            _ => Err(QueueError::StaleReceipt { id: job }),
        }
    }

    fn fail_attempt(&mut self, id: JobId, delay_millis: u64, reason: &str) {
        let job = &self.stored.jobs[&id];
        let stage = if job.attempts >= self.limits(&job.queue).max_attempts {
            Stage::Dead { reason: reason.to_owned() }
        } else {
            self.ready_after(delay_millis)
        };
        self.move_to(id, stage);
    }

    fn purge(&mut self, ids: &[JobId]) -> QueueAnswer {
        for id in ids {
            self.remove(*id);
        }
        QueueAnswer::Count(ids.len() as u64)
    }

    fn tick(&mut self, millis: u64, last_number: u64) {
        let now = self.stored.clock_millis.saturating_add(millis.min(TIMER_MILLIS_MAX));
        self.stored.clock_millis = now;
        self.stored.ticks = self.stored.ticks.wrapping_add(1);
        while let Some(owner) = self.index.first_ended(now) {
            match owner {
                Owner::Key(id) => drop(self.remove_key(id)),
                Owner::Job(id) => match self.stored.jobs[&id].stage {
                    Stage::InFlight { .. } => self.fail_attempt(id, 0, "timeout"),
                    _ => self.move_to(id, Stage::Ready),
                },
            }
        }
        while let Some(&(Timer::New { number, millis }, owner)) = self.index.timers.first()
            && number <= last_number
        {
            // A tick carries whole milliseconds, and the next one gets the rest.
            let timer = Timer::Running { end_millis: now.saturating_add(millis).saturating_add(1) };
            match owner {
                Owner::Key(id) => {
                    let key = self.remove_key(id);
                    self.insert_key(id, Key { timer, ..key });
                }
                Owner::Job(id) => match self.stored.jobs[&id].stage {
                    Stage::InFlight { receipt, .. } => {
                        self.move_to(id, Stage::InFlight { receipt, timer });
                    }
                    _ => self.move_to(id, Stage::Delayed { timer }),
                },
            }
        }
    }

    fn limits(&self, name: &str) -> QueueLimits {
        self.stored.limits.get(name).copied().unwrap_or_default()
    }

    const fn ready_after(&mut self, millis: u64) -> Stage {
        if millis == 0 { Stage::Ready } else { Stage::Delayed { timer: self.new_timer(millis) } }
    }

    const fn new_timer(&mut self, millis: u64) -> Timer {
        Timer::New { number: self.new_number(), millis }
    }

    const fn new_number(&mut self) -> u64 {
        self.stored.last_number += 1;
        self.stored.last_number
    }

    fn move_to(&mut self, id: JobId, stage: Stage) {
        let job = self.remove(id);
        self.insert(id, Job { stage, ..job });
    }

    fn insert(&mut self, id: JobId, job: Job) {
        debug_assert!(!self.stored.jobs.contains_key(&id), "no job replaces another");
        self.index.add_job(id, &job);
        self.stored.jobs.insert(id, job);
    }

    fn remove(&mut self, id: JobId) -> Job {
        let job = self.stored.jobs.remove(&id).expect("the index and valid receipts name jobs");
        self.index.remove_job(id, &job);
        job
    }

    fn insert_key(&mut self, id: JobId, key: Key) {
        self.index.add_key(id, &key);
        self.stored.keys.insert(id, key);
    }

    fn remove_key(&mut self, id: JobId) -> Key {
        let key = self.stored.keys.remove(&id).expect("the index names only stored keys");
        self.index.remove_key(id, &key);
        key
    }
}

impl StateMachine for QueueStore {
    type Command = QueueCommand;
    type Answer = Result<QueueAnswer, QueueError>;

    fn apply(&mut self, command: QueueCommand) -> Self::Answer {
        match command {
            QueueCommand::Queue { name, action } => {
                let answer = self.act(Arc::clone(&name), action);
                if self.index.queue(&name).bytes == 0 && !self.stored.limits.contains_key(&name) {
                    self.index.queues.remove(&name);
                }
                answer
            }
            QueueCommand::Seed { random } => {
                if self.stored.last_number == 0 {
                    self.stored.last_number = random % SEED_END;
                }
                Ok(QueueAnswer::Done)
            }
            // Another member has counted this time already.
            QueueCommand::Tick { ticks, .. } if ticks != self.stored.ticks => Ok(QueueAnswer::Done),
            QueueCommand::Tick { millis, last_number, .. } => {
                self.tick(millis, last_number);
                Ok(QueueAnswer::Ticked)
            }
        }
    }

    fn draw_random_ids(command: &mut QueueCommand, mut draw: impl FnMut() -> u64) {
        if let QueueCommand::Seed { random } = command {
            *random = draw();
        }
    }

    /// Continues the ids and receipts at the time in microseconds. Lost commands have issued some,
    /// and a worker would skip a new job whose id it knows.
    fn after_restore(&mut self, time: SystemTime) {
        self.stored.last_number = self.stored.last_number.max(micros_of(time));
    }
}

impl Serialize for QueueStore {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.stored.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for QueueStore {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut stored = Stored::deserialize(deserializer)?;
        let mut ids = stored.jobs.keys().chain(stored.keys.keys());
        if stored.last_number > u64::MAX / 2 || ids.any(|id| id.0 > stored.last_number) {
            return Err(serde::de::Error::custom("the ids of new jobs would not be unique"));
        }
        Ok(Self { index: Index::of(&mut stored), stored })
    }
}

/// Shows no job.
impl fmt::Debug for QueueStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("QueueStore").field("jobs", &self.stored.jobs.len()).finish_non_exhaustive()
    }
}

/// Less than the time in microseconds, at which a restore continues. JSON keeps such ids exact.
const SEED_END: u64 = 1 << 50;
