//! The steps of a commit.
//!
//! ```text
//! lock all keys --> take a timestamp --> validate --> commit the primary --> commit the others
//!       |                  |                |               |   \
//!       +------------------+----------------+---------------+    no reply: unknown
//!                          v
//!                  unlock all keys
//! ```

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_clocks::Timestamp;
use quorate_core::Instant;

use super::{Answer, Client, Phase};
use crate::percolator::exchange::{OnLock, Outcome, after, responses, unexpected};
use crate::percolator::request::PAGE_ROWS_MAX;
use crate::percolator::round::Job;
use crate::percolator::{Call, Error, KeyRange, Lock, Read, Reply, Response, Write};
use crate::{Conflict, Isolation};

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Commit {
    step: Step,
    /// The least written key, so it is in the first batch.
    primary: Bytes,
    /// The keys that may be locked, including the primary.
    locked: BTreeSet<Bytes>,
    /// When the primary lock needs a longer life.
    extend_at: Instant,
}

#[derive(Clone, Debug, PartialEq)]
enum Step {
    /// Prewrites the keys, batch by batch.
    Locking,
    /// Takes the commit timestamp.
    Stamping,
    /// Checks that the reads are unchanged at the commit timestamp.
    Validating(Timestamp),
    /// Commits the primary.
    Deciding(Timestamp),
    /// Sends `write` to the remaining locks. The answer waits until the last batch is sent, so that
    /// large transactions cannot pile up in the background.
    Finishing { write: Write, answer: Option<Result<Answer, Error>> },
}

impl Client {
    /// Commits the transaction, and answers with [`Answer::Committed`]. After any error except
    /// [`Error::Unknown`], the transaction has written nothing.
    ///
    /// # Errors
    ///
    /// [`Error::NotOpen`].
    pub fn commit(&mut self, now: Instant) -> Result<(), Error> {
        self.check_open()?;
        self.abandon_read();
        self.phase = Phase::Ended;

        let Some(primary) = self.footprint.writes.keys().next().cloned() else {
            // A snapshot is a state between two commits, so reads alone need no validation.
            self.answer = Some(Ok(Answer::Committed(self.owner.start)));
            return Ok(());
        };
        if let Some(conflict) = self.known_conflict() {
            self.answer = Some(Err(conflict.into()));
            return Ok(());
        }

        let extend_at = now + self.exchange.lock_life() / 3;
        let commit = Commit { step: Step::Locking, primary, locked: BTreeSet::new(), extend_at };
        self.send_next(now, commit);
        Ok(())
    }

    pub(super) fn continue_commit(&mut self, now: Instant, mut commit: Commit, outcome: Outcome) {
        self.phase = Phase::Ended;
        let next = match commit.step {
            Step::Locking => self.handle_prewrites(&mut commit, outcome),
            Step::Stamping => outcome.timestamp().map(|at| {
                // Only a clock that has left its bound gives a timestamp at or before the start.
                Step::Validating(at.max(self.owner.start.next().unwrap_or(at)))
            }),
            Step::Validating(at) => self.handle_validations(outcome).map(|()| Step::Validating(at)),
            Step::Deciding(at) => self.handle_decision(&mut commit, at, outcome),
            Step::Finishing { answer, .. } if outcome.error.is_some() => {
                // Readers and the collector resolve the remaining locks.
                self.answer = answer.or_else(|| self.answer.take());
                return;
            }
            finishing @ Step::Finishing { .. } => Ok(finishing),
        };

        commit.step = match next {
            Ok(step) => step,
            // The primary may have committed, so all other locks must stay.
            Err(Error::Unknown) => {
                self.answer = Some(Err(Error::Unknown));
                return;
            }
            // The primary has not committed, and never will.
            Err(error) => {
                let write = Write::Unlock { owner: self.owner };
                Step::Finishing { write, answer: Some(Err(error)) }
            }
        };
        self.send_next(now, commit);
    }

    /// Returns a conflict that the reads have shown. The locks of such a commit would only delay
    /// and abort other transactions.
    fn known_conflict(&self) -> Option<Conflict> {
        let is_written = |key: &&Bytes| self.footprint.writes.contains_key(*key);
        if let Some(key) = self.outdated_keys.iter().find(is_written) {
            return Some(Conflict::Write { key: key.clone() });
        }

        let is_validated = self.isolation == Isolation::Serializable;
        (is_validated && !self.outdated_keys.is_empty()).then_some(Conflict::Serialization)
    }

    fn send_next(&mut self, now: Instant, mut commit: Commit) {
        let owner = self.owner;
        let mut jobs = self.next_jobs(now, &mut commit);
        if jobs.is_empty() {
            // Either all reads are validated, or the last lock is released.
            if let Step::Validating(at) = commit.step {
                commit.step = Step::Deciding(at);
                self.send_next(now, commit);
            }
            return;
        }

        let may_take_long = matches!(commit.step, Step::Locking | Step::Validating(_));
        if commit.extend_at < now && may_take_long {
            let life = self.exchange.lock_life();
            let expires = after(self.exchange.present(now), life);
            let extend = Call::Write(Write::Extend { owner, expires });
            // The extension must not wait behind a large batch.
            jobs.insert(0, Job::new(commit.primary.clone(), extend));
            commit.extend_at = now + life / 3;
        }

        let on_lock = match commit.step {
            _ if self.has_priority => OnLock::Break,
            Step::Locking => OnLock::WaitIfOlder(owner),
            _ => OnLock::GiveUp,
        };
        self.exchange.begin(now, jobs, on_lock);
        self.phase = Phase::Committing(commit);
    }

