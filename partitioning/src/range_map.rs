//! A division of all keys into ranges, and the nodes that hold each range.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::{Bound, RangeInclusive};

use bytes::{Bytes, BytesMut};
use quorate_core::{DecodeError, Wire, varint};
use thiserror::Error;

use crate::placement::PreferenceList;

/// The keys from `start` up to, but without, `end`.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct KeyRange {
    /// The first key. The empty key comes before all others.
    pub start: Bytes,
    /// The first key after the range. `None`: the range has no end.
    pub end: Option<Bytes>,
}

/// Identifies a range. The id of a range must never be used again for another one.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct RangeId(pub u64);

/// Counts the changes of a range. Of two descriptions of a range, the one with the greater numbers
/// is newer.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct RangeEpoch {
    /// Increases when the range is split or merged.
    pub version: u64,
    /// Increases when the nodes of the range change.
    pub replicas: u64,
}

/// A description of a range at one epoch.
#[derive(Clone, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Descriptor {
    /// The id of the range.
    pub id: RangeId,
    /// The keys of the range.
    pub range: KeyRange,
    /// The epoch of this description.
    pub epoch: RangeEpoch,
    /// The nodes that hold the range. The first one leads.
    pub nodes: PreferenceList,
}

/// A division of all keys into ranges. Each key is in exactly one range.
///
/// The process that splits, merges and places ranges keeps the map. Other processes keep a
/// [`RouteCache`](crate::RouteCache).
///
/// With `n` ranges, all methods take O(log n) time, except for [`scan`](Self::scan) and
/// [`iter`](Self::iter).
///
/// ```text
///          split at m                merge
///  [a, z) ------------> [a, m) [m, z) ---> [a, z)
///   @1.1                 @2.1   @2.1        @3.1     epoch: version.replicas
/// ```
///
/// Sources: Chang et al., "Bigtable" (2006), 5.1; the region epochs of `TiKV`.
///
/// # Examples
///
/// ```
/// use quorate_partitioning::{NodeId, RangeId, RangeMap};
///
/// let mut ranges = RangeMap::new(RangeId(1), [NodeId(1), NodeId(2)].into_iter().collect());
/// ranges.split(RangeId(1), b"m", RangeId(2))?;
/// assert_eq!(ranges.locate(b"lamp").id, RangeId(1));
/// assert_eq!(ranges.locate(b"moon").id, RangeId(2));
/// # Ok::<(), quorate_partitioning::SplitError>(())
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
#[doc(alias = "Key-Range Partitions")]
pub struct RangeMap {
    /// The ranges by their first keys. The first range begins with the empty key, and each other
    /// one begins where the previous one ends.
    ranges: BTreeMap<Bytes, Descriptor>,
    starts: BTreeMap<RangeId, Bytes>,
}

/// There is no such range. It never existed, or it was merged into another one.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[error("there is no range {}", .0.0)]
pub struct UnknownRange(pub RangeId);

/// Why a range cannot be split. Nothing has changed.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum SplitError {
    /// There is no such range.
    #[error(transparent)]
    Unknown(#[from] UnknownRange),
    /// The key is outside of the range, or is its first key. Choose another key: none of the two
    /// new ranges may be empty.
    #[error("the key must lie within the range, after its first key")]
    OutOfRange,
    /// Another range has the id of the new one. Choose an id that was never used.
    #[error("the id of the new range is already in use")]
    Taken,
}

/// Why ranges cannot be merged. Nothing has changed.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum MergeError {
    /// There is no such range.
    #[error(transparent)]
    Unknown(#[from] UnknownRange),
    /// The second range does not begin where the first one ends.
    #[error("the first range does not end where the second one begins")]
    NotNeighbours,
    /// The ranges are on different nodes. Move one of them first.
    #[error("different nodes hold the two ranges")]
    NodesDiffer,
}

/// Why descriptors make no [`RangeMap`]. They are incomplete, or from different moments: store all
/// descriptors of a split or a merge in one write.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum RestoreError {
    /// The range has no keys, or does not begin where the previous one ends.
    #[error("range {0} is empty, overlaps another one, or follows a gap")]
    Misplaced(RangeId),
    /// No range is without an end.
    #[error("the ranges do not cover the end of the key space")]
    NoLastRange,
    /// Two ranges have this id.
    #[error("two ranges have the id {0}")]
    Duplicate(RangeId),
    /// A number in the epoch of the range is 0, or above 2^63.
    #[error("the epoch of range {0} is not between 1 and 2^63")]
    Epoch(RangeId),
}

impl KeyRange {
    /// Makes a range of the keys from `start` up to, but without, `end`. It is empty if `end` is
    /// not after `start`.
    pub fn new(start: impl Into<Bytes>, end: impl Into<Bytes>) -> Self {
        Self { start: start.into(), end: Some(end.into()) }
    }

