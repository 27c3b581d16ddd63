//! Deduplicates retried requests by their idempotency keys. The example `transactions_payments`
//! shows a server that does so.
//!
//! Source: Joshi, "Patterns of Distributed Systems" (2023), Idempotent Receiver; the IETF draft
//! "The Idempotency-Key HTTP Header Wire" for the four answers.
//!
//! ```text
//!       begin: Execute              finish               retention ends
//! new ----------------> in flight ---------> finished -----------------> new
//!     <---------------- begin: InFlight      begin: Replay
//!          release
//! ```
//!
//! The `now` of a restarted process cannot be compared with that of the former one. A receiver
//! therefore measures retention by a clock of its own, which continues from the newest record.

mod record;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use quorate_core::Instant;
use thiserror::Error;

pub use self::record::Record;
use self::record::Stamp;
use crate::fingerprint::fingerprint;

/// Runs each request once, although clients repeat it.
///
/// A server may drop the future of a request at any `await`. Run the work from `begin` to the sync
/// of its record in a task of its own, or its key stays in flight until a restart.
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
    entries: BTreeMap<Bytes, Entry>,
    /// The length of all keys and answers.
    bytes: usize,
    /// The keys from the records of earlier generations. Their clock is the running time of all
    /// generations together, so it jumps forward while records are restored.
    inherited: Timeline,
    /// All other finished keys. Their clock is the time for which this receiver has run.
    local: Timeline,
    /// Identifies the clock of `inherited`. It is taken from the first record, so that the records
    /// of unrelated receivers do not make each other expire.
    clock_id: Option<u64>,
    /// The latest time in a restored record.
    restored_until: Instant,
    last_now: Option<Instant>,
}

/// Settings of a [`Receiver`].
///
/// Set `retention` to at least the longest time for which a client retries, and `max_keys` to at
/// least `retention` times the request rate. The defaults allow only 11 requests per second. For
/// 1,000 per second from clients that give up after 10 minutes, use 15 minutes and 900,000 keys.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// How long a finished key is kept. A later repeat runs again. Without `wall_clock`, the time
    /// from the last record before a restart to that restart does not count. Default: 24 h.
    pub retention: Duration,
    /// The maximum number of keys. Each takes about 300 bytes besides its content. Default:
    /// 1,000,000.
    pub max_keys: usize,
    /// The length of all keys and answers above which new keys are refused. Default: 256 MiB.
    pub max_bytes: usize,
    /// Whether each `now` is the time since 1970, so that downtime counts towards the retention.
    /// Keys then expire early if the clock jumps forward. Default: `false`.
    ///
    /// Without this setting, only stored records carry time across a restart. A full receiver that
    /// always restarts before its oldest key expires stays full, unless you store
    /// [`Receiver::records`].
    pub wall_clock: bool,
}

/// What a service does with a request.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a service must handle every case")]
#[must_use = "only `Execute` allows the request to run"]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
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

