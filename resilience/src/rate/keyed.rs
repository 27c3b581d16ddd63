//! A rate limit for each key, such as a user, an address or a tenant.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
#[expect(clippy::disallowed_types, reason = "it is never iterated")]
use std::collections::HashMap;
use std::collections::binary_heap::PeekMut;
use std::fmt;
use std::hash::{BuildHasherDefault, DefaultHasher, Hash, Hasher};
use std::marker::PhantomData;

use quorate_core::Instant;
use thiserror::Error;

use super::gcra::Pace;
use super::{NotUntil, Quota, same_fraction};
use crate::ConfigError;
use crate::config::within;
use crate::sync::{AtomicU64, Mutex, Ordering};

/// A [`Gcra`](super::Gcra) for each key, all with the same quota.
///
/// A check locks one of 64 mutexes. Each key takes about 50 bytes, regardless of its length. Two
/// keys share their cells if their 64-bit hashes are equal. With a million keys, the probability
/// that any two of them do is 1 in 37 million.
///
/// Only a hash and a time are stored for each key. Once the time has passed, the key has all its
/// cells again, and its entry is reused when a new key needs room. No cleanup task is needed.
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use quorate_resilience::Instant;
/// use quorate_resilience::rate::{Keyed, Quota};
///
/// let quota = Quota::new(10, Duration::from_secs(1), 1)?;
/// let limits = Keyed::<str>::new(quota, 100_000, 0x5eed)?;
/// let now = Instant::default(); // of your clock
/// assert!(limits.check(now, "ada", 1).is_ok());
/// assert!(limits.check(now, "ada", 1).is_err());
/// assert!(limits.check(now, "bob", 1).is_ok());
/// # Ok::<(), quorate_resilience::ConfigError>(())
/// ```
pub struct Keyed<K: ?Sized> {
    pub(super) pace: Pace,
    /// A hasher to which the seed has been written.
    hasher: DefaultHasher,
    max_keys: u64,
    /// The number of keys, including those that are being inserted.
    count: AtomicU64,
    /// The earliest time at which an entry can be reused, in ticks. It saves searches while the
    /// limit is full.
    full_until: AtomicU64,
    parts: Box<[Mutex<Part>]>,
    keys: PhantomData<fn(&K)>,
}

/// Why no cells were taken for a key.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum KeyedError {
    /// The key has not enough cells now.
    #[error(transparent)]
    NotUntil(#[from] NotUntil),
    /// The key is new, and `max_keys` other keys have not got all their cells back yet. The caller
    /// decides whether to admit the request. A greater `max_keys` makes this error rarer.
    #[error("there are too many keys")]
    Full,
}

impl<K: Hash + ?Sized> Keyed<K> {
    /// Makes a limit of `quota` for each of up to `max_keys` keys.
    ///
    /// An attacker who knows the `seed` can find keys with equal hashes. If keys come from
    /// untrusted clients, use a secret random seed.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if `max_keys` is 0.
    pub fn new(quota: Quota, max_keys: u32, seed: u64) -> Result<Self, ConfigError> {
        within("max_keys", max_keys, 1_u32, u32::MAX)?;
        let mut hasher = DefaultHasher::new();
        hasher.write_u64(seed);
        let pace = Pace::new(quota);
        let part = |_| Mutex::new(Part { usual_tolerance: pace.tolerance, ..Part::default() });
        Ok(Self {
            pace,
            hasher,
            max_keys: max_keys.into(),
            count: AtomicU64::new(0),
            full_until: AtomicU64::new(0),
            parts: (0..PARTS).map(part).collect(),
            keys: PhantomData,
        })
    }

    /// Takes `cells` of `key` if it has enough now.
    ///
    /// # Errors
    ///
    /// [`KeyedError::NotUntil`] if there are not enough, and [`KeyedError::Full`] if there is no
    /// room for a new key. No cells are taken then.
    pub fn check(&self, now: Instant, key: &K, cells: u32) -> Result<(), KeyedError> {
        self.check_hash(now, self.hash_of(key), self.pace, cells).map(drop)
    }

    /// Takes `cells` of the key with `hash`. If there is no room for a new key, it replaces the key
    /// that lacks the fewest cells.
    #[cold]
    pub(super) fn check_evicting(
        &self,
        now: Instant,
        hash: u64,
        pace: Pace,
        cells: u32,
    ) -> Result<u64, NotUntil> {
        loop {
            match self.check_hash(now, hash, pace, cells) {
                Ok(arrival) => return Ok(arrival),
                Err(KeyedError::NotUntil(error)) => return Err(error),
                Err(KeyedError::Full) => self.evict(),
            }
        }
    }

    #[inline]
    pub(super) fn hash_of(&self, key: impl Hash) -> u64 {
        let mut hasher = self.hasher.clone();
        key.hash(&mut hasher);
        hasher.finish()
    }

    /// Takes `cells` at `pace`, which has the ticks of this table. Returns the new arrival.
    #[inline(always)]
    pub(super) fn check_hash(
        &self,
        now: Instant,
        hash: u64,
        pace: Pace,
        cells: u32,
    ) -> Result<u64, KeyedError> {
        let now = pace.ticks(now);
        if let Some(arrival) = self.part_of(hash).lock().arrival_at(pace, hash, now) {
            *arrival = pace.take(*arrival, now, cells, 0)?;
            return Ok(*arrival);
        }
        self.check_new_key(now, hash, pace, cells)
    }

    /// Chooses by bits in the middle, because a hash table uses the lowest and the highest.
    #[inline]
    fn part_of(&self, hash: u64) -> &Mutex<Part> {
        &self.parts[usize::from(hash.to_le_bytes()[4]) % PARTS]
    }

