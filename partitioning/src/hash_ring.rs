//! Consistent hashing over nodes that have names: a [`Ring`], and the table of these names.

#[cfg(feature = "serde")]
mod serde_form;

use std::cmp::Ordering;
use std::fmt;

use crate::hash::KeyHash as _;
use crate::ring::check_points;
use crate::{BuildError, Node, NodeId, Placement as _, Ring, RingKey, Xxh3};

/// Consistent hashing over nodes that have names, such as `"cache-a:6379"` or a `SocketAddr`.
///
/// The name of a node is the text of its `Display`. Rings with the same names and weights give the
/// same answers, on every platform and in every version, whatever the order of their changes. A
/// node that joins or leaves moves no key between two other nodes.
///
/// Each node has 160 points for each unit of its weight. Point `n` is the XXH3 of the name followed
/// by `n` as four little-endian bytes. Nodes are identified by their full names, so two names
/// cannot collide. For zones and other hashes, use [`Ring`].
///
/// With the feature `serde`, a ring is the list of its nodes: `["a", {"node": "b", "weight": 2}]`.
///
/// # Panics
///
/// `add`, `extend` and `from_iter` panic if the weights of all nodes would exceed 104,857, or
/// 2^24 points. [`add_weighted`](Self::add_weighted) and serde return an error instead.
///
/// # Examples
///
/// ```
/// use quorate_partitioning::HashRing;
///
/// let mut ring = HashRing::from_iter(["cache-a:6379", "cache-b:6379"]);
/// ring.add("cache-c:6379");
/// let replicas: Vec<&str> = ring.replicas("user:42", 2).copied().collect();
/// assert_eq!(ring.get("user:42"), Some(&replicas[0]));
///
/// // The second replica takes over.
/// ring.remove(replicas[0]);
/// assert_eq!(ring.get("user:42"), Some(&replicas[1]));
/// ```
#[derive(Clone, Eq, PartialEq)]
#[doc(alias = "consistent hashing")]
pub struct HashRing<N = String> {
    /// Sorted by name.
    members: Vec<Member<N>>,
    /// The id of a node in this ring is its position in `members`. `None` if there are no members.
    ring: Option<Ring>,
}

impl<N> HashRing<N> {
    /// Makes a ring without nodes.
    #[must_use]
    pub const fn new() -> Self {
        Self { members: Vec::new(), ring: None }
    }

    /// Removes the node called `name`, and returns it. Takes O(points) time.
    pub fn remove(&mut self, name: impl fmt::Display) -> Option<N> {
        let position = self.find(&name.to_string()).ok()?;
        Some(self.remove_at(position))
    }

    /// Returns the node that owns `key`, or `None` if the ring is empty.
    #[must_use]
    pub fn get(&self, key: impl RingKey) -> Option<&N> {
        let owner = self.ring.as_ref()?.owner(key.key_bytes().as_ref());
        Some(self.node(owner))
    }

    /// Returns `count` different nodes for `key`, the owner first. If the ring has fewer nodes, it
    /// returns all of them.
    #[doc(alias = "preference list")]
    pub fn replicas(&self, key: impl RingKey, count: usize) -> std::vec::IntoIter<&N> {
        let ids =
            self.ring.as_ref().map(|ring| ring.preference_list(key.key_bytes().as_ref(), count));
        let nodes: Vec<&N> = ids.iter().flatten().map(|id| self.node(*id)).collect();
        nodes.into_iter()
    }

    /// Returns whether the ring has a node called `name`.
    #[must_use]
    pub fn contains(&self, name: impl fmt::Display) -> bool {
        self.find(&name.to_string()).is_ok()
    }

    /// Returns the nodes, sorted by name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &N> {
        self.members.iter().map(|member| &member.node)
    }

    /// Returns the number of nodes.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.members.len()
    }

    /// Returns whether the ring has no nodes.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Builds a ring of `members`, which are sorted and have different names.
    fn build(members: Vec<Member<N>>) -> Result<Self, BuildError> {
        if members.is_empty() {
            return Ok(Self::new());
        }
        // Refuse before the points take their memory.
        check_points(members.iter().map(Member::point_count).sum())?;

        let mut builder = Ring::with_tokens();
        for (id, member) in (0..).zip(&members) {
            builder = builder.tokens(Node::new(NodeId(id)), member.points());
        }
        Ok(Self { members, ring: Some(builder.build()?) })
    }

    /// Inserts a member whose points fit into the ring.
    fn insert_at(&mut self, position: usize, member: Member<N>) {
        let new_id = position as u64;
        let node = Node::new(new_id);

        let larger = match &mut self.ring {
            Some(ring) => {
                ring.renumber(|id| if id >= new_id { id + 1 } else { id });
                ring.with_node_tokens(node, member.points())
            }
            None => Ring::with_tokens().tokens(node, member.points()).build().map_err(Into::into),
        };
        self.ring = Some(larger.expect("the id is free, and the points fit"));
        self.members.insert(position, member);
    }

    fn remove_at(&mut self, position: usize) -> N {
        let removed_id = position as u64;

        // This fails only for the last node, which leaves no ring.
        self.ring = self.ring.take().and_then(|ring| ring.without_node(NodeId(removed_id)).ok());
        if let Some(ring) = &mut self.ring {
            ring.renumber(|id| if id > removed_id { id - 1 } else { id });
        }
        self.members.remove(position).node
    }

    /// Returns the position of `name`, or the position at which it belongs.
    fn find(&self, name: &str) -> Result<usize, usize> {
        self.members.binary_search_by(|member| member.name.as_str().cmp(name))
    }

    fn node(&self, id: NodeId) -> &N {
        &self.members[usize::try_from(id.0).expect("an id is a position")].node
    }
}

