//! The replicas of each range of keys.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::sync::Arc;

use quorate_core::{Bytes, NodeId};

use super::{LayoutError, Scan};

/// The nodes of a store, and the keys that each of them holds. A [`Layout`](super::Layout) moves a
/// store from one placement to the next, and has an example.
///
/// A *space* consists of all keys with a common prefix, such as the rows of one table. Each space
/// is divided into ranges. For consistent hashing, put a hash after the prefix of each key, and
/// begin a range at each token of the ring.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Placement {
    pub(super) nodes: BTreeSet<NodeId>,
    /// By prefix. Equal ranges must share one `Arc`, because the encoding depends on that.
    pub(super) spaces: BTreeMap<Bytes, Arc<Ranges>>,
}

/// The replicas of each range, by its first key without the prefix.
pub(super) type Ranges = BTreeMap<Bytes, BTreeSet<NodeId>>;

impl Placement {
    /// Returns a placement of `nodes` without any space.
    pub fn new(nodes: impl IntoIterator<Item = NodeId>) -> Self {
        Self { nodes: nodes.into_iter().collect(), spaces: BTreeMap::new() }
    }

    /// Returns the placement in which each of `nodes` holds every key. Its only space has the empty
    /// prefix.
    pub fn replicated(nodes: impl IntoIterator<Item = NodeId>) -> Self {
        let mut placement = Self::new(nodes);
        let ranges = Ranges::from([(Bytes::new(), placement.nodes.clone())]);
        placement.spaces.insert(Bytes::new(), Arc::new(ranges));
        placement
    }

    /// Adds the space with `prefix`. `ranges` maps the first key of each range, without the prefix,
    /// to its replicas. The first range begins with the empty key.
    ///
    /// # Errors
    ///
    /// If the space overlaps another, or a key would lack replicas among the nodes.
    pub fn insert(
        &mut self,
        prefix: Bytes,
        ranges: BTreeMap<Bytes, BTreeSet<NodeId>>,
    ) -> Result<(), LayoutError> {
        self.check_prefix(&prefix)?;
        self.check_ranges(&ranges)?;

        let shared = self.spaces.values().find(|other| other.as_ref() == &ranges).cloned();
        self.spaces.insert(prefix, shared.unwrap_or_else(|| Arc::new(ranges)));
        Ok(())
    }

    /// Returns all nodes, including those without a range.
    #[must_use]
    pub const fn nodes(&self) -> &BTreeSet<NodeId> {
        &self.nodes
    }

    /// Returns the nodes that hold `key`. The set is empty if no space has the key.
    #[must_use]
    pub fn replicas(&self, key: &[u8]) -> &BTreeSet<NodeId> {
        static NONE: BTreeSet<NodeId> = BTreeSet::new();
        let Some((prefix, ranges)) = self.space_of(key) else { return &NONE };
        last_entry(ranges, Included(&key[prefix.len()..])).map_or(&NONE, |(_, replicas)| replicas)
    }

    pub(super) fn space_of(&self, key: &[u8]) -> Option<(&Bytes, &Arc<Ranges>)> {
        last_entry(&self.spaces, Included(key)).filter(|(prefix, _)| key.starts_with(prefix))
    }

    /// Shortens `scan` to its first range, or to the gap between two spaces in which it begins.
    pub(super) fn truncate_to_first_range(&self, scan: &mut Scan) {
        let boundary =
            if scan.is_reversed { self.last_boundary(scan) } else { self.first_boundary(scan) };
        if let Some(boundary) = boundary {
            scan.stop_at(boundary);
        }
    }

    pub(super) fn check_prefix(&self, prefix: &[u8]) -> Result<(), LayoutError> {
        let contains_space =
            key_after(&self.spaces, prefix).is_some_and(|it| it.starts_with(prefix));
        if contains_space || self.space_of(prefix).is_some() {
            return Err(LayoutError::Overlap);
        }
        Ok(())
    }

    pub(super) fn check_ranges(&self, ranges: &Ranges) -> Result<(), LayoutError> {
        if !ranges.contains_key(&Bytes::new()) || ranges.values().any(BTreeSet::is_empty) {
            return Err(LayoutError::NoReplicas);
        }
        match ranges.values().flatten().find(|node| !self.nodes.contains(node)) {
            Some(node) => Err(LayoutError::UnknownNode { node: *node }),
            None => Ok(()),
        }
    }

    /// Returns the lowest key after the start of `scan` at which the replicas may change.
    fn first_boundary(&self, scan: &Scan) -> Option<Bytes> {
        let Some((prefix, ranges)) = self.space_of(&scan.start) else {
            return key_after(&self.spaces, &scan.start).cloned();
        };
        match key_after(ranges, &scan.start[prefix.len()..]) {
            Some(first) => Some([&prefix[..], first].concat().into()),
            None => Scan::prefix(prefix).end,
        }
    }

    /// Returns the highest key before the end of `scan` at which the replicas may change.
    fn last_boundary(&self, scan: &Scan) -> Option<Bytes> {
        let end = scan.end.as_deref();
        let (prefix, ranges) = last_entry(&self.spaces, end.map_or(Unbounded, Excluded))?;
        if let Some(space_end) = Scan::prefix(prefix).end
            && scan.ends_after(&space_end)
        {
            return Some(space_end);
        }

        // If `end` lacks the prefix, it is the end of the space.
        let suffix = end.and_then(|end| end.strip_prefix(&prefix[..]));
        let (first, _) = last_entry(ranges, suffix.map_or(Unbounded, Excluded))?;
        Some([&prefix[..], first].concat().into())
    }
}

fn last_entry<'a, T>(map: &'a BTreeMap<Bytes, T>, end: Bound<&[u8]>) -> Option<(&'a Bytes, &'a T)> {
    map.range::<[u8], _>((Unbounded, end)).next_back()
}

fn key_after<'a, T>(map: &'a BTreeMap<Bytes, T>, key: &[u8]) -> Option<&'a Bytes> {
    map.range::<[u8], _>((Excluded(key), Unbounded)).next().map(|(key, _)| key)
}