    /// Returns the next batch of the present step, which is empty at the end of the step.
    fn next_jobs(&mut self, now: Instant, commit: &mut Commit) -> Vec<Job> {
        match &mut commit.step {
            Step::Locking => self.next_prewrites(now, commit),
            Step::Stamping => vec![Job::new_timestamp()],
            Step::Validating(at) => self.next_validations(*at),
            Step::Deciding(at) => {
                let decision = Write::Commit { owner: self.owner, at: *at };
                vec![Job::new(commit.primary.clone(), Call::Write(decision))]
            }
            Step::Finishing { write, answer } => {
                let jobs = self.next_releases(write, &commit.primary, &mut commit.locked);
                if commit.locked.is_empty() && answer.is_some() {
                    self.answer = answer.take();
                }
                jobs
            }
        }
    }

    fn next_prewrites(&mut self, now: Instant, commit: &mut Commit) -> Vec<Job> {
        let expires = after(self.exchange.present(now), self.exchange.lock_life());
        let writes = std::iter::from_fn(|| self.footprint.writes.pop_first());
        self.exchange.take_batch(writes.map(|(key, value)| {
            let primary = (key != commit.primary).then(|| commit.primary.clone());
            let lock = Lock { owner: self.owner, primary, expires };
            commit.locked.insert(key.clone());
            Job::new(key, Call::Write(Write::Prewrite { lock, value }))
        }))
    }

    fn handle_prewrites(&self, commit: &mut Commit, outcome: Outcome) -> Result<Step, Error> {
        let mut refusal = None;
        for (key, response) in outcome.jobs.iter().flat_map(responses) {
            let error = match response {
                Response::Held => continue,
                Response::Changed | Response::Locked(_) => {
                    Conflict::Write { key: key.clone() }.into()
                }
                other => refusal_of(other),
            };

            commit.locked.remove(key);
            // A lock stays unresolved if another row refuses the transaction, and is not the cause.
            if refusal.is_none() || !matches!(response, Response::Locked(_)) {
                refusal = Some(error);
            }
        }

        match outcome.error.or(refusal) {
            Some(error) => {
                // The mark at the primary lets others remove the locks at once if this client dies.
                if !commit.locked.is_empty() {
                    commit.locked.insert(commit.primary.clone());
                }
                Err(error)
            }
            // Only now does every reader with a later timestamp meet the locks.
            None if self.footprint.writes.is_empty() => Ok(Step::Stamping),
            None => Ok(Step::Locking),
        }
    }

    fn next_validations(&mut self, commit: Timestamp) -> Vec<Job> {
        let read = Read::Validate { owner: self.owner, commit };
        let footprint = &mut self.footprint;
        let keys = std::iter::from_fn(|| footprint.read_keys.pop_first());
        let ranges = std::iter::from_fn(|| footprint.read_ranges.pop_first());

        let key_jobs = keys.map(|key| Job::new(key, Call::Read(read)));
        let range_jobs = ranges.take(BATCH_SPANS_MAX).map(|(first, KeyRange { end, .. })| {
            Job::new(first, Call::Scan { end, max_rows: PAGE_ROWS_MAX, read })
        });
        self.exchange.take_batch(key_jobs.chain(range_jobs))
    }

    fn handle_validations(&mut self, outcome: Outcome) -> Result<(), Error> {
        for job in outcome.answered()? {
            for (_, response) in responses(&job) {
                match response {
                    // `Held` answers an extension of the primary lock.
                    Response::Nothing | Response::Held => {}
                    Response::Changed | Response::Locked(_) => {
                        return Err(Conflict::Serialization.into());
                    }
                    other => return Err(refusal_of(other)),
                }
            }

            if let (Call::Scan { end, .. }, Some(Reply::Page(page))) = (job.call, job.reply) {
                // The shard may have collected a deletion that would be a conflict.
                if self.owner.start < page.horizon {
                    return Err(Conflict::TooOld { limit: page.horizon }.into());
                }
                if let Some(first) = page.next {
                    self.footprint.read_ranges.insert(first.clone(), KeyRange { first, end });
                }
            }
        }
        Ok(())
    }

    fn handle_decision(
        &self,
        commit: &mut Commit,
        at: Timestamp,
        outcome: Outcome,
    ) -> Result<Step, Error> {
        commit.locked.remove(&commit.primary);
        match outcome.jobs.first().and_then(|job| job.reply.as_ref()) {
            Some(Reply::Row(Response::Committed(_))) => {
                let write = Write::Commit { owner: self.owner, at };
                Ok(Step::Finishing { write, answer: Some(Ok(Answer::Committed(at))) })
            }
            // Another transaction has taken this one for dead, or has had priority.
            Some(Reply::Row(Response::RolledBack)) => Err(Conflict::Expired.into()),
            // An earlier copy of the request may have committed, and its outcome may be collected.
            _ => Err(Error::Unknown),
        }
    }

    fn next_releases(
        &self,
        write: &Write,
        primary: &Bytes,
        keys: &mut BTreeSet<Bytes>,
    ) -> Vec<Job> {
        let keys = std::iter::from_fn(|| keys.pop_first());
        self.exchange.take_batch(keys.map(|key| {
            // The primary is still among the keys only if its commit was never sent.
            let abort = Write::Abort { owner: self.owner, now: Timestamp::MAX };
            let write = if key == primary { abort } else { write.clone() };
            Job::new(key, Call::Write(write))
        }))
    }
}

fn refusal_of(response: &Response) -> Error {
    match response {
        Response::TooOld { horizon } => Conflict::TooOld { limit: *horizon }.into(),
        Response::RolledBack => Conflict::Expired.into(),
        _ => unexpected(),
    }
}

/// The reply for each range may have a MiB.
const BATCH_SPANS_MAX: usize = 16;
