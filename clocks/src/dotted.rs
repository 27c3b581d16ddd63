//! Dotted versions: the name of a version, and a version vector of the versions before it.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};

use bytes::{Bytes, BytesMut};
use quorate_core::{DecodeError, NodeId, Wire};

use crate::{Dot, VersionVector};

/// The version of one value, with the versions that its writer had seen.
///
/// Two dotted versions are equal if they name the same version, even if their pasts were pruned
/// differently.
///
/// ```text
/// (a:3, {a:2, b:1})    the third write at a, by a writer that had seen a:1, a:2 and b:1
/// ```
///
/// Comparing two of them takes a single look-up. Pruning is safe: it can only make versions look
/// concurrent that were not.
///
/// Source: Preguica et al., "Dotted Version Vectors" (2010).
///
/// With the feature `serde`, it is serialized as `[dot, vector]`.
///
/// # Examples
///
/// ```
/// use quorate_clocks::{Dot, DottedVersion, NodeId, VersionVector};
///
/// let a = |counter| Dot { by: NodeId(1), counter };
/// let first = DottedVersion::new(a(1), VersionVector::default());
/// let after = DottedVersion::new(a(2), DottedVersion::context([&first]));
/// let concurrent = DottedVersion::new(a(3), DottedVersion::context([&first]));
/// assert!(first < after && after.partial_cmp(&concurrent).is_none());
/// let both = DottedVersion::new(a(4), DottedVersion::context([&after, &concurrent]));
/// assert!(after < both && concurrent < both);
/// ```
#[derive(Clone, Debug)]
pub struct DottedVersion<I = NodeId> {
    dot: Dot<I>,
    past: VersionVector<I>,
}

impl<I: Clone + Ord> DottedVersion<I> {
    /// Makes the version `dot`, whose writer had seen the versions in `past`.
    #[must_use]
    pub const fn new(dot: Dot<I>, past: VersionVector<I>) -> Self {
        Self { dot, past }
    }

    /// Returns the name of the version.
    #[must_use]
    pub const fn dot(&self) -> &Dot<I> {
        &self.dot
    }

    /// Returns the versions that the writer had seen.
    #[must_use]
    pub const fn past(&self) -> &VersionVector<I> {
        &self.past
    }

    /// Returns the past of the next write by a client that has read the versions in `read`.
    ///
    /// `read` must have all siblings that the replica held. A vector made from only one of them
    /// would also include older siblings, which would then count as overwritten.
    #[must_use]
    pub fn context<'a>(read: impl IntoIterator<Item = &'a Self>) -> VersionVector<I>
    where
        I: 'a,
    {
        let mut context = VersionVector::default();
        for version in read {
            context.merge(&version.past);
            context.merge(&[(version.dot.by.clone(), version.dot.counter)].into_iter().collect());
        }
        context
    }

    /// Returns whether the writer of `other` had seen this version.
    #[must_use]
    pub fn happened_before(&self, other: &Self) -> bool {
        self.dot != other.dot && other.past.contains(&self.dot)
    }

    /// Keeps the `limit` replicas with the greatest counters in the past, and returns the others.
    /// The name of the version is never dropped.
    ///
    /// Every code path that stores a version must prune it after comparing and before storing.
    /// Otherwise, replicas that synchronize with each other never become equal.
    pub fn prune(&mut self, limit: usize) -> VersionVector<I> {
        prune(&mut self.past, limit, |_| true)
    }
}

/// Drops entries until `limit` are left, those with the smallest counter and id first, and returns
/// them. Entries for which `may_go` returns `false` are kept.
pub(crate) fn prune<I: Clone + Ord>(
    vector: &mut VersionVector<I>,
    limit: usize,
    may_go: impl Fn(&I) -> bool,
) -> VersionVector<I> {
    let excess = vector.len().saturating_sub(limit);
    if excess == 0 {
        return VersionVector::default();
    }
    let mut least: Vec<(u64, I)> = vector
        .iter()
        .filter(|(id, _)| may_go(id))
        .map(|(id, counter)| (counter, id.clone()))
        .collect();
    least.sort_unstable();
    least.truncate(excess);
    let Some((last_counter, last)) = least.pop() else { return VersionVector::default() };
    vector.split_off(|id, counter| (last_counter, &last) < (counter, id) || !may_go(id))
}

impl<I: PartialEq> PartialEq for DottedVersion<I> {
    fn eq(&self, other: &Self) -> bool {
        self.dot == other.dot
    }
}

impl<I: Eq> Eq for DottedVersion<I> {}

impl<I: Hash> Hash for DottedVersion<I> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.dot.hash(state);
    }
}

impl<I: Clone + Ord> PartialOrd for DottedVersion<I> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        if self == other {
            Some(Ordering::Equal)
        } else if self.happened_before(other) {
            Some(Ordering::Less)
        } else if other.happened_before(self) {
            Some(Ordering::Greater)
        } else {
            None
        }
    }
}

/// The name of the version, then its past.
impl<I: Copy + Ord + From<u64> + Into<u64>> Wire for DottedVersion<I> {
    fn encode(&self, out: &mut BytesMut) {
        self.dot.encode(out);
        self.past.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { dot: Dot::decode(input)?, past: VersionVector::decode(input)? })
    }
}

impl<I: fmt::Display> fmt::Display for DottedVersion<I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} after {}", self.dot, self.past)
    }
}
