//! The client side of one transaction.

mod commit;
mod footprint;
mod reading;

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use quorate_clocks::Timestamp;
use quorate_core::Instant;

use self::commit::Commit;
use self::footprint::Footprint;
use self::reading::{Get, Scan};
use super::exchange::{Exchange, OnLock, Outcome};
use super::round::Job;
use super::{Caller, ClientId, Config, Error, KeyRange, Owner, Reply, Request, RequestId};
use crate::Isolation;
use crate::wire::Quoted;

/// Runs one transaction. It performs no I/O: a driver carries its requests, as [`Caller`] says.
///
/// `begin`, `get`, `scan` and `commit` each lead to one result of
/// [`poll_answer`](Self::poll_answer). A new one of these calls abandons a read that has not ended.
/// Writes stay in the client until the commit, so dropping it earlier is the rollback. The
/// [module](super) has an example.
///
/// # Invariants
///
/// - The commit timestamp is requested after all keys are locked, and before any validation.
/// - Once the commit of the primary is sent, only the primary can report an abort.
/// - No secondary is committed before the primary.
#[derive(Clone, Debug, PartialEq)]
pub struct Client {
    config: Config,
    isolation: Isolation,
    owner: Owner,
    is_read_only: bool,
    /// Whether the commit rolls back the undecided transactions whose locks it meets.
    has_priority: bool,
    footprint: Footprint,
    /// Some keys that were read, and that others have committed since the start.
    outdated_keys: Vec<Bytes>,
    exchange: Exchange,
    phase: Phase,
    answer: Option<Result<Answer, Error>>,
}

/// The result of a call of a [`Client`].
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Answer {
    /// The transaction is open, and reads the snapshot at this time.
    Begun(Timestamp),
    /// The values of the keys of a `get`, in their order.
    Values(Vec<Option<Bytes>>),
    /// The result of a `scan`.
    Page {
        /// The keys in ascending order, with their values. Empty only if `next` is `None`.
        rows: Vec<(Bytes, Bytes)>,
        /// The key at which to continue, or `None` at the end of the range.
        next: Option<Bytes>,
    },
    /// The transaction has committed at this time. Without writes, that is its start.
    Committed(Timestamp),
}

#[derive(Clone, Debug, PartialEq)]
enum Phase {
    Beginning,
    Open,
    Getting(Get),
    Scanning(Scan),
    Committing(Commit),
    Ended,
}

impl Client {
    /// Begins a transaction that sees all commits which ended before this call.
    #[must_use]
    pub fn begin(config: Config, id: ClientId, now: Instant, isolation: Isolation) -> Self {
        let mut client = Self::new(config, Owner { start: Timestamp::MIN, client: id });
        client.isolation = isolation;
        client.exchange.begin(now, vec![Job::snapshot()], OnLock::Wait);
        client
    }

    /// Begins a transaction that only reads the snapshot at `at`. Its answer is [`Error::Future`]
    /// if that snapshot can still change.
    #[must_use]
    pub fn begin_at(config: Config, id: ClientId, now: Instant, at: Timestamp) -> Self {
        let mut client = Self::new(config, Owner { start: at, client: id });
        client.is_read_only = true;
        client.exchange.begin(now, vec![Job::new_timestamp()], OnLock::Wait);
        client
    }

    /// Sets the value of `key` for the commit.
    ///
    /// # Errors
    ///
    /// [`Error::TooLarge`], [`Error::ReadOnly`] or [`Error::NotOpen`].
    pub fn put(&mut self, key: Bytes, value: Bytes) -> Result<(), Error> {
        check_size("value", value.len(), self.config.max_value_bytes)?;
        self.write(key, Some(value))
    }

    /// Removes `key` at the commit.
    ///
    /// # Errors
    ///
    /// As for [`put`](Self::put).
    pub fn delete(&mut self, key: Bytes) -> Result<(), Error> {
        self.write(key, None)
    }

    /// Makes a commit with writes fail if another transaction has written `key` since the start. A
    /// serializable transaction does this by itself for all that it reads.
    ///
    /// # Errors
    ///
    /// [`Error::TooLarge`] or [`Error::NotOpen`].
    pub fn validate(&mut self, key: Bytes) -> Result<(), Error> {
        self.check_key(&key)?;
        self.footprint.read_key(key)
    }

    /// Like [`validate`](Self::validate), for all keys of `range`, including new ones.
    ///
    /// # Errors
    ///
    /// As for `validate`.
    pub fn validate_range(&mut self, range: KeyRange) -> Result<(), Error> {
        self.check_range(&range)?;
        self.footprint.read_range(range)
    }

    /// Returns the result of the last call, once. After the result of a commit, the client may
    /// still remove locks: drive it until [`Caller::poll_timeout`] returns `None`.
    pub const fn poll_answer(&mut self) -> Option<Result<Answer, Error>> {
        self.answer.take()
    }