/// A limit is reached. Nothing has changed: try again when older keys have expired.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[error("the receiver is full with {keys} keys of {bytes} bytes: try again later")]
pub struct Full {
    keys: usize,
    bytes: usize,
}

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
        self.advance(now);
        if let Some(entry) = self.entries.get(key) {
            if entry.fingerprint != fingerprint {
                return Ok(Begin::Mismatch);
            }
            return Ok(match &entry.finished {
                Some(finished) => Begin::Replay(finished.answer.clone()),
                None => Begin::InFlight,
            });
        }
        let Config { max_keys, max_bytes, .. } = self.config;
        if self.entries.len() >= max_keys || self.bytes + key.len() > max_bytes {
            return Err(Full { keys: self.entries.len(), bytes: self.bytes });
        }
        self.insert(Bytes::copy_from_slice(key), Entry { fingerprint, finished: None });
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
        let (key, entry) = self.entries.get_key_value(key.as_ref()).ok_or(NotInFlight)?;
        if entry.finished.is_some() {
            return Err(NotInFlight);
        }
        let key = key.clone();
        let fingerprint = entry.fingerprint;
        let answer = answer.into();
        self.advance(now);
        self.ensure_clock_id(now, &key);
        let finished = Finished { answer: answer.clone(), at: self.local.now, is_inherited: false };
        let stamp = Some(self.stamp(&finished));
        self.insert(key.clone(), Entry { fingerprint, finished: Some(finished) });
        Ok(Record { key, fingerprint, answer, stamp })
    }

    /// Frees the key of a request that was refused before it ran, so that a repeat may run. Returns
    /// `false`, and changes nothing, if the key is not in flight.
    pub fn release(&mut self, key: impl AsRef<[u8]>) -> bool {
        let is_in_flight = self.entries.get(key.as_ref()).is_some_and(|it| it.finished.is_none());
        if is_in_flight {
            self.remove(key.as_ref());
        }
        is_in_flight
    }

    /// Adds a stored record after a restart, regardless of the limits. Records may come in any
    /// order. The key is kept for the rest of its retention, and dropped if that has ended.
    ///
    /// The retention begins again for a record of an unrelated receiver. A record of format version
    /// 1 has no time, and counts as finished after the records that were restored before it.
    pub fn restore(&mut self, now: Instant, record: Record) {
        let Record { key, fingerprint, answer, stamp } = record;
        self.advance(now);
        let inherited_at = match stamp {
            Some(stamp) => self.adopt(stamp),
            // Format version 1 has no time.
            None => Some(self.inherited.now),
        };
        let at = inherited_at.unwrap_or(self.local.now);
        let finished = Finished { answer, at, is_inherited: inherited_at.is_some() };
        // A key has a second record if it was used again after its retention. The newer one wins.
        let known = self.entries.get(&key).and_then(|entry| entry.finished.as_ref());
        if known.is_none_or(|known| self.age(known) >= self.age(&finished)) {
            self.insert(key, Entry { fingerprint, finished: Some(finished) });
        }
        self.expire();
    }

    /// Returns the records of the keys that are kept, with their present ages. They can replace all
    /// stored records.
    pub fn records(&self) -> impl Iterator<Item = Record> {
        self.entries.iter().filter_map(|(key, entry)| {
            let finished = entry.finished.as_ref()?;
            Some(Record {
                key: key.clone(),
                fingerprint: entry.fingerprint,
                answer: finished.answer.clone(),
                stamp: Some(self.stamp(finished)),
            })
        })
    }

    /// Moves the clock to the time of a restored record. Returns when its key was finished, or
    /// `None` if the record has the times of another clock.
    fn adopt(&mut self, stamp: Stamp) -> Option<Instant> {
        // The wall clock and the running time cannot be compared.
        if self.config.wall_clock != (stamp.clock_id == WALL_CLOCK) {
            return None;
        }
        let clock = &mut self.inherited.now;
        if self.config.wall_clock {
            return Some(stamp.finished_at.min(*clock));
        }
        // The first restored record determines the clock.
        let clock_id = *self.clock_id.get_or_insert(stamp.clock_id);
        if clock_id != stamp.clock_id {
            return None;
        }
        *clock = stamp.written_at.max(*clock);
        self.restored_until = self.restored_until.max(stamp.written_at);
        // The clock may have run on since the newest record. That time does not add to the age of
        // this key, so the key is shifted by it.
        Some(stamp.finished_at + clock.saturating_duration_since(self.restored_until))
    }

    /// Gives the clock an id, unless it continues that of an earlier generation.
    fn ensure_clock_id(&mut self, now: Instant, key: &[u8]) {
        if self.clock_id.is_none() {
            let id = self.id_from_keys().unwrap_or_else(|| fingerprint(now.as_nanos(), key));
            self.clock_id = Some(id);
        }
    }

    /// Returns an id for a clock whose restored records had none.
    fn id_from_keys(&self) -> Option<u64> {
        let (_, key) = self.inherited.keys.first().or_else(|| self.local.keys.first())?;
        Some(fingerprint(0, key))
    }

    /// Returns the times for the record of a key, by the clock that the next generation continues.
    fn stamp(&self, finished: &Finished) -> Stamp {
        let own_id = self.clock_id.or_else(|| self.id_from_keys());
        let clock_id = own_id.filter(|_| !self.config.wall_clock).unwrap_or(WALL_CLOCK);
        let written_at = self.inherited.now;
        let finished_at = Instant::from_nanos(written_at.as_nanos() - self.age(finished));
        Stamp { clock_id, finished_at, written_at }
    }

    /// Returns the nanoseconds since a key was finished.
    const fn age(&self, finished: &Finished) -> u64 {
        let timeline = if finished.is_inherited { &self.inherited } else { &self.local };
        timeline.now.as_nanos().saturating_sub(finished.at.as_nanos())
    }

    /// Advances both clocks to `now`, and drops the keys whose retention has ended.
    fn advance(&mut self, now: Instant) {
        // The clocks begin at 0 with the first call, or are the wall clock.
        let origin = if self.config.wall_clock { Instant::default() } else { now };
        let last_now = self.last_now.unwrap_or(origin);
        self.last_now = Some(last_now.max(now));
        let elapsed = now.saturating_duration_since(last_now);
        self.inherited.now = self.inherited.now + elapsed;
        self.local.now = self.local.now + elapsed;
        self.expire();
    }

    fn expire(&mut self) {
        let retention = self.config.retention;
        while let Some(key) =
            self.inherited.expired(retention).or_else(|| self.local.expired(retention))
        {
            self.remove(&key);
        }
    }

    fn insert(&mut self, key: Bytes, entry: Entry) {
        self.remove(&key);
        self.bytes += key.len();
        if let Some(finished) = &entry.finished {
            self.bytes += finished.answer.len();
            self.timeline(finished).keys.insert((finished.at, key.clone()));
        }
        self.entries.insert(key, entry);
    }

    fn remove(&mut self, key: &[u8]) {
        let Some((key, entry)) = self.entries.remove_entry(key) else { return };
        self.bytes -= key.len();
        if let Some(finished) = entry.finished {
            self.bytes -= finished.answer.len();
            self.timeline(&finished).keys.remove(&(finished.at, key));
        }
    }

    const fn timeline(&mut self, finished: &Finished) -> &mut Timeline {
        if finished.is_inherited { &mut self.inherited } else { &mut self.local }
    }
}

