//! Causal contexts: sets of seen versions that may have gaps.

use std::cmp::Ordering;
use std::fmt;
use std::ops::RangeInclusive;

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, NodeId, Wire, varint};
use smallvec::{SmallVec, smallvec};

use crate::vector::take_id;
use crate::{Dot, VersionVector};

/// A set of [`Dot`]s, stored as ranges. A set without gaps takes as much memory as a
/// [`VersionVector`].
///
/// ```text
/// {a: 1-3, 5; b: 1-2}     a:4 is missing: it is still on its way, or was never sent here
///
/// bytes  count, then for each id, ascending: id (8, little-endian), number of ranges (from 1),
///        then for each range: gap before it (0 only before the first), length (from 1)
/// ```
///
/// Source: Almeida, Shoker and Baquero, "Delta State Replicated Data Types" (2018), section 7.2,
/// which describes the compact form of causal contexts.
///
/// With the feature `serde`, it is serialized as `[[id, first, last], ..]`.
///
/// # Invariants
///
/// - Ids ascend, and each has at least one range.
/// - The ranges of an id ascend, with a gap between any two of them.
///
/// # Examples
///
/// ```
/// use quorate_clocks::{CausalContext, Dot, NodeId};
///
/// let dot = |counter| Dot { by: NodeId(1), counter };
/// let mut seen = CausalContext::default();
/// assert!(seen.insert(dot(1)) && seen.insert(dot(3)));
/// assert!(!seen.contains(&dot(2)) && seen.vector().is_none());
/// seen.insert(dot(2));
/// assert_eq!(seen.vector().map(|it| it.get(&NodeId(1))), Some(3));
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct CausalContext<I = NodeId> {
    entries: Vec<(I, Ranges)>,
}

/// The first and the last number of each range.
type Ranges = SmallVec<[(u64, u64); 1]>;

impl<I: Clone + Ord> CausalContext<I> {
    /// Adds a dot, and returns whether it is new. A dot with the counter 0 is invalid, and never
    /// added. Takes O(log n) time if dots are added in order.
    pub fn insert(&mut self, dot: Dot<I>) -> bool {
        self.search_and_insert(dot, &mut 0)
    }

    /// Does the same as [`insert`](Self::insert), in constant time if `dot` follows the last dot of
    /// its id and `hint` is the position of that id. Accepts any `hint`, and updates it.
    #[doc(hidden)]
    #[inline]
    pub fn insert_hinted(&mut self, dot: Dot<I>, hint: &mut usize) -> bool {
        if let Some((id, ranges)) = self.entries.get_mut(*hint)
            && *id == dot.by
            && let Some((_, last)) = ranges.last_mut()
            && last.checked_add(1) == Some(dot.counter)
        {
            *last = dot.counter;
            return true;
        }
        self.search_and_insert(dot, hint)
    }

    /// Returns whether the set has the dot.
    #[must_use]
    pub fn contains(&self, dot: &Dot<I>) -> bool {
        let Ok(at) = self.find(&dot.by) else { return false };
        let ranges = &self.entries[at].1;
        let after = ranges.partition_point(|(first, _)| *first <= dot.counter);
        after.checked_sub(1).is_some_and(|at| dot.counter <= ranges[at].1)
    }

    /// Adds all dots of `other`. Takes O(log n) time for each id of `other`, and O(n) if one of
    /// them is new.
    pub fn union(&mut self, other: &Self) {
        let known = self.entries.len();
        let mut at = 0;
        for (id, ranges) in &other.entries {
            at += skip_to(&self.entries[at..known], id);
            if at < known && self.entries[at].0 == *id {
                self.entries[at].1 = union(&self.entries[at].1, ranges);
                at += 1;
            } else {
                self.entries.push((id.clone(), ranges.clone()));
            }
        }
        if let [(new_id, _)] = &self.entries[known..] {
            // Moving a single id to its place is much faster than a sort.
            let place = skip_to(&self.entries[..known], new_id);
            self.entries[place..].rotate_right(1);
        } else if self.entries.len() > known {
            // The stable sort merges two sorted runs in linear time.
            self.entries.sort_by(|one, other| one.0.cmp(&other.0));
        }
    }