    /// Returns the timestamp of the snapshot, once the transaction has begun.
    #[must_use]
    pub const fn snapshot(&self) -> Timestamp {
        self.owner.start
    }

    /// Returns whether the transaction has set `key`, and has not deleted it since.
    #[must_use]
    pub fn has_put(&self, key: &[u8]) -> bool {
        self.footprint.writes.get(key).is_some_and(Option::is_some)
    }

    /// Returns the size that [`Config::max_transaction_bytes`] limits.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.footprint.bytes
    }

    fn new(config: Config, owner: Owner) -> Self {
        Self {
            config,
            isolation: Isolation::Snapshot,
            owner,
            is_read_only: false,
            has_priority: false,
            footprint: Footprint::new(config.max_transaction_bytes),
            outdated_keys: Vec::new(),
            exchange: Exchange::new(config, owner.client),
            phase: Phase::Beginning,
            answer: None,
        }
    }

    fn write(&mut self, key: Bytes, value: Option<Bytes>) -> Result<(), Error> {
        self.check_key(&key)?;
        if self.is_read_only {
            return Err(Error::ReadOnly);
        }
        self.footprint.write(key, value)
    }

    const fn check_open(&self) -> Result<(), Error> {
        match self.phase {
            Phase::Open | Phase::Getting(_) | Phase::Scanning(_) => Ok(()),
            Phase::Beginning | Phase::Committing(_) | Phase::Ended => Err(Error::NotOpen),
        }
    }

    fn check_key(&self, key: &[u8]) -> Result<(), Error> {
        self.check_open()?;
        check_size("key", key.len(), self.config.max_key_bytes)
    }

    fn check_range(&self, range: &KeyRange) -> Result<(), Error> {
        self.check_key(&range.first)?;
        self.check_key(range.end.as_deref().unwrap_or_default())
    }

    fn abandon_read(&mut self) {
        self.exchange.abandon();
        self.answer = None;
        self.phase = Phase::Open;
    }

    fn handle_outcome(&mut self, now: Instant, outcome: Outcome) {
        match std::mem::replace(&mut self.phase, Phase::Open) {
            Phase::Beginning => {
                let answer = self.open(outcome);
                if answer.is_err() {
                    self.phase = Phase::Ended;
                }
                self.answer = Some(answer);
            }
            Phase::Getting(get) => self.answer = self.handle_values(now, get, outcome).transpose(),
            Phase::Scanning(scan) => self.answer = self.handle_page(now, scan, outcome).transpose(),
            Phase::Committing(commit) => self.continue_commit(now, commit, outcome),
            // No batch runs in these phases.
            phase @ (Phase::Open | Phase::Ended) => self.phase = phase,
        }
    }

    fn open(&mut self, outcome: Outcome) -> Result<Answer, Error> {
        let present = outcome.timestamp()?;
        if !self.is_read_only {
            self.owner.start = present;
        } else if self.owner.start > present {
            // Later commits could still change that snapshot.
            return Err(Error::Future { at: self.owner.start, present });
        }
        Ok(Answer::Begun(self.owner.start))
    }
}

/// For the locks and the one-phase commit of `quorate-shards`. A commit consumes the keys.
#[doc(hidden)]
impl Client {
    pub const fn give_priority(&mut self) {
        self.has_priority = true;
    }

    #[must_use]
    pub const fn owner(&self) -> Owner {
        self.owner
    }

    #[must_use]
    pub const fn writes(&self) -> &BTreeMap<Bytes, Option<Bytes>> {
        &self.footprint.writes
    }

    pub fn read_keys(&self) -> impl Iterator<Item = &Bytes> {
        self.footprint.read_keys.iter()
    }

    pub fn read_ranges(&self) -> impl Iterator<Item = &KeyRange> {
        self.footprint.read_ranges.values()
    }
}

impl Caller for Client {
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

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Begun(start) => write!(f, "begun at {start}"),
            Self::Values(values) => {
                f.write_str("values")?;
                for value in values {
                    match value {
                        Some(value) => write!(f, " {}", Quoted(value))?,
                        None => f.write_str(" absent")?,
                    }
                }
                Ok(())
            }
            Self::Page { rows, next } => {
                f.write_str("page")?;
                for (key, value) in rows {
                    write!(f, " {}={}", Quoted(key), Quoted(value))?;
                }
                next.as_ref().map_or(Ok(()), |next| write!(f, " next={}", Quoted(next)))
            }
            Self::Committed(at) => write!(f, "committed at {at}"),
        }
    }
}

const fn check_size(what: &'static str, bytes: usize, max: usize) -> Result<(), Error> {
    if bytes > max { Err(Error::TooLarge { what, bytes, max }) } else { Ok(()) }
}
