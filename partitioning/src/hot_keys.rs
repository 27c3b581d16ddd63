//! Finds the keys that are requested most, in bounded memory.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;

use bytes::Bytes;

/// Counts keys with a fixed number of counters, the `capacity`.
///
/// After `n` observations, every key that was observed more than `n / capacity` times has a
/// counter. No count is too high by more than `n / capacity`. An observation takes O(log capacity)
/// time. At most `capacity` keys are in memory.
///
/// Source: Metwally, Agrawal and El Abbadi, "Efficient Computation of Frequent and Top-k Elements
/// in Data Streams" (2005), Space-Saving.
///
/// # Examples
///
/// ```
/// use std::num::NonZeroUsize;
/// use quorate_partitioning::HotKeys;
///
/// let mut keys = HotKeys::new(NonZeroUsize::new(10).expect("the number is not 0"));
/// for number in 0..1_000_u32 {
///     keys.observe(b"celebrity");
///     keys.observe(&number.to_be_bytes());
/// }
/// let first = keys.top().next().expect("keys were observed");
/// assert_eq!(first.key, "celebrity");
/// assert!(1_000 <= first.count && first.count - first.error <= 1_000);
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct HotKeys {
    capacity: NonZeroUsize,
    /// The count and the error of each key.
    counters: BTreeMap<Bytes, (u64, u64)>,
    /// The counts and their keys, so that the lowest count is found quickly.
    order: BTreeSet<(u64, Bytes)>,
}

/// An estimate of how often a key was observed: at least `count - error` and at most `count` times.
#[derive(Clone, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct HotKey {
    /// The key.
    pub key: Bytes,
    /// The highest possible number of observations.
    pub count: u64,
    /// The amount by which `count` may be too high.
    pub error: u64,
}

impl HotKeys {
    /// Makes a `HotKeys` with `capacity` counters. Use about ten times the number of keys that you
    /// want to find.
    #[must_use]
    pub const fn new(capacity: NonZeroUsize) -> Self {
        Self { capacity, counters: BTreeMap::new(), order: BTreeSet::new() }
    }

    /// Counts `key`. If all counters are in use, a new key replaces the one with the lowest count,
    /// and continues that count.
    pub fn observe(&mut self, key: &[u8]) {
        let known = self.counters.get_key_value(key).map(|(key, counter)| (key.clone(), *counter));
        let (key, (count, error)) = if let Some((key, (count, error))) = known {
            self.order.remove(&(count, key.clone()));
            (key, (count, error))
        } else {
            let is_full = self.capacity.get() <= self.counters.len();
            let lowest = if is_full { self.order.pop_first() } else { None };
            let count = lowest.map_or(0, |(count, replaced)| {
                self.counters.remove(&replaced);
                count
            });
            (Bytes::copy_from_slice(key), (count, count))
        };
        let count = count.saturating_add(1);
        self.order.insert((count, key.clone()));
        self.counters.insert(key, (count, error));
    }

    /// Returns the keys that have a counter, the highest count first.
    pub fn top(&self) -> impl Iterator<Item = HotKey> {
        self.order.iter().rev().map(|(count, key)| {
            let error = self.counters[key].1;
            HotKey { key: key.clone(), count: *count, error }
        })
    }

    /// Halves all counts, so that old observations count less than new ones. Keys whose count
    /// becomes 0 are removed. Takes O(capacity log capacity) time.
    pub fn decay(&mut self) {
        let halved = std::mem::take(&mut self.counters).into_iter().filter_map(|(key, it)| {
            let count = it.0 / 2;
            let error = it.1.div_ceil(2);
            (0 < count).then_some((key, (count, error.min(count))))
        });
        self.counters = halved.collect();
        let order = self.counters.iter().map(|(key, (count, _))| (*count, key.clone()));
        self.order = order.collect();
    }
}