    /// Returns the dots of this set that are not in `other`. Takes O(log n) time for each id of
    /// this set.
    #[must_use]
    pub fn difference(&self, other: &Self) -> Self {
        let mut theirs = other.entries.as_slice();
        let mut entries = Vec::new();
        for (id, ranges) in &self.entries {
            theirs = &theirs[skip_to(theirs, id)..];
            let left = match theirs.split_first() {
                Some(((same, cut), later)) if same == id => {
                    theirs = later;
                    difference(ranges, cut)
                }
                _ => ranges.clone(),
            };
            if !left.is_empty() {
                entries.push((id.clone(), left));
            }
        }
        Self { entries }
    }

    /// Returns the ranges of all ids, sorted by id and counter.
    pub fn ranges(&self) -> impl Iterator<Item = (&I, RangeInclusive<u64>)> {
        self.entries
            .iter()
            .flat_map(|(id, ranges)| ranges.iter().map(move |(first, last)| (id, *first..=*last)))
    }

    /// Makes a context from the items of [`ranges`](Self::ranges). Returns `None` if they are not
    /// sorted, or are invalid.
    #[cfg(feature = "serde")]
    #[doc(hidden)]
    pub fn from_ranges(ranges: impl IntoIterator<Item = (I, u64, u64)>) -> Option<Self> {
        let mut entries: Vec<(I, Ranges)> = Vec::new();
        for (id, first, last) in ranges {
            let end = match entries.last_mut() {
                Some((before, ranges)) if *before == id => {
                    let end = ranges.last()?.1.checked_add(1)?;
                    ranges.push((first, last));
                    end
                }
                before => {
                    if before.is_some_and(|(before, _)| id < *before) {
                        return None;
                    }
                    entries.push((id, smallvec![(first, last)]));
                    0
                }
            };
            if first <= end || last < first {
                return None;
            }
        }
        Some(Self { entries })
    }

    /// Returns whether the set has no gaps.
    #[must_use]
    pub fn is_contiguous(&self) -> bool {
        self.entries.iter().all(|(_, ranges)| ranges.len() == 1 && ranges[0].0 == 1)
    }

    /// Returns the set as a version vector, or `None` if it has gaps.
    #[must_use]
    pub fn vector(&self) -> Option<VersionVector<I>> {
        let entries = self.entries.iter().map(|(id, ranges)| (id.clone(), ranges[0].1));
        self.is_contiguous().then(|| entries.collect())
    }

    /// Returns whether the set is empty.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Adds a dot, and sets `position` to that of its id. Returns whether the dot is new.
    #[inline(never)]
    fn search_and_insert(&mut self, dot: Dot<I>, position: &mut usize) -> bool {
        let Dot { by, counter } = dot;
        if counter == 0 {
            return false;
        }
        match self.find(&by) {
            Ok(at) => {
                *position = at;
                insert(&mut self.entries[at].1, counter)
            }
            Err(at) => {
                *position = at;
                self.entries.insert(at, (by, smallvec![(counter, counter)]));
                true
            }
        }
    }

    fn find(&self, id: &I) -> Result<usize, usize> {
        // Fast path: it is often the last id.
        match self.entries.last().map(|(last, _)| last.cmp(id)) {
            None => Err(0),
            Some(Ordering::Less) => Err(self.entries.len()),
            Some(Ordering::Equal) => Ok(self.entries.len() - 1),
            Some(Ordering::Greater) => self.entries.binary_search_by(|entry| entry.0.cmp(id)),
        }
    }
}

/// Returns the number of entries before `id`.
fn skip_to<I: Ord>(entries: &[(I, Ranges)], id: &I) -> usize {
    // Fast path: two sets usually have the same ids.
    if entries.first().is_none_or(|(first, _)| first >= id) {
        return 0;
    }
    entries.partition_point(|(other, _)| other < id)
}

fn insert(ranges: &mut Ranges, counter: u64) -> bool {
    // The first range that contains the counter, touches it, or comes after it.
    let at = ranges.partition_point(|(_, last)| *last < counter - 1);
    let next_first = ranges.get(at + 1).map(|(first, _)| first - 1);
    match ranges.get_mut(at) {
        Some((first, last)) if (*first..=*last).contains(&counter) => return false,
        Some((_, last)) if *last == counter - 1 => {
            *last = counter;
            if next_first == Some(counter) {
                let (_, end) = ranges.remove(at + 1);
                ranges[at].1 = end;
            }
        }
        Some((first, _)) if *first - 1 == counter => *first = counter,
        _ => ranges.insert(at, (counter, counter)),
    }
    true
}

