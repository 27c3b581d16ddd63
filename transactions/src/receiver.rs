//! Recognizes repeated requests by keys that clients choose.
//!
//! Source: Joshi, "Patterns of Distributed Systems" (2023), Idempotent Receiver; the IETF draft
//! "The Idempotency-Key HTTP Header Field" for the four answers.
//!
//! ```text
//!       begin: Execute              finish               retention ends
//! new ----------------> in flight ---------> finished -----------------> new
//!     <---------------- begin: InFlight      begin: Replay
//!          release
//! ```

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use quorate_core::Instant;
use thiserror::Error;

use crate::wire::{layout, versioned};

/// Runs each request once, although clients repeat it.
///
/// # Invariants
///
/// - A key in flight stays until `finish` or `release`.
/// - A finished key stays for the whole retention, also at the limits.
///
/// # Examples
///
/// ```
/// use quorate_transactions::{Begin, Instant, Receiver};
///
/// let mut receiver = Receiver::default();
/// let now = Instant::default();
/// let fingerprint = 30; // a hash of the parameters
/// assert_eq!(receiver.begin(now, "order 7", fingerprint)?, Begin::Execute);
/// assert_eq!(receiver.begin(now, "order 7", fingerprint)?, Begin::InFlight);
/// let record = receiver.finish(now, "order 7", "charged")?; // store it with the charge
///
/// let mut restarted = Receiver::default();
/// restarted.restore(now, record);
/// assert_eq!(restarted.begin(now, "order 7", fingerprint)?, Begin::Replay("charged".into()));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[doc(alias("idempotency key", "idempotent receiver"))]
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Receiver {
    config: Config,
    /// The fingerprint of each key, and its answer unless it is in flight.
    entries: BTreeMap<Bytes, (u64, Option<Bytes>)>,
    /// The finished keys with the end of their retention, oldest first.
    finished: VecDeque<(Instant, Bytes)>,
    /// The length of all keys and answers.
    bytes: usize,
}

/// Settings of a [`Receiver`]. A service finishes at most `max_keys` requests in each `retention`:
/// with the defaults, 11 a second.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// How long a finished key is kept. A later repeat runs again. Default: 24 h.
    pub retention: Duration,
    /// The maximum number of keys. Each takes about 200 bytes besides its content. Default:
    /// 1,000,000.
    pub max_keys: usize,
    /// The length of all keys and answers above which new keys are refused. Default: 256 MiB.
    pub max_bytes: usize,
}

/// What a service does with a request.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a service must handle every case")]
#[must_use = "only `Execute` allows the request to run"]
pub enum Begin {
    /// The key is new. Run the request, then call `finish` or `release`.
    Execute,
    /// The first request with this key is still running. The client should ask again later.
    InFlight,
    /// The request has run. Send this answer again, once its record is durable.
    Replay(Bytes),
    /// The key belongs to a request with another fingerprint. The client is faulty.
    Mismatch,
}

/// The key, the fingerprint and the answer of a finished request. It is stored by `Wire`.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Record(Bytes, u64, Bytes);

/// A limit is reached. Nothing has changed: try again when older keys have expired.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[error("the receiver is full with {0} keys of {1} bytes: try again later")]
pub struct Full(usize, usize);

/// The key is unknown or finished. Nothing has changed.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[error("the key is not in flight: finish a key once, after `begin` has returned `Execute`")]
#[non_exhaustive]
pub struct NotInFlight;

impl Receiver {
    /// Makes a receiver without keys.
    #[must_use]
    pub fn new(config: Config) -> Self {
        Self { config, ..Self::default() }
    }

    /// Returns whether the request `key` may run. `fingerprint` is a hash of its parameters. Keys
    /// of different clients must differ, so begin them with the name of the client.
    ///
    /// # Errors
    ///
    /// [`Full`] if the key is new and a limit is reached. Known keys are always answered.
    pub fn begin(
        &mut self,
        now: Instant,
        key: impl AsRef<[u8]>,
        fingerprint: u64,
    ) -> Result<Begin, Full> {
        let key = key.as_ref();
        let expired = self.finished.partition_point(|(at, _)| *at <= now);
        Vec::from_iter(self.finished.drain(..expired)).iter().for_each(|it| _ = self.remove(&it.1));
        match self.entries.get(key) {
            Some((first, _)) if *first != fingerprint => return Ok(Begin::Mismatch),
            Some((_, answer)) => return Ok(answer.clone().map_or(Begin::InFlight, Begin::Replay)),
            None => {}
        }
        let Config { max_keys, max_bytes, .. } = self.config;
        if max_keys <= self.entries.len() || max_bytes < self.bytes + key.len() {
            return Err(Full(self.entries.len(), self.bytes));
        }
        self.bytes += key.len();
        self.entries.insert(Bytes::copy_from_slice(key), (fingerprint, None));
        Ok(Begin::Execute)
    }

    /// Keeps the answer of a request that has run, also if that answer is a failure.
    ///
    /// Store the returned record in the same write as the effect of the request. Send no answer for
    /// this key before that write is durable. If the write fails, restore a new receiver.
    ///
    /// # Errors
    ///
    /// [`NotInFlight`].
    pub fn finish(
        &mut self,
        now: Instant,
        key: impl AsRef<[u8]>,
        answer: impl Into<Bytes>,
    ) -> Result<Record, NotInFlight> {
        let found = self.entries.get_key_value(key.as_ref());
        let Some((key, (fingerprint, None))) = found else { return Err(NotInFlight) };
        let record = Record(key.clone(), *fingerprint, answer.into());
        self.restore(now, record.clone());
        Ok(record)
    }

    /// Makes the key of a request new again that was refused before it ran. Returns `false`, and
    /// changes nothing, if the key is not in flight.
    pub fn release(&mut self, key: impl AsRef<[u8]>) -> bool {
        let is_in_flight = matches!(self.entries.get(key.as_ref()), Some((_, None)));
        is_in_flight && self.remove(key.as_ref()).is_none()
    }

    /// Adds a stored record after a restart, regardless of the limits. Its retention begins again.
    pub fn restore(&mut self, now: Instant, record: Record) {
        let Record(key, fingerprint, answer) = record;
        // A key has a second record if it was used again after its retention.
        if self.remove(&key).is_none() {
            self.finished.push_back((now + self.config.retention, key.clone()));
        }
        self.bytes += key.len() + answer.len();
        self.entries.insert(key, (fingerprint, Some(answer)));
    }

    /// Returns the records of the keys that are kept. They can replace all stored records.
    pub fn records(&self) -> impl Iterator<Item = Record> {
        self.entries.iter().filter_map(|(key, it)| Some(Record(key.clone(), it.0, it.1.clone()?)))
    }

    /// Removes a key, and returns its answer if it has one.
    fn remove(&mut self, key: &[u8]) -> Option<Bytes> {
        let (_, answer) = self.entries.remove(key)?;
        self.bytes -= key.len() + answer.as_ref().map_or(0, Bytes::len);
        answer
    }
}

impl Default for Config {
    fn default() -> Self {
        let retention = Duration::from_secs(24 * 60 * 60);
        Self { retention, max_keys: 1_000_000, max_bytes: 256 << 20 }
    }
}

layout!(struct Record { 0, 1, 2 });
versioned!(Record);
