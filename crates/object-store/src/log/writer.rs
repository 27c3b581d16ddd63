//! The rule by which the one writer of a log commits changes.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::{Instant, Reply, RequestId, exponential_backoff};

use super::keys::Keys;
use super::objects::{Fence, Head, Manifest};
use crate::client::{Link, RETRY_PAUSE, Rule};
use crate::format::Format as _;
use crate::request::{Condition, Request, Response, Version};
use crate::{Config, Error};

/// Commits all waiting changes with one compare-and-set of the manifest.
///
/// # Invariants
///
/// - A change is acknowledged only once a manifest with it is known to have been stored.
/// - A commit is retried unchanged until its outcome is known, even if its callers have timed out.
/// - A segment is stored before the manifest that commits it is sent.
/// - A change that may be in the log fails only with [`Error::Unknown`].
#[derive(Clone, Debug, PartialEq)]
pub struct Writer {
    keys: Keys,
    config: Config,
    /// The last committed manifest.
    head: Head,
    state: State,
    queue: VecDeque<Queued>,
    queued_bytes: usize,
    /// The sum of the sizes of the tail in all commits since the last segment.
    uploaded_tail_bytes: usize,
    linger: Option<Linger>,
    fence_check: FenceCheck,
}

/// A command to a [`Writer`].
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "only our own code uses it")]
pub enum Change {
    /// Appends all of these records, or none.
    Append(Vec<Bytes>),
    /// Raises the low-water mark to this index.
    TruncatePrefix(u64),
}

/// The last index of the log after a change.
type Outcome = Reply<Result<u64, Error>>;

#[derive(Clone, Debug, PartialEq)]
enum State {
    Ready,
    Committing(Commit),
    /// Each further change gets this error.
    Stopped(Error),
}

#[derive(Clone, Debug, PartialEq)]
struct Commit {
    manifest: Manifest,
    callers: VecDeque<Caller>,
    sent_at: Instant,
    refusals: u32,
    /// The put of a segment that must precede the manifest.
    segment_request: Option<RequestId>,
}

#[derive(Clone, Debug, PartialEq)]
struct Queued {
    id: RequestId,
    deadline: Instant,
    change: Change,
}

#[derive(Clone, Debug, PartialEq)]
struct Caller {
    id: RequestId,
    deadline: Instant,
    last_index: u64,
}

/// A short wait for the callers of the last commit, who often append again at once. Without it,
/// the fastest one would get a commit alone, and the others would wait for two.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Linger {
    expected_changes: usize,
    until: Instant,
}

/// The polling of the fence, by which a busy writer yields to a successor.
#[derive(Clone, Copy, Debug, PartialEq)]
enum FenceCheck {
    DueAt(Instant),
    Reading(RequestId),
    FoundSuccessor,
}

impl Writer {
    /// Begins with the `head` that a takeover has delivered.
    #[must_use]
    pub fn new(now: Instant, keys: Keys, config: Config, head: Head) -> Self {
        Self {
            keys,
            config,
            state: State::Ready,
            head,
            queue: VecDeque::new(),
            queued_bytes: 0,
            uploaded_tail_bytes: 0,
            linger: None,
            fence_check: FenceCheck::DueAt(now + FENCE_CHECK_INTERVAL),
        }
    }

    /// Queues `change`. Its outcome is delivered with `id`, within the timeout.
    pub fn submit(&mut self, link: &mut Link<Outcome>, id: RequestId, change: Change) {
        if let Err(error) = self.admit(&change) {
            link.deliver(Reply { request: id, outcome: Err(error) });
            return;
        }
        self.queued_bytes += change.bytes();
        self.queue.push_back(Queued { id, deadline: link.now + self.config.timeout, change });
    }

    fn admit(&self, change: &Change) -> Result<(), Error> {
        if let State::Stopped(error) = &self.state {
            return Err(error.clone());
        }

        // Readers may have the records of the open commit already. The change follows that commit.
        let end = match &self.state {
            State::Committing(commit) => commit.manifest.tail.end,
            _ => self.head.manifest.tail.end,
        };
        match change {
            Change::TruncatePrefix(index) if *index > end => {
                Err(Error::invalid(format!("the low-water mark can be at most {end}, not {index}")))
            }
            _ if self.queued_bytes >= self.config.max_queued_bytes => Err(Error::Full),
            _ => Ok(()),
        }
    }

    fn dequeue(&mut self) -> Option<Queued> {
        let queued = self.queue.pop_front()?;
        self.queued_bytes -= queued.change.bytes();
        Some(queued)
    }

