//! Versions by revision: one counter for the whole store, as in etcd.

mod batch;
#[cfg(feature = "serde")]
mod serde_form;

use std::borrow::Borrow;
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::ops::RangeBounds;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire};
use thiserror::Error;

pub use self::batch::Batch;
use super::chain::Chain;

/// A map that keeps the past values of its keys, by revision.
///
/// ```text
/// batch   revision   changes
/// put k=v     2      2.0 put k        create 2, mod 2, version 1
/// put k=w     3      3.0 put k        create 2, mod 3, version 2
///   del j            3.1 delete j
/// del k       4      4.0 delete k
/// put k=x     5      5.0 put k        create 5, mod 5, version 1
/// ```
///
/// # Examples
///
/// ```
/// use quorate_clocks::{Revision, RevisionStore};
///
/// let mut store = RevisionStore::default();
/// let mut batch = store.begin();
/// batch.put("k", "v");
/// batch.put("j", "u");
/// let first = batch.commit()?;
/// assert_eq!(first, Revision(2));
/// let mut batch = store.begin();
/// batch.delete("k");
/// batch.commit()?;
/// let entry = store.get_at("k", first)?.expect("the key has a value");
/// assert_eq!((*entry.value, entry.version), ("v", 1));
/// assert_eq!(store.changes(first)?.count(), 3); // for watchers
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct RevisionStore<K, V> {
    // The names of these fields are in the snapshots of a `ConsistentCore`, and never change.
    chains: BTreeMap<K, Chain<Revision, Written<V>>>,
    /// The changes since `compacted`: revision, position in the batch, and key. Watchers read them,
    /// and the collector finds garbage with them.
    changes: VecDeque<(Revision, u32, K)>,
    current: Revision,
    compacted: Revision,
}

/// The number of a batch. An empty store has revision 1, so the first batch has revision 2.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Revision(pub u64);

/// A value, its create revision and its version. It has no names, which a snapshot would repeat.
#[derive(Clone, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
struct Written<V>(V, Revision, u64);

/// A value with its revisions.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct RevisionEntry<'a, V> {
    /// The value.
    pub value: &'a V,
    /// The revision that created the key. A write after a deletion creates it again.
    pub create_revision: Revision,
    /// The revision of this value.
    pub mod_revision: Revision,
    /// The number of writes since the key was created. The first one has version 1.
    pub version: u64,
}

/// A write or deletion of a key.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Change<'a, K, V> {
    /// The revision of the batch.
    pub revision: Revision,
    /// The position of the change in its batch, from 0.
    pub sub: u32,
    /// The key.
    pub key: &'a K,
    /// The new value, or `None` if the key was deleted.
    pub entry: Option<RevisionEntry<'a, V>>,
}

/// Why a revision cannot be read.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum ReadError {
    /// The revision was compacted. Read at or after the mark. A watcher must read all keys again.
    #[error("cannot read revision {asked}: revisions before {compacted} were compacted")]
    Compacted {
        /// The revision of the read.
        asked: Revision,
        /// The earliest revision that can be read.
        compacted: Revision,
    },
    /// The revision does not exist yet. Wait, or read from a replica that has it.
    #[error("cannot read revision {asked}: the newest is {current}")]
    Future {
        /// The revision of the read.
        asked: Revision,
        /// The newest revision.
        current: Revision,
    },
}

/// Why a store was not compacted. It is unchanged.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum CompactError {
    /// The store was already compacted up to this revision or a later one.
    #[error("revisions before {compacted} are compacted already")]
    AlreadyCompacted {
        /// The earliest revision that can be read.
        compacted: Revision,
    },
    /// The revision does not exist yet.
    #[error("cannot compact at revision {at}: the newest is {current}")]
    Future {
        /// The revision of the compaction.
        at: Revision,
        /// The newest revision.
        current: Revision,
    },
}

/// The result of a compaction.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Compaction {
    /// The number of dropped versions, including deletions.
    pub versions: usize,
    /// The number of deleted keys that were dropped.
    pub keys: usize,
}