    /// Makes the range of the keys that begin with `prefix`. With an empty one, these are all keys.
    pub fn prefix(prefix: impl Into<Bytes>) -> Self {
        let start = prefix.into();
        // Bytes of 0xff cannot be raised. If there are no others, the range has no end.
        let end = start.iter().rposition(|byte| *byte < u8::MAX).map(|last| {
            let mut end = start[..=last].to_vec();
            end[last] += 1;
            Bytes::from(end)
        });
        Self { start, end }
    }

    /// Returns whether the range contains `key`.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        *self.start <= *key && self.end.as_ref().is_none_or(|end| *key < **end)
    }

    /// Returns whether a key is in both ranges.
    #[must_use]
    pub fn overlaps(&self, other: &Self) -> bool {
        let begins_before =
            |start: &Bytes, end: &Option<Bytes>| end.as_ref().is_none_or(|end| start < end);
        let has_keys = |range: &Self| begins_before(&range.start, &range.end);
        has_keys(self)
            && has_keys(other)
            && begins_before(&self.start, &other.end)
            && begins_before(&other.start, &self.end)
    }
}

impl RangeEpoch {
    /// Returns whether one of the numbers is greater than in `other`, and none is smaller.
    #[must_use]
    pub const fn is_newer(self, other: Self) -> bool {
        other.version <= self.version
            && other.replicas <= self.replicas
            && (other.version < self.version || other.replicas < self.replicas)
    }
}

impl RangeMap {
    /// Makes a map with one range, which has all keys and is held by `nodes`.
    #[must_use]
    pub fn new(id: RangeId, nodes: PreferenceList) -> Self {
        let epoch = RangeEpoch { version: 1, replicas: 1 };
        let all = Descriptor { id, range: KeyRange::default(), epoch, nodes };
        Self {
            ranges: BTreeMap::from([(Bytes::new(), all)]),
            starts: BTreeMap::from([(id, Bytes::new())]),
        }
    }

    /// Makes a map from the items of [`iter`](Self::iter), in any order. All epochs are kept.
    ///
    /// # Errors
    ///
    /// [`RestoreError`], unless each key is in exactly one range, and all ids differ.
    pub fn from_descriptors(
        descriptors: impl IntoIterator<Item = Descriptor>,
    ) -> Result<Self, RestoreError> {
        let mut descriptors: Vec<Descriptor> = descriptors.into_iter().collect();
        descriptors.sort_by(|one, other| one.range.start.cmp(&other.range.start));

        let mut map = Self { ranges: BTreeMap::new(), starts: BTreeMap::new() };
        // The first key that no range has yet. `None`: all keys are covered.
        let mut uncovered = Some(Bytes::new());
        for descriptor in descriptors {
            let Descriptor { id, ref range, epoch, .. } = descriptor;
            if uncovered.as_ref() != Some(&range.start) || !range.contains(&range.start) {
                return Err(RestoreError::Misplaced(id));
            }
            if map.starts.contains_key(&id) {
                return Err(RestoreError::Duplicate(id));
            }
            if !VALID_COUNTS.contains(&epoch.version) || !VALID_COUNTS.contains(&epoch.replicas) {
                return Err(RestoreError::Epoch(id));
            }

            uncovered.clone_from(&range.end);
            map.put(descriptor);
        }

        if uncovered.is_some() {
            return Err(RestoreError::NoLastRange);
        }
        Ok(map)
    }

    /// Returns the range that contains `key`.
    #[must_use]
    pub fn locate(&self, key: &[u8]) -> &Descriptor {
        self.last_up_to(key)
    }

    /// Returns the range `id`, or `None` if there is no such range.
    #[must_use]
    pub fn get(&self, id: RangeId) -> Option<&Descriptor> {
        self.ranges.get(self.starts.get(&id)?)
    }

    /// Returns the ranges that overlap `range`, in order.
    pub fn scan<'a>(&'a self, range: &'a KeyRange) -> impl Iterator<Item = &'a Descriptor> {
        let first = self.locate(&range.start).range.start.clone();
        let from = self.ranges.range(first..).map(|(_, found)| found);
        from.take_while(|found| found.range.overlaps(range))
    }

    /// Returns all ranges, in order.
    pub fn iter(&self) -> impl Iterator<Item = &Descriptor> {
        self.ranges.values()
    }

