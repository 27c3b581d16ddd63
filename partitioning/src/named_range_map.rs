//! Key ranges on nodes that have names: a [`RangeMap`], and the table of these names.

#[cfg(feature = "serde")]
mod serde_form;

use std::collections::BTreeMap;
use std::fmt::Display;

use quorate_core::{NameCollision, NodeId};

use crate::placement::PreferenceList;
use crate::range_map::Descriptor;
use crate::{RangeId, RangeMap};

/// A division of all keys into sorted ranges, on nodes that have names.
///
/// A range reaches from its first key to the first key of the next one. The order in which ranges
/// are assigned does not change the nodes of any key. With `n` ranges, each method takes O(log n)
/// time.
///
/// With the feature `serde`, the map can be stored, or be a field of a `StateMachine`.
///
/// # Examples
///
/// ```
/// use quorate_partitioning::NamedRangeMap;
///
/// let mut ranges = NamedRangeMap::new();
/// ranges.assign("", ["db-a"])?;
/// ranges.assign("m", ["db-b", "db-c"])?;
/// assert_eq!(ranges.get("lamp"), Some("db-a"));
/// assert!(ranges.replicas("moon").eq(["db-b", "db-c"]));
///
/// ranges.remove("m");
/// assert_eq!(ranges.get("moon"), Some("db-a"));
/// # Ok::<(), quorate_partitioning::NameCollision>(())
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct NamedRangeMap {
    ranges: RangeMap,
    /// The nodes of all ranges, by [`NodeId::from_name`].
    holders: BTreeMap<NodeId, Holder>,
    /// The greatest id that a range has had. Ids of removed ranges are never used again.
    last_id: RangeId,
}

impl NamedRangeMap {
    /// Makes a map in which no key has a node.
    #[must_use]
    pub fn new() -> Self {
        let last_id = RangeId(1);
        let ranges = RangeMap::new(last_id, PreferenceList::default());
        Self { ranges, holders: BTreeMap::new(), last_id }
    }

    /// Assigns the range that begins at `start` to `nodes`. The first node is the leader.
    /// If no range begins at `start`, this splits the range that contains it.
    ///
    /// # Errors
    ///
    /// [`NameCollision`] if two different names have the same id. Nothing has changed.
    #[doc(alias = "split")]
    pub fn assign(
        &mut self,
        start: impl AsRef<[u8]>,
        nodes: impl IntoIterator<Item = impl Display>,
    ) -> Result<(), NameCollision> {
        let names = nodes.into_iter().map(|node| node.to_string()).collect();
        let nodes = self.register(names)?;

        let range = self.split_at(start.as_ref());
        self.move_range(range, nodes);
        Ok(())
    }

    /// Removes the range that begins at `start`, and gives its keys to the range before it.
    /// Returns `false` if no range begins there, or if it is the first one.
    #[doc(alias = "merge")]
    pub fn remove(&mut self, start: impl AsRef<[u8]>) -> bool {
        let start = start.as_ref();
        let removed = self.ranges.locate(start);
        if removed.range.start != start {
            return false;
        }
        let Some(previous) = self.ranges.before(start) else { return false };

        self.merge(previous.clone(), removed.id);
        true
    }

    /// Returns the node that leads the range of `key`, or `None` if that range has no nodes.
    #[must_use]
    pub fn get(&self, key: impl AsRef<[u8]>) -> Option<&str> {
        self.name(*self.ranges.locate(key.as_ref()).nodes.first()?)
    }

    /// Returns all nodes of the range of `key`, the leader first.
    pub fn replicas(&self, key: impl AsRef<[u8]>) -> std::vec::IntoIter<&str> {
        let ids = &self.ranges.locate(key.as_ref()).nodes;
        let names: Vec<&str> = ids.iter().filter_map(|id| self.name(*id)).collect();
        names.into_iter()
    }

    /// Returns the ranges with their ids and epochs, for scans and for a
    /// [`RouteCache`](crate::RouteCache).
    #[must_use]
    pub const fn ranges(&self) -> &RangeMap {
        &self.ranges
    }

    /// Returns the name of a node in [`ranges`](Self::ranges).
    #[must_use]
    pub fn name(&self, node: NodeId) -> Option<&str> {
        self.holders.get(&node).map(|holder| holder.name.as_str())
    }

    /// Adds `names` to `holders`, all or none, and returns their ids.
    fn register(&mut self, names: Vec<String>) -> Result<PreferenceList, NameCollision> {
        let mut ids = Vec::with_capacity(names.len());
        let mut added: BTreeMap<NodeId, Holder> = BTreeMap::new();
        for name in names {
            let id = NodeId::from_name(&name);
            ids.push(id);

            let Some(known) = self.holders.get(&id).or_else(|| added.get(&id)) else {
                added.insert(id, Holder { name, ranges: 0 });
                continue;
            };
            if known.name != name {
                return Err(NameCollision::new(&known.name, &name));
            }
        }

        self.holders.extend(added);
        Ok(ids.into())
    }

    /// Returns the range that begins at `start`, after a split if there was none.
    fn split_at(&mut self, start: &[u8]) -> RangeId {
        let Descriptor { id, range, nodes, .. } = self.ranges.locate(start).clone();
        if range.start == start {
            return id;
        }

        self.last_id.0 += 1;
        self.ranges.split(id, start, self.last_id).expect("the key is inside, and the id is new");
        self.acquire_holders(&nodes);
        self.last_id
    }

    fn merge(&mut self, left: Descriptor, right: RangeId) {
        // Only ranges on the same nodes can merge.
        self.move_range(right, left.nodes.clone());
        self.ranges.merge(left.id, right).expect("they are neighbors on the same nodes");
        self.release_holders(&left.nodes);
    }

    fn move_range(&mut self, range: RangeId, nodes: PreferenceList) {
        let former = self.ranges.get(range).expect("the caller has located it").nodes.clone();

        // Acquire first, or a node in both lists could reach zero and be forgotten.
        self.acquire_holders(&nodes);
        self.release_holders(&former);
        self.ranges.set_nodes(range, nodes).expect("the caller has located it");
    }

    /// Notes that each of `nodes` holds one more range.
    fn acquire_holders(&mut self, nodes: &[NodeId]) {
        for node in nodes {
            self.holders.get_mut(node).expect("each node is registered").ranges += 1;
        }
    }

    /// Notes that each of `nodes` holds one range less, and forgets the nodes that hold none.
    fn release_holders(&mut self, nodes: &[NodeId]) {
        for node in nodes {
            let holder = self.holders.get_mut(node).expect("each node is registered");
            holder.ranges -= 1;
            if holder.ranges == 0 {
                self.holders.remove(node);
            }
        }
    }
}

impl Default for NamedRangeMap {
    fn default() -> Self {
        Self::new()
    }
}

/// A node that holds ranges.
#[derive(Clone, Debug, Eq, PartialEq)]
struct Holder {
    name: String,
    /// The number of its ranges.
    ranges: usize,
}
