//! Dots, which are the names of changes, and operations on sets of them.
//!
//! Functions with the arguments `few` and `many` take time in proportion to `few`.

use quorate_clocks::VersionVector;

use crate::ReplicaId;

/// The name of a change: the id of its writer, and a counter.
pub(crate) type Dot = quorate_clocks::Dot<ReplicaId>;

/// A set of dots, stored as ranges of counters.
pub(crate) type Context = quorate_clocks::CausalContext<ReplicaId>;

/// Returns a set of these dots.
pub(crate) fn context(mut dots: Vec<Dot>) -> Context {
    dots.sort_unstable();
    dots.into_iter().collect()
}

/// Returns the dots of `id` from 1 to `last`.
pub(crate) fn up_to(id: ReplicaId, last: u64) -> Context {
    Context::from(&VersionVector::from_iter([(id, last)]))
}

/// Returns the dots of `dots` that `id` has written.
pub(crate) fn written_by(id: ReplicaId, dots: &Context) -> Context {
    intersection(&up_to(id, u64::MAX), dots)
}

/// Returns the greatest counter of `id` in `dots`, or 0.
pub(crate) fn last(dots: &Context, id: ReplicaId) -> u64 {
    let ranges = dots.ranges().filter(|(by, _)| **by == id);
    ranges.map(|(_, range)| *range.end()).max().unwrap_or(0)
}

pub(crate) fn count(dots: &Context) -> u128 {
    dots.ranges().map(|(_, range)| u128::from(range.end() - range.start()) + 1).sum()
}

pub(crate) fn intersection(few: &Context, many: &Context) -> Context {
    few.difference(&few.difference(many))
}

pub(crate) fn intersects(few: &Context, many: &Context) -> bool {
    few.difference(many) != *few
}

pub(crate) fn is_subset(few: &Context, many: &Context) -> bool {
    few.difference(many).is_empty()
}

/// Returns the union of `parts`.
pub(crate) fn union_of(mut parts: Vec<Context>) -> Context {
    // A union copies the ranges of an id, so the parts are joined in pairs, as in a merge sort.
    while parts.len() > 1 {
        let mut joined = Vec::new();
        while let Some(mut part) = parts.pop() {
            if let Some(other) = parts.pop() {
                part.union(&other);
            }
            joined.push(part);
        }
        parts = joined;
    }
    parts.pop().unwrap_or_default()
}

/// Returns the dot of a set that has exactly one.
#[inline]
pub(crate) fn only_dot(dots: &Context) -> Option<Dot> {
    let mut ranges = dots.ranges();
    let (by, range) = ranges.next()?;
    if range.start() != range.end() || ranges.next().is_some() {
        return None;
    }
    Some(Dot { by: *by, counter: *range.start() })
}

/// The greatest counter that decoders accept. Greater ones could overflow at the next change.
pub(crate) const COUNTER_MAX: u64 = (1 << 63) - 1;