fn union(one: &Ranges, other: &Ranges) -> Ranges {
    let mut own = one.iter().peekable();
    let mut theirs = other.iter().peekable();
    let mut all = Ranges::new();
    loop {
        let from_own = match (own.peek(), theirs.peek()) {
            (Some(it), Some(other)) => it <= other,
            (Some(_), None) => true,
            (None, Some(_)) => false,
            (None, None) => return all,
        };
        let next = if from_own { own.next() } else { theirs.next() };
        let Some((first, last)) = next.copied() else { return all };
        match all.last_mut() {
            Some(before) if first - 1 <= before.1 => before.1 = before.1.max(last),
            _ => all.push((first, last)),
        }
    }
}

fn difference(one: &Ranges, other: &Ranges) -> Ranges {
    let mut left = Ranges::new();
    let mut theirs = other.iter().peekable();
    for (first, last) in one {
        let mut from = Some(*first);
        while let Some(start) = from.filter(|from| from <= last) {
            while theirs.next_if(|(_, end)| *end < start).is_some() {}
            match theirs.peek() {
                Some((cut, end)) if *cut <= *last => {
                    if start < *cut {
                        left.push((start, cut - 1));
                    }
                    from = end.checked_add(1);
                }
                _ => {
                    left.push((start, *last));
                    from = None;
                }
            }
        }
    }
    left
}

impl<I> Default for CausalContext<I> {
    fn default() -> Self {
        Self { entries: Vec::new() }
    }
}

impl<I: Clone + Ord> From<&VersionVector<I>> for CausalContext<I> {
    fn from(vector: &VersionVector<I>) -> Self {
        let entries = vector.iter().map(|(id, counter)| (id.clone(), smallvec![(1, counter)]));
        Self { entries: entries.collect() }
    }
}

impl<I: Clone + Ord> FromIterator<Dot<I>> for CausalContext<I> {
    fn from_iter<T: IntoIterator<Item = Dot<I>>>(dots: T) -> Self {
        let mut context = Self::default();
        dots.into_iter().for_each(|dot| _ = context.insert(dot));
        context
    }
}

impl<I: Copy + Ord + From<u64> + Into<u64>> Wire for CausalContext<I> {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.entries.len() as u64, out);
        for (id, ranges) in &self.entries {
            out.put_u64_le((*id).into());
            varint::put(ranges.len() as u64, out);
            let mut end = 0;
            for (first, last) in ranges {
                varint::put(first - end - 1, out);
                // Does not overflow: there are only 2^64 - 1 dots, because no counter is 0.
                varint::put(last - first + 1, out);
                end = *last;
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let count = varint::take_count("count", 11, input)?;
        let mut entries: Vec<(I, Ranges)> = Vec::with_capacity(count);
        for _ in 0..count {
            let id = take_id(entries.last().map(|(id, _)| *id), input)?;
            entries.push((id, take_ranges(input)?));
        }
        Ok(Self { entries })
    }
}

fn take_ranges(input: &mut Bytes) -> Result<Ranges, DecodeError> {
    let count = varint::take_count("ranges", 2, input)?;
    if count == 0 {
        return Err(DecodeError::OutOfRange { field: "ranges", found: 0 });
    }
    let mut ranges = Ranges::with_capacity(count);
    for _ in 0..count {
        let end = ranges.last().map(|(_, last)| *last);
        let missing = match end {
            None => varint::take("missing", input)?,
            Some(_) => varint::take_positive("missing", input)?,
        };
        let length = varint::take_positive("length", input)?;
        let too_long = DecodeError::OutOfRange { field: "length", found: length };
        let before = end.unwrap_or(0).checked_add(missing).ok_or(too_long)?;
        ranges.push((
            before.checked_add(1).ok_or(too_long)?,
            before.checked_add(length).ok_or(too_long)?,
        ));
    }
    Ok(ranges)
}

/// `a:1-3,5 b:1-2`, or `empty`.
impl<I: fmt::Display> fmt::Display for CausalContext<I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.entries.is_empty() {
            return f.write_str("empty");
        }
        for (at, (id, ranges)) in self.entries.iter().enumerate() {
            write!(f, "{}{id}", if at == 0 { "" } else { " " })?;
            for (at, (first, last)) in ranges.iter().enumerate() {
                let before = if at == 0 { ':' } else { ',' };
                if first == last {
                    write!(f, "{before}{first}")?;
                } else {
                    write!(f, "{before}{first}-{last}")?;
                }
            }
        }
        Ok(())
    }
}
