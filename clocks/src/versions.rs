//! Versioned values: reads at a past time, until the old versions are collected.

// Each key has a chain of versions. The collector only visits keys whose chain has garbage.

mod chain;
mod revisions;
#[cfg(feature = "serde")]
mod serde_form;

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::fmt;
use std::ops::RangeBounds;

use thiserror::Error;

use self::chain::Chain;
use crate::Timestamp;

pub use self::revisions::{
    Batch, Change, CompactError, Compaction, ReadError, Revision, RevisionEntry, RevisionStore,
};

/// A map that keeps the past values of its keys, by [`Timestamp`].
///
/// A snapshot is only a timestamp, and costs nothing. Never collect beyond the oldest timestamp
/// that is still read.
///
/// Reads are repeatable if every write has a later timestamp than all reads before it. Transactions
/// that cannot guarantee this must check [`newest`](Self::newest).
///
/// ```text
/// key k     2:v   4:w   6:deleted          collect(4) drops 2:v
/// reads       at 3: v   at 5: w   at 6: -   collect(7) drops all
/// ```
///
/// The *mark* is the earliest time that can still be read.
///
/// The cost of a collection depends on the amount of garbage, not on the number of keys. In return,
/// each key that has garbage is stored a second time, in the collector's list.
///
/// Source: Reed, "Naming and Synchronization in a Decentralized Computer System" (1978), for
/// versions by time; etcd's `mvcc` for the semantics of revisions.
///
/// # Examples
///
/// ```
/// use quorate_clocks::{Timestamp, VersionedStore};
///
/// let at = Timestamp::from_u64;
/// let mut store = VersionedStore::default();
/// store.put_at("k", at(2), "v")?;
/// store.delete_at("k", at(4))?;
/// assert_eq!(store.get_at("k", at(3))?, Some((at(2), &"v")));
/// assert_eq!(store.get_at("k", at(4))?, None);
/// assert!(store.put_at("k", at(3), "too late").is_err());
/// store.collect(at(4));
/// assert!(store.get_at("k", at(3)).is_err());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct VersionedStore<K, V> {
    chains: BTreeMap<K, Chain<Timestamp, V>>,
    /// Keys with garbage, each with the smallest mark at which some of it can be dropped.
    due: BTreeSet<(Timestamp, K)>,
    mark: Timestamp,
}

/// The error for a write that is older than the newest version of its key, or than the mark. The
/// store is unchanged: write at a later time.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[error("a write at {at} is too old: the newest is at {newest}")]
pub struct WriteTooOld {
    /// The time of the write.
    pub at: Timestamp,
    /// The write must be later than this: the time of the newest version, or the last time before
    /// the mark if that is later.
    pub newest: Timestamp,
}

/// The error for a read at a time whose versions were collected. Read at or after the mark.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[error("cannot read at {asked}: versions before {mark} were dropped")]
pub struct Compacted {
    /// The time of the read.
    pub asked: Timestamp,
    /// The earliest time that can be read.
    pub mark: Timestamp,
}

/// The result of a collection.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Collected {
    /// The number of dropped versions, including deletions.
    pub versions: usize,
    /// The number of deleted keys that were dropped.
    pub keys: usize,
    /// The size of the dropped versions in the store, in bytes. Memory that values own elsewhere is
    /// not counted.
    pub bytes: usize,
    /// Whether garbage is left for another call.
    pub has_more: bool,
}

impl<K: Clone + Ord, V> VersionedStore<K, V> {
    /// Writes `value` to a key. Takes O(log n) time.
    ///
    /// # Errors
    ///
    /// [`WriteTooOld`] if `at` is not after the key's newest version, or is before the mark.
    pub fn put_at(&mut self, key: K, at: Timestamp, value: V) -> Result<(), WriteTooOld> {
        self.write(key, at, Some(value))
    }

    /// Deletes a key, which need not exist. Takes O(log n) time.
    ///
    /// # Errors
    ///
    /// [`WriteTooOld`] if `at` is not after the key's newest version, or is before the mark.
    pub fn delete_at(&mut self, key: K, at: Timestamp) -> Result<(), WriteTooOld> {
        self.write(key, at, None)
    }

    fn write(&mut self, key: K, at: Timestamp, value: Option<V>) -> Result<(), WriteTooOld> {
        if at < self.mark {
            let before = self.mark.previous().unwrap_or(self.mark);
            let newest = self.newest(&key).map_or(before, |newest| newest.max(before));
            return Err(WriteTooOld { at, newest });
        }
        let Some(chain) = self.chains.get_mut(&key) else {
            let chain = Chain::new(at, value);
            self.due.extend(chain.due(Timestamp::next).map(|due| (due, key.clone())));
            self.chains.insert(key, chain);
            return Ok(());
        };
        let newest = chain.newest().0;
        if at <= newest {
            return Err(WriteTooOld { at, newest });
        }
        let had_garbage = chain.due(Timestamp::next).is_some();
        chain.push(at, value);
        if !had_garbage {
            self.due.extend(chain.due(Timestamp::next).map(|due| (due, key)));
        }
        Ok(())
    }