impl Default for Config {
    fn default() -> Self {
        let retention = Duration::from_secs(24 * 60 * 60);
        Self { retention, max_keys: 1_000_000, max_bytes: 256 << 20, wall_clock: false }
    }
}

#[cfg(feature = "serde")]
quorate_core::serde_settings! {
    Config,
    defaults: Self::default(),
    check: quorate_core::settings::always_valid,
    readable { retention: Duration }
    plain { max_keys: usize, max_bytes: usize, wall_clock: bool }
}

#[derive(Clone, Debug, Eq, PartialEq)]
struct Entry {
    fingerprint: u64,
    /// `None` while the key is in flight.
    finished: Option<Finished>,
}

#[derive(Clone, Debug, Eq, PartialEq)]
struct Finished {
    answer: Bytes,
    /// The time by the clock of its timeline.
    at: Instant,
    is_inherited: bool,
}

/// A clock, and the keys whose retention it measures.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
struct Timeline {
    now: Instant,
    /// The keys, ordered by the time at which they were finished.
    keys: BTreeSet<(Instant, Bytes)>,
}

impl Timeline {
    /// Returns the oldest key, if its retention has ended.
    fn expired(&self, retention: Duration) -> Option<Bytes> {
        let (finished_at, key) = self.keys.first()?;
        let age = self.now.saturating_duration_since(*finished_at);
        if age >= retention { Some(key.clone()) } else { None }
    }
}

/// The id of the clock that all receivers with [`Config::wall_clock`] share.
const WALL_CLOCK: u64 = 0;