impl<K: Clone + Ord, V> RevisionStore<K, V> {
    /// Begins a batch of changes.
    pub const fn begin(&mut self) -> Batch<'_, K, V> {
        Batch::new(self)
    }

    /// Returns the value of a key at a revision. Takes O(log n) time, without allocation.
    ///
    /// # Errors
    ///
    /// [`ReadError`] if the revision was compacted, or does not exist yet.
    pub fn get_at<Q>(
        &self,
        key: &Q,
        at: Revision,
    ) -> Result<Option<RevisionEntry<'_, V>>, ReadError>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        self.check(at)?;
        Ok(self.chains.get(key).and_then(|chain| entry(chain.at(at)?)))
    }

    /// Returns the keys that had a value at a revision, in order, with that value.
    ///
    /// # Errors
    ///
    /// [`ReadError`] if the revision was compacted, or does not exist yet.
    ///
    /// # Panics
    ///
    /// If the range ends before it begins.
    pub fn range_at<Q>(
        &self,
        range: impl RangeBounds<Q>,
        at: Revision,
    ) -> Result<impl DoubleEndedIterator<Item = (&K, RevisionEntry<'_, V>)>, ReadError>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        self.check(at)?;
        let chains = self.chains.range(range);
        Ok(chains.filter_map(move |(key, chain)| Some((key, entry(chain.at(at)?)?))))
    }

    /// Returns the changes of revision `from` and all later ones, in order, for watchers. If a
    /// batch changed a key several times, only the last change is returned.
    ///
    /// `from` may be the next revision. The result is then empty.
    ///
    /// # Errors
    ///
    /// [`ReadError`] if `from` was compacted, or is later than the next revision.
    pub fn changes(
        &self,
        from: Revision,
    ) -> Result<impl Iterator<Item = Change<'_, K, V>>, ReadError> {
        if Some(from) != self.current.0.checked_add(1).map(Revision) {
            self.check(from)?;
        }
        let start = self.changes.partition_point(|(revision, ..)| *revision < from);
        Ok(self.changes.range(start..).map(|(revision, sub, key)| {
            let written = self.chains.get(key).and_then(|chain| chain.at(*revision));
            Change { revision: *revision, sub: *sub, key, entry: written.and_then(entry) }
        }))
    }

    /// Drops all versions that no read at or after `at` sees. Takes O(c log n) time for c changes
    /// before `at`.
    ///
    /// # Errors
    ///
    /// [`CompactError`] if `at` was compacted before, or does not exist yet.
    pub fn compact(&mut self, at: Revision) -> Result<Compaction, CompactError> {
        if self.current < at {
            return Err(CompactError::Future { at, current: self.current });
        }
        if at <= self.compacted {
            return Err(CompactError::AlreadyCompacted { compacted: self.compacted });
        }
        self.compacted = at;
        let mut done = Compaction::default();
        // Versions that were replaced at `at` itself are garbage too. The changes at `at` stay
        // readable for watchers.
        let end = self.changes.partition_point(|(revision, ..)| *revision <= at);
        let first_kept = self.changes.partition_point(|(revision, ..)| *revision < at);
        for (_, _, key) in self.changes.range(..end) {
            let Some(chain) = self.chains.get_mut(key) else { continue };
            done.versions += chain.collect(at);
            if chain.is_empty() {
                self.chains.remove(key);
                done.keys += 1;
            }
        }
        self.changes.drain(..first_kept);
        Ok(done)
    }

    /// Raises the newest revision to `revision` without a change, unless it is higher already.
    ///
    /// Call it after a restore from a backup, so that the revisions of lost batches are not used
    /// again. Reads at the skipped revisions see the state before them.
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate_clocks::{Revision, RevisionStore};
    ///
    /// let mut store = RevisionStore::default();
    /// store.skip_to(Revision(1000));
    /// store.skip_to(Revision(5));
    /// let mut batch = store.begin();
    /// batch.put("k", "v");
    /// assert_eq!(batch.commit()?, Revision(1001));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias = "bump revision")]
    pub fn skip_to(&mut self, revision: Revision) {
        self.current = self.current.max(revision);
    }

    /// Returns the newest revision.
    #[must_use]
    pub const fn current(&self) -> Revision {
        self.current
    }

    /// Returns the earliest revision that can be read.
    #[must_use]
    #[doc(alias = "compact revision")]
    pub const fn low_water_mark(&self) -> Revision {
        self.compacted
    }

    fn check(&self, asked: Revision) -> Result<(), ReadError> {
        if self.current < asked {
            return Err(ReadError::Future { asked, current: self.current });
        }
        if asked < self.compacted {
            return Err(ReadError::Compacted { asked, compacted: self.compacted });
        }
        Ok(())
    }

    /// Applies one change. Returns `false` if it deletes a key that does not exist.
    fn apply(&mut self, revision: Revision, key: &K, value: Option<V>) -> bool {
        let before = self.chains.get(key).and_then(|chain| chain.newest().1.as_ref());
        if before.is_none() && value.is_none() {
            return false;
        }
        let (create_revision, version) =
            before.map_or((revision, 1), |Written(_, created, version)| (*created, version + 1));
        let written = value.map(|value| Written(value, create_revision, version));
        match self.chains.get_mut(key) {
            Some(chain) => chain.push(revision, written),
            None => _ = self.chains.insert(key.clone(), Chain::new(revision, written)),
        }
        true
    }
}

fn entry<V>(version: &(Revision, Option<Written<V>>)) -> Option<RevisionEntry<'_, V>> {
    let (mod_revision, written) = version;
    let Written(value, create_revision, version) = written.as_ref()?;
    let create_revision = *create_revision;
    let mod_revision = *mod_revision;
    let version = *version;
    Some(RevisionEntry { value, create_revision, mod_revision, version })
}

impl<K, V> Default for RevisionStore<K, V> {
    fn default() -> Self {
        Self {
            chains: BTreeMap::new(),
            changes: VecDeque::new(),
            current: Revision(1),
            compacted: Revision(0),
        }
    }
}

/// Eight bytes, big-endian. The bytes sort as the revisions do.
impl Wire for Revision {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64(self.0);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self(input.try_get_u64()?))
    }
}

quorate_core::id_from_str!(Revision, "");

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// `3.1 delete j`, or `3.0 put k=v`.
impl<K: fmt::Display, V: fmt::Display> fmt::Display for Change<'_, K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { revision, sub, key, entry } = self;
        match entry {
            Some(entry) => write!(f, "{revision}.{sub} put {key}={}", entry.value),
            None => write!(f, "{revision}.{sub} delete {key}"),
        }
    }
}
