//! Runs a batch of calls, and resolves the locks that they meet.
//!
//! ```text
//! calling --locks--> asking the primaries --decided--> committing or unlocking the keys
//!    ^                       | all alive                          |
//!    +------- pausing <------+----------- some alive -------------+
//!    +----------------------------------- none alive -------------+
//! ```

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::Timestamp;
use quorate_core::{Instant, exponential_backoff};

use super::round::{Job, Progress, Round};
use super::{
    Call, ClientId, Config, Error, Lock, Owner, Page, Read, Reply, Request, RequestId, Response,
    Write,
};

/// The connection of one caller to all shards. It runs one batch at a time.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Exchange {
    config: Config,
    round: Round,
    stage: Stage,
    /// The batch, while the round serves another stage.
    batch: Vec<Job>,
    on_lock: OnLock,
    pauses: u32,
    /// The last timestamp that was received, and when.
    timestamp: Timestamp,
    timestamp_at: Instant,
}

/// The reaction to a lock that is alive.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum OnLock {
    /// For readers, which hold no locks.
    Wait,
    /// For a prewrite of this transaction. Only an older one waits, so no waits form a cycle.
    WaitIfOlder(Owner),
    /// For a validation, because two of them could wait for each other.
    GiveUp,
    /// For the collector and for a commit with priority, which roll the transaction back.
    Break,
}

/// The end of a batch.
#[derive(Debug)]
pub(super) struct Outcome {
    /// Without an error, all have replies. A reply is `Locked` only if the caller has given up, or
    /// another reply has refused it.
    pub(super) jobs: Vec<Job>,
    pub(super) error: Option<Error>,
}

#[derive(Clone, Debug, PartialEq)]
enum Stage {
    Idle,
    /// The batch itself is running.
    Calling,
    /// Asks the primaries for the outcomes of the blockers.
    Asking(BTreeMap<Owner, Blocker>),
    /// Commits or unlocks the keys of decided blockers.
    Resolving {
        must_pause: bool,
    },
    /// Waits for a live blocker.
    Pausing {
        until: Instant,
    },
}

/// The locks of one other transaction.
#[derive(Clone, Debug, PartialEq)]
struct Blocker {
    primary: Bytes,
    expires: Timestamp,
    secondaries: Vec<Bytes>,
}

impl Exchange {
    pub(super) fn new(config: Config, client: ClientId) -> Self {
        Self {
            config,
            round: Round::new(config, client),
            stage: Stage::Idle,
            batch: Vec::new(),
            on_lock: OnLock::Wait,
            pauses: 0,
            timestamp: Timestamp::MIN,
            timestamp_at: Instant::default(),
        }
    }

    /// Begins `jobs`, of which there is at least one, and abandons the running batch.
    pub(super) fn begin(&mut self, now: Instant, jobs: Vec<Job>, on_lock: OnLock) {
        self.on_lock = on_lock;
        self.pauses = 0;
        self.batch.clear();
        self.stage = Stage::Calling;
        self.round.begin(now, jobs);
    }

    pub(super) fn abandon(&mut self) {
        self.end(None);
    }

    pub(super) fn poll_request(&mut self) -> Option<Request> {
        self.round.poll_request()
    }