    /// Returns the value of a key at a time, and when it was written. Takes O(log n) time, without
    /// allocation.
    ///
    /// # Errors
    ///
    /// [`Compacted`] if `at` is before the mark.
    pub fn get_at<Q>(&self, key: &Q, at: Timestamp) -> Result<Option<(Timestamp, &V)>, Compacted>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        self.check(at)?;
        Ok(self.chains.get(key).and_then(|chain| held(chain.at(at)?)))
    }

    /// Returns the keys that had a value at a time, in order, with that value and when it was
    /// written. Each key is visited once, regardless of its number of versions.
    ///
    /// # Errors
    ///
    /// [`Compacted`] if `at` is before the mark.
    ///
    /// # Panics
    ///
    /// If the range ends before it begins.
    pub fn range_at<Q>(
        &self,
        range: impl RangeBounds<Q>,
        at: Timestamp,
    ) -> Result<impl DoubleEndedIterator<Item = (&K, Timestamp, &V)>, Compacted>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        self.check(at)?;
        let chains = self.chains.range(range);
        Ok(chains.filter_map(move |(key, chain)| {
            let (written, value) = held(chain.at(at)?)?;
            Some((key, written, value))
        }))
    }

    /// Returns the time of the last write or deletion of a key. A transaction that has read the key
    /// compares it with the time of its read.
    #[must_use]
    pub fn newest<Q>(&self, key: &Q) -> Option<Timestamp>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        self.chains.get(key).map(|chain| chain.newest().0)
    }

    /// Returns all stored versions of a key, oldest first. `None` stands for a deletion.
    pub fn history<Q>(&self, key: &Q) -> impl DoubleEndedIterator<Item = (Timestamp, Option<&V>)>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        let versions = self.chains.get(key).into_iter().flat_map(Chain::iter);
        versions.map(|(at, value)| (*at, value.as_ref()))
    }

    /// Raises the mark, and drops all versions that no read at or after it sees. A lower mark than
    /// the current one has no effect. Takes O(g log n) time for g keys with garbage.
    pub fn collect(&mut self, mark: Timestamp) -> Collected {
        self.raise_mark(mark);
        self.collect_some(usize::MAX)
    }

    /// Raises the mark, so that earlier reads fail. Drops no versions.
    pub fn raise_mark(&mut self, mark: Timestamp) {
        self.mark = self.mark.max(mark);
    }

    /// Drops the garbage of at most `max_keys` keys.
    pub fn collect_some(&mut self, max_keys: usize) -> Collected {
        let mut keys = Vec::new();
        while keys.len() < max_keys && self.has_garbage() {
            keys.extend(self.due.pop_first().map(|(_, key)| key));
        }
        let mut collected = Collected { has_more: self.has_garbage(), ..Collected::default() };
        let mark = self.mark;
        let mut due = Vec::new();
        let mut collect = |key: K, chain: &mut Chain<Timestamp, V>| {
            collected.versions += chain.collect(mark);
            collected.keys += usize::from(chain.is_empty());
            due.extend(chain.due(Timestamp::next).map(|at| (at, key)));
            !chain.is_empty()
        };
        if self.chains.len() < keys.len() * WORTH_A_PASS {
            // The keys are sorted by time first, so they must be sorted again.
            keys.sort();
            let mut keys = keys.into_iter().peekable();
            self.chains.retain(|key, chain| match keys.next_if_eq(key) {
                Some(key) => collect(key, chain),
                None => true,
            });
        } else {
            for key in keys {
                if let btree_map::Entry::Occupied(mut entry) = self.chains.entry(key) {
                    let key = entry.key().clone();
                    if !collect(key, entry.get_mut()) {
                        entry.remove();
                    }
                }
            }
        }
        self.due.extend(due);
        collected.bytes = collected.versions * size_of::<(Timestamp, Option<V>)>();
        collected
    }

    fn has_garbage(&self) -> bool {
        self.due.first().is_some_and(|(due, _)| *due <= self.mark)
    }

    /// Returns the earliest time that can be read.
    #[must_use]
    #[doc(alias = "safe point")]
    pub const fn low_water_mark(&self) -> Timestamp {
        self.mark
    }

    const fn check(&self, asked: Timestamp) -> Result<(), Compacted> {
        if asked.as_u64() < self.mark.as_u64() {
            return Err(Compacted { asked, mark: self.mark });
        }
        Ok(())
    }
}

impl fmt::Display for Collected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { versions, keys, bytes, has_more } = self;
        let more = if *has_more { ", more is left" } else { "" };
        write!(f, "{versions} versions, {keys} keys, {bytes} bytes{more}")
    }
}

fn held<V>((written, value): &(Timestamp, Option<V>)) -> Option<(Timestamp, &V)> {
    Some((*written, value.as_ref()?))
}

impl<K, V> Default for VersionedStore<K, V> {
    fn default() -> Self {
        Self { chains: BTreeMap::new(), due: BTreeSet::new(), mark: Timestamp::MIN }
    }
}

/// If at least one in this many keys has garbage, one pass over all keys is faster than looking up
/// each.
const WORTH_A_PASS: usize = 8;
