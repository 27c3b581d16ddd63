//! Removes old versions.

use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::Timestamp;
use quorate_core::Instant;

use super::exchange::{Exchange, OnLock, Outcome, responses};
use super::round::Job;
use super::{
    Call, Caller, ClientId, Config, Error, Read, Reply, Request, RequestId, Response, Write,
};

/// One pass over all keys, which drops the versions that are older than a retention. It performs
/// no I/O: a driver carries its requests, as [`Caller`] says.
///
/// 1. It takes a timestamp. The *horizon* lies one retention before that.
/// 2. It resolves every lock from before the horizon, and rolls back such transactions that still
///    run. Otherwise step 4 could drop an outcome that a lock needs.
/// 3. It raises the horizon of each shard. Older transactions then get
///    [`Conflict::TooOld`](crate::Conflict::TooOld).
/// 4. It drops the versions and the rollback marks that no snapshot from the horizon on needs.
///
/// A pass may stop at any point, and several may run at once. It reads each row twice.
#[derive(Clone, Debug, PartialEq)]
pub struct Collector {
    retention: Duration,
    horizon: Timestamp,
    exchange: Exchange,
    step: Step,
    /// The rows with garbage that wait for a write.
    dirty_keys: Vec<Bytes>,
    answer: Option<Result<Timestamp, Error>>,
}

#[derive(Clone, Debug, PartialEq)]
enum Step {
    Stamping,
    Resolving,
    Raising,
    Searching,
    /// The search continues at `next`.
    Dropping {
        next: Option<Bytes>,
    },
}

impl Collector {
    /// Begins a pass.
    #[must_use]
    pub fn begin(config: Config, id: ClientId, now: Instant, retention: Duration) -> Self {
        let mut exchange = Exchange::new(config, id);
        exchange.begin(now, vec![Job::new_timestamp()], OnLock::Break);
        Self {
            retention,
            horizon: Timestamp::MIN,
            exchange,
            step: Step::Stamping,
            dirty_keys: Vec::new(),
            answer: None,
        }
    }

    /// Returns the result of the pass, once: the horizon that all shards have reached.
    pub const fn poll_answer(&mut self) -> Option<Result<Timestamp, Error>> {
        self.answer.take()
    }

    fn handle_outcome(&mut self, now: Instant, outcome: Outcome) {
        match self.next_jobs(outcome) {
            Ok(jobs) if jobs.is_empty() => self.answer = Some(Ok(self.horizon)),
            Ok(jobs) => self.exchange.begin(now, jobs, OnLock::Break),
            Err(error) => self.answer = Some(Err(error)),
        }
    }

    /// Returns no job at the end of the pass.
    fn next_jobs(&mut self, outcome: Outcome) -> Result<Vec<Job>, Error> {
        Ok(match self.step.clone() {
            Step::Stamping => {
                let present = outcome.timestamp()?;
                let age = u64::try_from(self.retention.as_millis()).unwrap_or(u64::MAX);
                let millis = present.millis().checked_sub(age);
                let horizon = millis.and_then(|it| Timestamp::from_parts(it, present.count()));
                self.horizon = horizon.unwrap_or(Timestamp::MIN);
                self.resolve_from(Bytes::new())
            }
            // No shard may drop an outcome before the locks of all shards are resolved.
            Step::Resolving => match outcome.page()?.next {
                Some(next) => self.resolve_from(next),
                None => self.raise_from(Bytes::new()),
            },
            // A row drops only versions from before the horizon of its shard.
            Step::Raising => match outcome.page()?.next {
                Some(next) => self.raise_from(next),
                None => self.search_from(Bytes::new()),
            },
            Step::Searching => {
                let page = outcome.page()?;
                self.note_garbage(page.rows.iter().map(|(key, response)| (key, response)));
                self.drop_garbage(page.next)
            }
            // A row with many versions answers that it needs another write.
            Step::Dropping { next } => {
                self.note_garbage(outcome.answered()?.iter().flat_map(responses));
                self.drop_garbage(next)
            }
        })
    }

    fn resolve_from(&mut self, key: Bytes) -> Vec<Job> {
        self.step = Step::Resolving;
        scan(key, Read::OldLock { horizon: self.horizon })
    }

    fn raise_from(&mut self, key: Bytes) -> Vec<Job> {
        self.step = Step::Raising;
        vec![Job::new(key, Call::RaiseHorizon(self.horizon))]
    }

    fn search_from(&mut self, key: Bytes) -> Vec<Job> {
        self.step = Step::Searching;
        scan(key, Read::Garbage { horizon: self.horizon })
    }

    fn note_garbage<'a>(&mut self, rows: impl Iterator<Item = (&'a Bytes, &'a Response)>) {
        for (key, response) in rows {
            if *response == Response::Garbage {
                self.dirty_keys.push(key.clone());
            }
        }
    }

    fn drop_garbage(&mut self, next: Option<Bytes>) -> Vec<Job> {
        if self.dirty_keys.is_empty() {
            return next.map(|next| self.search_from(next)).unwrap_or_default();
        }

        self.step = Step::Dropping { next };
        let write = Write::Collect { horizon: self.horizon };
        let keys = std::iter::from_fn(|| self.dirty_keys.pop());
        self.exchange.take_batch(keys.map(|key| Job::new(key, Call::Write(write.clone()))))
    }
}

impl Caller for Collector {
    fn poll_request(&mut self) -> Option<Request> {
        self.exchange.poll_request()
    }

    fn handle_reply(&mut self, now: Instant, id: RequestId, reply: Reply) {
        if let Some(outcome) = self.exchange.handle_reply(now, id, reply) {
            self.handle_outcome(now, outcome);
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.exchange.poll_timeout()
    }

    fn handle_timeout(&mut self, now: Instant) {
        if let Some(outcome) = self.exchange.handle_timeout(now) {
            self.handle_outcome(now, outcome);
        }
    }
}

fn scan(first: Bytes, read: Read) -> Vec<Job> {
    vec![Job::new(first, Call::Scan { end: None, max_rows: PAGE_ROWS, read })]
}

/// A page delays the transactions of its shard for a few milliseconds.
const PAGE_ROWS: usize = 500;