    pub(super) fn handle_reply(
        &mut self,
        now: Instant,
        id: RequestId,
        reply: Reply,
    ) -> Option<Outcome> {
        match self.round.handle_reply(now, id, reply) {
            Ok(Progress::Waiting) => None,
            Ok(Progress::Complete) => self.end_round(now),
            Err(error) => Some(self.end(Some(error))),
        }
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) -> Option<Outcome> {
        if matches!(self.stage, Stage::Pausing { until } if until <= now) {
            self.call_again(now);
        }

        match self.round.handle_timeout(now) {
            Ok(()) => None,
            Err(error) => Some(self.end(Some(error))),
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        match self.stage {
            Stage::Pausing { until } => Some(until),
            _ => self.round.poll_timeout(),
        }
    }

    pub(super) fn take_batch(&self, jobs: impl Iterator<Item = Job>) -> Vec<Job> {
        self.round.take_batch(jobs)
    }

    /// Estimates the present timestamp. A wrong estimate can only delay or abort a transaction.
    pub(super) fn present(&self, now: Instant) -> Timestamp {
        after(self.timestamp, now.saturating_duration_since(self.timestamp_at))
    }

    /// Returns the life of a new lock, which must outlast the next rounds.
    pub(super) fn lock_life(&self) -> Duration {
        self.config.lock_life.saturating_add(self.round.slowest.saturating_mul(3))
    }

    fn end_round(&mut self, now: Instant) -> Option<Outcome> {
        let jobs = self.round.end();
        match std::mem::replace(&mut self.stage, Stage::Idle) {
            Stage::Calling => return self.inspect(now, jobs),
            Stage::Asking(blockers) => return self.resolve(now, blockers, jobs),
            Stage::Resolving { must_pause: true } => self.pause(now),
            Stage::Resolving { must_pause: false } => self.call_again(now),
            // No request is open in these stages.
            Stage::Idle | Stage::Pausing { .. } => {}
        }
        None
    }

    /// Ends the batch, or asks the primaries of the locks that it has met.
    fn inspect(&mut self, now: Instant, jobs: Vec<Job>) -> Option<Outcome> {
        self.batch = jobs;
        if let [Job { reply: Some(Reply::Timestamp(timestamp)), .. }] = self.batch[..] {
            self.timestamp = timestamp;
            self.timestamp_at = now;
        }

        let mut blockers = BTreeMap::new();
        let mut is_refused = false;
        for (key, response) in self.batch.iter().flat_map(responses) {
            match response {
                Response::Locked(lock) => note_lock(&mut blockers, key, lock),
                // The transaction fails anyway, so no lock is worth resolving.
                Response::Changed | Response::TooOld { .. } | Response::RolledBack => {
                    is_refused = true;
                }
                // The row has served the call.
                _ => {}
            }
        }
        if blockers.is_empty() || is_refused {
            return Some(self.end(None));
        }

        self.ask_primaries(now, blockers);
        None
    }

    fn ask_primaries(&mut self, now: Instant, blockers: BTreeMap<Owner, Blocker>) {
        let present = match self.on_lock {
            // At this time, every lock has expired.
            OnLock::Break => Timestamp::MAX,
            _ => self.present(now),
        };
        let ask = |(&owner, blocker): (&Owner, &Blocker)| {
            // A read is cheaper, and a write would abort a transaction whose primary is only late.
            let call = if blocker.expires <= present {
                Call::Write(Write::Abort { owner, now: present })
            } else {
                Call::Read(Read::Status { owner })
            };
            Job::new(blocker.primary.clone(), call)
        };

        self.round.begin(now, self.take_batch(blockers.iter().map(ask)));
        self.stage = Stage::Asking(blockers);
    }

    /// Completes the work of the decided transactions. `answers` are in the order of `blockers`.
    fn resolve(
        &mut self,
        now: Instant,
        blockers: BTreeMap<Owner, Blocker>,
        answers: Vec<Job>,
    ) -> Option<Outcome> {
        let mut jobs = Vec::new();
        let mut must_pause = false;
        for ((owner, blocker), answer) in blockers.into_iter().zip(answers) {
            let write = match answer.reply {
                // The owner may have died after its decision.
                Some(Reply::Row(Response::Committed(at))) => Write::Commit { owner, at },
                // The collector resolves all locks of a commit before it drops the outcome.
                Some(Reply::Row(Response::RolledBack | Response::TooOld { .. })) => {
                    Write::Unlock { owner }
                }
                // The blocker is alive and undecided.
                _ if self.may_wait_for(owner) => {
                    must_pause = true;
                    continue;
                }
                // Waiting could deadlock. The batch ends with its `Locked` replies.
                _ => return Some(self.end(None)),
            };
            for key in blocker.secondaries {
                jobs.push(Job::new(key, Call::Write(write.clone())));
            }
        }

        if !jobs.is_empty() {
            self.round.begin(now, self.take_batch(jobs.into_iter()));
            self.stage = Stage::Resolving { must_pause };
        } else if must_pause {
            self.pause(now);
        } else {
            self.call_again(now);
        }
        None
    }

    fn may_wait_for(&self, holder: Owner) -> bool {
        match self.on_lock {
            OnLock::Wait | OnLock::Break => true,
            OnLock::WaitIfOlder(own) => own < holder,
            OnLock::GiveUp => false,
        }
    }

    fn pause(&mut self, now: Instant) {
        let until = now + exponential_backoff(FIRST_PAUSE, PAUSE_MAX, self.pauses);
        self.pauses += 1;
        self.stage = Stage::Pausing { until };
    }

    fn call_again(&mut self, now: Instant) {
        let mut jobs = std::mem::take(&mut self.batch);
        for job in &mut jobs {
            if responses(job).any(|(_, response)| matches!(response, Response::Locked(_))) {
                job.reply = None;
            }
        }
        self.stage = Stage::Calling;
        self.round.begin(now, jobs);
    }

    fn end(&mut self, error: Option<Error>) -> Outcome {
        let running = self.round.end();
        let waiting = std::mem::take(&mut self.batch);
        let jobs = if self.stage == Stage::Calling { running } else { waiting };
        self.stage = Stage::Idle;
        Outcome { jobs, error }
    }
}

impl Outcome {
    /// Returns the jobs, if all have replies.
    pub(super) fn answered(self) -> Result<Vec<Job>, Error> {
        self.error.map_or(Ok(self.jobs), Err)
    }