    /// Splits the range `id` in two. The keys from `key` on become the range `new`, on the same
    /// nodes.
    ///
    /// # Errors
    ///
    /// [`SplitError`], if there is no range `id`, if one half would be empty, or if `new` is in
    /// use.
    pub fn split(&mut self, id: RangeId, key: &[u8], new: RangeId) -> Result<(), SplitError> {
        let old = self.get(id).ok_or(UnknownRange(id))?;
        if old.range.start == key || !old.range.contains(key) {
            return Err(SplitError::OutOfRange);
        }
        if self.starts.contains_key(&new) {
            return Err(SplitError::Taken);
        }
        let mut left = old.clone();
        let mut right = old.clone();
        let key = Bytes::copy_from_slice(key);
        left.epoch.version += 1;
        left.range.end = Some(key.clone());
        right.epoch = left.epoch;
        right.id = new;
        right.range.start = key;
        self.put(left);
        self.put(right);
        Ok(())
    }

    /// Merges the range `right` into `left`.
    ///
    /// The new version of `left` is greater than both versions, so that the merged range is also
    /// newer than descriptions of `left` from before a split.
    ///
    /// # Errors
    ///
    /// [`MergeError`], if the ranges are not neighbors in this order, or are on different nodes.
    pub fn merge(&mut self, left: RangeId, right: RangeId) -> Result<(), MergeError> {
        let mut merged = self.get(left).ok_or(UnknownRange(left))?.clone();
        let other = self.get(right).ok_or(UnknownRange(right))?.clone();
        if merged.range.end.as_ref() != Some(&other.range.start) {
            return Err(MergeError::NotNeighbours);
        }
        if merged.nodes.len() != other.nodes.len()
            || !merged.nodes.iter().all(|node| other.nodes.contains(node))
        {
            return Err(MergeError::NodesDiffer);
        }
        merged.epoch.version = merged.epoch.version.max(other.epoch.version);
        merged.epoch.version += 1;
        merged.epoch.replicas = merged.epoch.replicas.max(other.epoch.replicas);
        self.starts.remove(&right);
        self.ranges.remove(&other.range.start);
        merged.range.end = other.range.end;
        self.put(merged);
        Ok(())
    }

    /// Sets the nodes that hold the range `id`. The first one leads. If `nodes` equals the present
    /// list, nothing changes.
    ///
    /// # Errors
    ///
    /// [`UnknownRange`], if there is no range `id`.
    pub fn set_nodes(&mut self, id: RangeId, nodes: PreferenceList) -> Result<(), UnknownRange> {
        let mut changed = self.get(id).ok_or(UnknownRange(id))?.clone();
        if changed.nodes != nodes {
            changed.epoch.replicas += 1;
            changed.nodes = nodes;
            self.put(changed);
        }
        Ok(())
    }

    /// Returns the range before the one that begins at `start`.
    pub(crate) fn before(&self, start: &[u8]) -> Option<&Descriptor> {
        let below = (Bound::Unbounded, Bound::Excluded(start));
        self.ranges.range::<[u8], _>(below).next_back().map(|(_, descriptor)| descriptor)
    }

    fn last_up_to(&self, key: &[u8]) -> &Descriptor {
        let up_to = (Bound::Unbounded, Bound::Included(key));
        let last = self.ranges.range::<[u8], _>(up_to).next_back();
        last.expect("the empty key begins a range").1
    }

    fn put(&mut self, range: Descriptor) {
        self.starts.insert(range.id, range.range.start.clone());
        self.ranges.insert(range.range.start.clone(), range);
    }
}

/// Makes a map whose only range has the id 1, and no nodes yet.
impl Default for RangeMap {
    fn default() -> Self {
        Self::new(RangeId(1), PreferenceList::default())
    }
}

quorate_core::id_from_str!(RangeId, "r");

impl fmt::Display for RangeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "r{}", self.0)
    }
}

/// Prints the range as `[b"a", b"m")`, or as `[b"a", ..)` if it has no end.
impl fmt::Display for KeyRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.end {
            Some(end) => write!(f, "[{:?}, {end:?})", self.start),
            None => write!(f, "[{:?}, ..)", self.start),
        }
    }
}

/// Prints id, keys, epoch and nodes, as in `r3[b"a", b"m")@2.1:n1,n2`.
impl fmt::Display for Descriptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let RangeEpoch { version, replicas } = self.epoch;
        write!(f, "r{}{}@{version}.{replicas}:{}", self.id.0, self.range, self.nodes)
    }
}

/// ```text
/// start: Bytes | end: Option<Bytes>
/// ```
impl Wire for KeyRange {
    fn encode(&self, out: &mut BytesMut) {
        self.start.encode(out);
        self.end.encode(out);
    }

    /// Bounds live long, so they must not keep a whole frame in memory.
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let copy = |key: Bytes| Bytes::copy_from_slice(&key);
        Ok(Self { start: copy(Bytes::decode(input)?), end: Option::decode(input)?.map(copy) })
    }
}

/// A varint.
impl Wire for RangeId {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.0, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        varint::take("number", input).map(Self)
    }
}

/// The values of a restored counter. Counters begin at 1, and greater ones could overflow.
pub(crate) const VALID_COUNTS: RangeInclusive<u64> = 1..=1 << 63;