    fn begin_commit(&mut self, link: &mut Link<Outcome>) {
        let mut manifest = self.head.manifest.clone();
        manifest.revision += 1;

        let mut callers = VecDeque::new();
        let mut batch = Vec::new();
        let mut batch_bytes = 0;
        while batch_bytes < self.config.max_batch_bytes
            && let Some(Queued { id, deadline, change }) = self.dequeue()
        {
            batch_bytes += change.bytes();
            match change {
                Change::Append(records) => batch.extend(records),
                Change::TruncatePrefix(index) => manifest.raise_low_water_mark(index),
            }
            let last_index = manifest.tail.end - 1 + batch.len() as u64;
            callers.push_back(Caller { id, deadline, last_index });
        }
        manifest.tail.append(&batch);

        let segment_request = self.store_segment_if_due(link, &mut manifest);
        if segment_request.is_none() {
            link.send_until_answered(Duration::ZERO, self.put_manifest(&manifest));
        }
        self.state = State::Committing(Commit {
            manifest,
            callers,
            sent_at: link.now,
            refusals: 0,
            segment_request,
        });

        // Only a writer that commits can starve a successor, so an idle one sends nothing.
        if matches!(self.fence_check, FenceCheck::DueAt(at) if at <= link.now) {
            self.fence_check = FenceCheck::Reading(link.send(Request::get(self.keys.fence())));
        }
    }

    /// Moves the tail out of `manifest` if it is large, or has been uploaded too often.
    fn store_segment_if_due(
        &mut self,
        link: &mut Link<Outcome>,
        manifest: &mut Manifest,
    ) -> Option<RequestId> {
        self.uploaded_tail_bytes += manifest.tail.bytes();
        let max = self.config.segment_bytes;
        if manifest.tail.bytes() < max && self.uploaded_tail_bytes < TAIL_UPLOADS_MAX * max {
            return None;
        }

        self.uploaded_tail_bytes = 0;
        let (name, segment) = manifest.cut_segment();
        let key = self.keys.segment(manifest.log, name);
        let put = Request::Put { key, condition: Condition::Always, content: segment.to_object() };
        Some(link.send_until_answered(Duration::ZERO, put))
    }

    fn put_manifest(&self, manifest: &Manifest) -> Request {
        let condition = Condition::IfVersion(self.head.version.clone());
        Request::Put { key: self.keys.manifest(), condition, content: manifest.to_object() }
    }

    fn handle_commit_response(
        &mut self,
        link: &mut Link<Outcome>,
        commit: Commit,
        response: Response,
    ) {
        let object = self.keys.manifest();
        match response {
            Response::Written(version) => self.finish_commit(link, commit, version),
            Response::Refused => {
                link.send_until_answered(Duration::ZERO, Request::get(object));
            }
            Response::Found { content, version } => match Manifest::from_object(&object, content) {
                Ok(manifest) => self.resolve_refusal(link, commit, Head { manifest, version }),
                Err(error) => self.stop_in_doubt(link, &commit, error),
            },
            // The manifest is absent.
            _ => self.stop_in_doubt(link, &commit, Error::Missing { object }),
        }
    }

    /// Finds the outcome of a refused commit from the manifest that is stored now.
    fn resolve_refusal(&mut self, link: &mut Link<Outcome>, commit: Commit, stored: Head) {
        let Head { manifest: found, version } = stored;
        let base = &self.head.manifest;

        if found == commit.manifest {
            // An earlier attempt has succeeded, and its answer was lost.
            self.finish_commit(link, commit, version);
        } else if found == *base {
            // Nothing has changed: a store may refuse both of two concurrent puts.
            self.head.version = version;
            self.repeat_commit(link, commit);
        } else if !found.follows(base) || found.epoch == base.epoch {
            // No writer can have made this manifest from ours.
            self.stop_in_doubt(link, &commit, Error::RolledBack { object: self.keys.manifest() });
        } else if found.epoch > base.epoch + 1 && found.inherited_revision > base.revision {
            // The next revision may be this commit, or one of a writer in between.
            self.stop_in_doubt(link, &commit, Error::Fenced);
        } else {
            if found.inherited_revision == commit.manifest.revision {
                commit.acknowledge(link);
            } else {
                commit.fail(link, &Error::Fenced);
            }
            self.stop(link, Error::Fenced);
        }
    }

    fn repeat_commit(&mut self, link: &mut Link<Outcome>, mut commit: Commit) {
        let pause = exponential_backoff(RETRY_PAUSE, self.config.timeout / 16, commit.refusals);
        let id = link.send_until_answered(pause, self.put_manifest(&commit.manifest));
        link.note_error(id, Error::unavailable("a put was refused although its condition holds"));

        commit.refusals = commit.refusals.saturating_add(1);
        self.state = State::Committing(commit);
    }

    fn finish_commit(&mut self, link: &mut Link<Outcome>, commit: Commit, version: Version) {
        debug_assert_eq!(
            commit.manifest.revision,
            self.head.manifest.revision + 1,
            "each commit raises the revision by one"
        );
        commit.acknowledge(link);

        let latency = link.now.saturating_duration_since(commit.sent_at);
        self.linger = Some(Linger {
            expected_changes: self.queue.len() + commit.callers.len(),
            until: link.now + LINGER_MAX.min(latency / 4),
        });
        self.state = State::Ready;
        self.head = Head { manifest: commit.manifest, version };
    }

    fn stop_in_doubt(&mut self, link: &mut Link<Outcome>, commit: &Commit, error: Error) {
        commit.fail(link, &Error::unknown(&error));
        self.stop(link, error);
    }