    /// Returns the reply to a request for a timestamp.
    pub(super) fn timestamp(self) -> Result<Timestamp, Error> {
        match self.answered()?.pop().and_then(|job| job.reply) {
            Some(Reply::Timestamp(timestamp)) => Ok(timestamp),
            _ => Err(unexpected()),
        }
    }

    /// Returns the reply to one scan.
    pub(super) fn page(self) -> Result<Page, Error> {
        match self.answered()?.pop().and_then(|job| job.reply) {
            Some(Reply::Page(page)) => Ok(page),
            _ => Err(unexpected()),
        }
    }
}

/// Returns the error for a reply that no correct shard gives.
pub(super) fn unexpected() -> Error {
    Error::Refused { reason: "the reply of a shard does not fit its request".to_owned() }
}

/// Returns the answers of all rows that the job has reached, with their keys.
pub(super) fn responses(job: &Job) -> impl Iterator<Item = (&Bytes, &Response)> {
    let (single, page) = match &job.reply {
        Some(Reply::Row(response)) => (Some((&job.key, response)), &[][..]),
        Some(Reply::Page(page)) => (None, &page.rows[..]),
        _ => (None, &[][..]),
    };
    single.into_iter().chain(page.iter().map(|(key, response)| (key, response)))
}

/// Returns the timestamp `duration` after `timestamp`, or the one before the greatest.
pub(super) fn after(timestamp: Timestamp, duration: Duration) -> Timestamp {
    let millis = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let later = Timestamp::from_parts(timestamp.millis().saturating_add(millis), timestamp.count());
    later.unwrap_or(Timestamp::from_u64(u64::MAX - 1))
}

fn note_lock(blockers: &mut BTreeMap<Owner, Blocker>, key: &Bytes, lock: &Lock) {
    let blocker = blockers.entry(lock.owner).or_insert_with(|| Blocker {
        primary: lock.primary.clone().unwrap_or_else(|| key.clone()),
        expires: lock.expires,
        secondaries: Vec::new(),
    });
    blocker.expires = blocker.expires.max(lock.expires);
    if lock.primary.is_some() {
        blocker.secondaries.push(key.clone());
    }
}

/// Most commits end within a few milliseconds.
const FIRST_PAUSE: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(100);