    /// The slow path of `check_hash`. `now` is in ticks.
    #[inline(never)]
    fn check_new_key(
        &self,
        now: u64,
        hash: u64,
        pace: Pace,
        cells: u32,
    ) -> Result<u64, KeyedError> {
        let next = pace.take(0, now, cells, 0)?;
        self.make_room(now)?;
        let mut part = self.part_of(hash).lock();
        if let Some(arrival) = part.arrival_at(pace, hash, now) {
            // Another thread has inserted the same key in the meantime.
            self.count.fetch_sub(1, Ordering::Relaxed);
            *arrival = pace.take(*arrival, now, cells, 0)?;
            return Ok(*arrival);
        }
        part.arrivals.insert(hash, next);
        part.order.push(Reverse((next, hash)));
        if pace.tolerance != part.usual_tolerance {
            part.tolerances.insert(hash, pace.tolerance);
        }
        Ok(next)
    }

    /// Counts one more key. If there are `max_keys` already, this removes one whose time has
    /// passed.
    fn make_room(&self, now: u64) -> Result<(), KeyedError> {
        let relaxed = Ordering::Relaxed;
        let more = |count| (count < self.max_keys).then_some(count + 1);
        if self.count.try_update(relaxed, relaxed, more).is_ok() {
            return Ok(());
        }
        if now < self.full_until.load(relaxed) {
            return Err(KeyedError::Full);
        }
        // A key that another thread is inserting is not in its part yet. It has taken at least one
        // cell, so its entry cannot be reused before the time that one cell takes.
        let mut earliest = self.pace.take(0, now, 1, 0)?;
        for part in &self.parts {
            match part.lock().drop_passed(now) {
                Ok(()) => return Ok(()),
                Err(next) => earliest = earliest.min(next),
            }
        }
        self.full_until.store(earliest, relaxed);
        Err(KeyedError::Full)
    }

    /// Removes the key with the earliest arrival, unless another thread changes it first.
    #[cold]
    fn evict(&self) {
        let arrivals = self.parts.iter().filter_map(|part| Some((part, part.lock().earliest()?)));
        let Some((part, arrival)) = arrivals.min_by_key(|&(_, arrival)| arrival) else { return };

        let dropped = part.lock().drop_passed(arrival);
        if dropped.is_ok() {
            self.count.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

/// The output leaves out the hasher, whose state reveals the seed, and the hashes of the keys.
impl<K: ?Sized> fmt::Debug for Keyed<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keyed")
            .field("pace", &self.pace)
            .field("max_keys", &self.max_keys)
            .field("count", &self.count)
            .finish_non_exhaustive()
    }
}

/// A part of the keys, chosen by their hashes.
#[derive(Debug, Default)]
struct Part {
    /// When each key has all its cells again, by the hash of the key.
    arrivals: ByHash,
    /// Each key once, with an arrival that it has had. The heap is corrected when the key comes to
    /// its top.
    order: BinaryHeap<Reverse<(u64, u64)>>,
    /// The tolerance of each key's last check. It stays empty while all have the usual one.
    tolerances: ByHash,
    usual_tolerance: u64,
}

#[expect(clippy::disallowed_types, reason = "it is never iterated")]
type ByHash = HashMap<u64, u64, BuildHasherDefault<Hashed>>;

impl Part {
    /// Returns the arrival of a known key. If its last check had another pace, the key keeps the
    /// fraction of its burst that it has used.
    #[inline]
    fn arrival_at(&mut self, pace: Pace, hash: u64, now: u64) -> Option<&mut u64> {
        if pace.tolerance != self.usual_tolerance || !self.tolerances.is_empty() {
            self.set_tolerance(hash, pace.tolerance, now);
        }
        self.arrivals.get_mut(&hash)
    }

    #[cold]
    fn set_tolerance(&mut self, hash: u64, tolerance: u64, now: u64) {
        let Some(arrival) = self.arrivals.get_mut(&hash) else { return };
        let former = self.tolerances.insert(hash, tolerance).unwrap_or(self.usual_tolerance);
        if former != tolerance {
            *arrival = now + same_fraction(arrival.saturating_sub(now), former, tolerance);
        }
    }

    /// Removes a key whose arrival has passed. If there is none, this returns a time before which
    /// there will be none.
    ///
    /// Keys that were checked since the last call may each need a step. Otherwise one step is
    /// enough.
    fn drop_passed(&mut self, now: u64) -> Result<(), u64> {
        while let Some(mut first) = self.order.peek_mut() {
            let Reverse((known, hash)) = *first;
            if now < known {
                return Err(known);
            }
            let arrival = self.arrivals.get(&hash).copied().unwrap_or_default();
            if arrival <= now {
                PeekMut::pop(first);
                self.arrivals.remove(&hash);
                self.tolerances.remove(&hash);
                return Ok(());
            }
            *first = Reverse((arrival, hash));
        }
        Err(u64::MAX)
    }

    /// Returns the earliest arrival of all keys, and corrects the top of the heap on the way.
    fn earliest(&mut self) -> Option<u64> {
        loop {
            let mut first = self.order.peek_mut()?;
            let Reverse((known, hash)) = *first;
            let arrival = self.arrivals.get(&hash).copied().unwrap_or_default();
            if arrival == known {
                return Some(arrival);
            }
            *first = Reverse((arrival, hash));
        }
    }
}

/// A hasher for values that are hashes already. It returns them unchanged.
#[derive(Debug, Default)]
struct Hashed(u64);

impl Hasher for Hashed {
    #[inline]
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = self.0 << 8 | u64::from(*byte);
        }
    }

    #[inline]
    fn write_u64(&mut self, hash: u64) {
        self.0 = hash;
    }
}

const PARTS: usize = 64;