    fn stop(&mut self, link: &mut Link<Outcome>, error: Error) {
        while let Some(Queued { id, .. }) = self.dequeue() {
            link.deliver(Reply { request: id, outcome: Err(error.clone()) });
        }
        link.cancel_all();
        self.state = State::Stopped(error);
    }

    /// Answers the callers whose timeout has passed. Both lists are in the order of the deadlines.
    fn expire_callers(&mut self, link: &mut Link<Outcome>) {
        if let State::Committing(Commit { callers, .. }) = &mut self.state {
            let count = callers.partition_point(|caller| caller.deadline <= link.now);
            for Caller { id, .. } in callers.drain(..count) {
                link.deliver(Reply {
                    request: id,
                    outcome: Err(Error::unknown(link.cause_of_delay())),
                });
            }
        }

        while self.queue.front().is_some_and(|queued| queued.deadline <= link.now)
            && let Some(Queued { id, .. }) = self.dequeue()
        {
            link.deliver(Reply { request: id, outcome: Err(link.cause_of_delay()) });
        }
    }

    /// A failed check shows no successor. The compare-and-set alone keeps the log safe.
    fn shows_successor(&self, read_fence: Result<Response, Error>) -> bool {
        let Ok(Response::Found { content, .. }) = read_fence else { return false };
        let Ok(fence) = Fence::from_object(&self.keys.fence(), content) else { return false };
        fence.log == self.head.manifest.log && fence.epoch > self.head.manifest.epoch
    }

    /// Returns the end of the wait for more changes, or `None` if the queue has enough.
    fn lingers_until(&self) -> Option<Instant> {
        let linger = self.linger?;
        let has_room = self.queued_bytes < self.config.max_batch_bytes;
        (has_room && self.queue.len() < linger.expected_changes).then_some(linger.until)
    }
}

impl Change {
    /// Returns the share of the change in the limits. Even an empty one takes memory.
    fn bytes(&self) -> usize {
        match self {
            Self::Append(records) => {
                OVERHEAD_BYTES + records.iter().map(|it| cost_of(it)).sum::<usize>()
            }
            Self::TruncatePrefix(_) => OVERHEAD_BYTES,
        }
    }
}

impl Commit {
    fn acknowledge(&self, link: &mut Link<Outcome>) {
        for caller in &self.callers {
            link.deliver(Reply { request: caller.id, outcome: Ok(caller.last_index) });
        }
    }

    fn fail(&self, link: &mut Link<Outcome>, error: &Error) {
        for caller in &self.callers {
            link.deliver(Reply { request: caller.id, outcome: Err(error.clone()) });
        }
    }
}

impl Rule for Writer {
    type Delivery = Outcome;

    fn handle_response(
        &mut self,
        link: &mut Link<Outcome>,
        id: RequestId,
        result: Result<Response, Error>,
    ) {
        if self.fence_check == FenceCheck::Reading(id) {
            self.fence_check = if self.shows_successor(result) {
                FenceCheck::FoundSuccessor
            } else {
                FenceCheck::DueAt(link.now + FENCE_CHECK_INTERVAL)
            };
            return;
        }

        let response = result.expect("the other requests are repeated until they are answered");
        let State::Committing(commit) = &self.state else {
            unreachable!("no other state has a request");
        };
        if commit.segment_request == Some(id) {
            link.send_until_answered(Duration::ZERO, self.put_manifest(&commit.manifest));
        } else {
            self.handle_commit_response(link, commit.clone(), response);
        }
    }

    fn advance(&mut self, link: &mut Link<Outcome>) {
        self.expire_callers(link);

        let lingers = self.lingers_until().is_some_and(|until| link.now < until);
        match self.state {
            State::Ready if self.fence_check == FenceCheck::FoundSuccessor => {
                self.stop(link, Error::Fenced);
            }
            State::Ready if !self.queue.is_empty() && !lingers => self.begin_commit(link),
            // The writer waits for the store, or for changes.
            _ => {}
        }
    }

    fn deadline(&self) -> Option<Instant> {
        let of_state = match &self.state {
            State::Committing(commit) => commit.callers.front().map(|caller| caller.deadline),
            State::Ready if !self.queue.is_empty() => self.lingers_until(),
            _ => None,
        };
        let of_queue = self.queue.front().map(|queued| queued.deadline);
        of_state.into_iter().chain(of_queue).min()
    }
}

/// Returns the bytes that `record` takes in memory. Its stored form is shorter.
pub(super) const fn cost_of(record: &[u8]) -> usize {
    record.len() + OVERHEAD_BYTES
}

/// The size of a handle of the type `Bytes`.
const OVERHEAD_BYTES: usize = 32;

/// In units of `segment_bytes`. Small commits would upload each record hundreds of times.
const TAIL_UPLOADS_MAX: usize = 4;

/// A takeover from a busy writer takes about this long.
const FENCE_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Enough for woken tasks to run, and little beside a put to a cloud.
const LINGER_MAX: Duration = Duration::from_millis(2);
