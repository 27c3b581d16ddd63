//! Sends requests together, and repeats them until all have replies.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::{Instant, exponential_backoff};

use super::{Call, ClientId, Config, Error, Reply, Request, RequestId, Write};

/// The open requests of one caller.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Round {
    config: Config,
    /// The id of the first job. Ids are never used again.
    first_id: RequestId,
    jobs: Vec<Job>,
    unanswered: usize,
    /// Indexes of `jobs`.
    unsent: VecDeque<usize>,
    began_at: Instant,
    /// The last reply, or the beginning. On a slow link, nothing is repeated while replies arrive.
    heard_at: Instant,
    repeat_at: Instant,
    repeats: u32,
    /// The duration of the slowest round so far.
    pub(super) slowest: Duration,
    /// The size at which a batch ends. It follows the speed of the link, because a driver may pass
    /// on the replies of a batch only together, and they must arrive within the timeout.
    batch_bytes: usize,
}

/// A call, and its reply once that has arrived.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Job {
    pub(super) key: Bytes,
    pub(super) call: Call,
    pub(super) reply: Option<Reply>,
}

/// The state of a round after a reply.
pub(super) enum Progress {
    Waiting,
    Complete,
}

impl Round {
    pub(super) fn new(config: Config, client: ClientId) -> Self {
        Self {
            config,
            first_id: RequestId { client, sequence: 1 },
            jobs: Vec::new(),
            unanswered: 0,
            unsent: VecDeque::new(),
            began_at: Instant::default(),
            heard_at: Instant::default(),
            repeat_at: Instant::default(),
            repeats: 0,
            slowest: Duration::ZERO,
            batch_bytes: FIRST_BATCH_BYTES.min(config.max_batch_bytes),
        }
    }

    /// Sends the `jobs` that have no reply, and abandons earlier ones.
    pub(super) fn begin(&mut self, now: Instant, jobs: Vec<Job>) {
        self.end();
        self.jobs = jobs;
        self.send_unanswered();
        self.unanswered = self.unsent.len();
        self.began_at = now;
        self.note_progress(now);
    }

    /// Returns the jobs in their order, with the replies so far.
    pub(super) fn end(&mut self) -> Vec<Job> {
        self.first_id.sequence += self.jobs.len() as u64;
        self.unanswered = 0;
        self.unsent.clear();
        std::mem::take(&mut self.jobs)
    }

    pub(super) fn poll_request(&mut self) -> Option<Request> {
        let index = self.unsent.pop_front()?;
        let Job { key, call, .. } = self.jobs[index].clone();
        let id = RequestId { sequence: self.first_id.sequence + index as u64, ..self.first_id };
        Some(Request { id, key, call })
    }

    /// Fails if the reply is a refusal.
    pub(super) fn handle_reply(
        &mut self,
        now: Instant,
        id: RequestId,
        reply: Reply,
    ) -> Result<Progress, Error> {
        // The reply is late or repeated.
        let Some(job) = self.open_job(id) else { return Ok(Progress::Waiting) };
        // An invalid reply counts as lost.
        if !job.call.fits(&job.key, &reply) {
            return Ok(Progress::Waiting);
        }
        if let Reply::Refused { reason } = reply {
            return Err(Error::Refused { reason });
        }

        job.reply = Some(reply);
        self.unanswered -= 1;
        self.note_progress(now);
        let duration = now.saturating_duration_since(self.began_at);
        self.slowest = self.slowest.max(duration);

        if self.unanswered > 0 {
            return Ok(Progress::Waiting);
        }
        self.adapt_batches(duration);
        Ok(Progress::Complete)
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) -> Result<(), Error> {
        if self.poll_timeout().is_none_or(|at| now < at) {
            return Ok(());
        }
        let Config { repeat_interval, timeout, .. } = self.config;
        if now >= self.heard_at + timeout {
            return Err(Error::Unavailable { cause: format!("no reply within {timeout:?}") });
        }

        self.repeats += 1;
        let pause = exponential_backoff(repeat_interval, timeout / 4, self.repeats);
        self.repeat_at = now + pause.max(PAUSE_MIN);
        self.send_unanswered();
        Ok(())
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        (self.unanswered > 0).then(|| self.repeat_at.min(self.heard_at + self.config.timeout))
    }

    /// Takes jobs until the batch is full, and at least one.
    pub(super) fn take_batch(&self, jobs: impl Iterator<Item = Job>) -> Vec<Job> {
        let mut batch = Vec::new();
        let mut bytes = 0;
        for job in jobs {
            bytes += job.bytes();
            batch.push(job);
            if batch.len() >= self.config.max_batch_requests || bytes >= self.batch_bytes {
                break;
            }
        }
        batch
    }

    fn adapt_batches(&mut self, duration: Duration) {
        // A batch that is not full says nothing about the speed of the link.
        if self.jobs.iter().map(Job::bytes).sum::<usize>() < self.batch_bytes {
            return;
        }

        if duration < self.config.timeout / 20 {
            self.batch_bytes = self.batch_bytes.saturating_mul(2).min(self.config.max_batch_bytes);
        } else if duration > self.config.timeout / 5 {
            self.batch_bytes = (self.batch_bytes / 2).max(BATCH_BYTES_MIN.min(self.batch_bytes));
        }
    }

    fn open_job(&mut self, id: RequestId) -> Option<&mut Job> {
        if id.client != self.first_id.client {
            return None;
        }
        let index = usize::try_from(id.sequence.checked_sub(self.first_id.sequence)?).ok()?;
        self.jobs.get_mut(index).filter(|job| job.reply.is_none())
    }

    fn send_unanswered(&mut self) {
        self.unsent = (0..self.jobs.len()).filter(|it| self.jobs[*it].reply.is_none()).collect();
    }

    fn note_progress(&mut self, now: Instant) {
        self.heard_at = now;
        self.repeats = 0;
        // Replies that were once slow are not taken for lost ones again.
        let pause = self.config.repeat_interval.max(self.slowest.min(self.config.timeout / 4));
        self.repeat_at = now + pause.max(PAUSE_MIN);
    }
}

impl Job {
    pub(super) const fn new(key: Bytes, call: Call) -> Self {
        Self { key, call, reply: None }
    }

    /// Asks for a timestamp that may equal the last one.
    pub(super) const fn snapshot() -> Self {
        Self::new(Bytes::new(), Call::Timestamp { may_repeat: true })
    }

    pub(super) const fn new_timestamp() -> Self {
        Self::new(Bytes::new(), Call::Timestamp { may_repeat: false })
    }

    /// Estimates the size of the request on a link.
    fn bytes(&self) -> usize {
        let payload = match &self.call {
            Call::Write(Write::Prewrite { lock, value }) => {
                lock.primary.iter().chain(value).map(Bytes::len).sum()
            }
            _ => 0,
        };
        REQUEST_BYTES + self.key.len() + payload
    }
}

/// Keeps a driver from spinning if `repeat_interval` is zero.
const PAUSE_MIN: Duration = Duration::from_millis(1);

/// A link of 128 kbit/s carries this in 2 s.
const FIRST_BATCH_BYTES: usize = 32 << 10;
/// Smaller batches would gain nothing where the delay of a link, and not its rate, is the cause.
const BATCH_BYTES_MIN: usize = 8 << 10;
/// The ids, timestamps and headers of a request.
const REQUEST_BYTES: usize = 100;