impl<N: fmt::Display> HashRing<N> {
    /// Adds a node of weight 1. Returns `false`, and changes nothing, if the ring has that name.
    ///
    /// Takes O(points) time, so add many nodes with `extend`.
    ///
    /// # Panics
    ///
    /// If the ring is full: see [`HashRing`].
    pub fn add(&mut self, node: N) -> bool {
        if self.contains(&node) {
            return false;
        }
        self.add_weighted(node, 1).expect(FULL);
        true
    }

    /// Adds a node that gets `weight` times the usual share of keys. If the ring has that name
    /// already, this replaces its node and its weight.
    ///
    /// # Errors
    ///
    /// [`BuildError::OutOfRange`] if `weight` is not between 1 and 1,000, or if the ring is full.
    /// Nothing has changed.
    pub fn add_weighted(&mut self, node: N, weight: u32) -> Result<(), BuildError> {
        let member = Member::weighted(node, weight)?;
        let others = self.members.iter().filter(|other| other.name != member.name);
        check_points(others.chain([&member]).map(Member::point_count).sum())?;

        match self.find(&member.name) {
            Ok(position) => {
                self.remove_at(position);
                self.insert_at(position, member);
            }
            Err(position) => self.insert_at(position, member),
        }
        Ok(())
    }
}

impl<N> Default for HashRing<N> {
    fn default() -> Self {
        Self::new()
    }
}

/// Skips names that the ring has already, as [`add`](HashRing::add) does.
impl<N: fmt::Display> Extend<N> for HashRing<N> {
    fn extend<I: IntoIterator<Item = N>>(&mut self, nodes: I) {
        let mut added: Vec<Member<N>> = nodes.into_iter().map(Member::new).collect();
        added.retain(|member| self.find(&member.name).is_err());
        // The sort is stable, so the earliest node of each name stays.
        added.sort_by(Member::by_name);
        added.dedup_by(|later, earlier| later.name == earlier.name);

        // A panic must leave the ring as it was.
        check_points(self.members.iter().chain(&added).map(Member::point_count).sum()).expect(FULL);

        let mut members = std::mem::take(self).members;
        members.extend(added);
        members.sort_by(Member::by_name);
        *self = Self::build(members).expect(FULL);
    }
}

impl<N: fmt::Display> FromIterator<N> for HashRing<N> {
    fn from_iter<I: IntoIterator<Item = N>>(nodes: I) -> Self {
        let mut ring = Self::new();
        ring.extend(nodes);
        ring
    }
}

/// Shows the names with their weights, and not the thousands of points.
impl<N> fmt::Debug for HashRing<N> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let weights = self.members.iter().map(|member| (&member.name, member.weight));
        f.debug_map().entries(weights).finish()
    }
}

#[derive(Clone, Eq, PartialEq)]
struct Member<N> {
    name: String,
    node: N,
    weight: u32,
}

impl<N: fmt::Display> Member<N> {
    fn new(node: N) -> Self {
        Self { name: node.to_string(), node, weight: 1 }
    }

    fn weighted(node: N, weight: u32) -> Result<Self, BuildError> {
        let found = u64::from(weight);
        if !(1..=MAX_WEIGHT).contains(&found) {
            return Err(BuildError::OutOfRange {
                setting: "weight",
                found,
                min: 1,
                max: MAX_WEIGHT,
            });
        }
        Ok(Self { weight, ..Self::new(node) })
    }
}

impl<N> Member<N> {
    fn by_name(&self, other: &Self) -> Ordering {
        self.name.cmp(&other.name)
    }

    fn point_count(&self) -> u64 {
        u64::from(self.weight * POINTS_PER_WEIGHT)
    }

    fn points(&self) -> impl Iterator<Item = u64> {
        let mut input = self.name.as_bytes().to_vec();
        (0..self.weight * POINTS_PER_WEIGHT).map(move |number| {
            input.truncate(self.name.len());
            input.extend_from_slice(&number.to_le_bytes());
            Xxh3.hash(&input)
        })
    }
}

/// With 160 points, the fullest of 100 nodes holds 1.2 times the average. Changing this constant
/// would move keys.
const POINTS_PER_WEIGHT: u32 = 160;

/// A node of this weight takes 2.5 MiB.
const MAX_WEIGHT: u64 = 1_000;

const FULL: &str = "the weights of a `HashRing` add up to at most 104,857: use `Ring` for more";
