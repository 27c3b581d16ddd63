//! A lookup table that nodes fill in turns, each in its own order.

use quorate_core::NodeId;
use twox_hash::XxHash64;

use crate::hash::{KeyHash, part};
use crate::placement::{PreferenceList, candidate_token, first_distinct, index, number, sorted};
use crate::{BuildError, Node, Placement, Xxh3};

/// The fastest placement, for proxies and caches.
///
/// When a node joins or leaves, up to 1 % of the keys of other nodes move too. In a cache, each of
/// them is one miss. Zones are ignored.
///
/// A lookup costs the hash of the key and one cache line. The table takes 2 bytes for each entry,
/// and is built in about O(size log size) time.
///
/// The nodes fill a lookup table in turns, each in its own order.
///
/// Source: Eisenbud et al., "Maglev: A Fast and Reliable Software Network Load Balancer" (2016),
/// 3.4.
///
/// # Examples
///
/// ```
/// use quorate_partitioning::{Maglev, Node, Placement as _, TableSize, Xxh3};
///
/// let backends: Vec<Node> = (1..=5).map(Node::new).collect();
/// let placement = Maglev::new(Xxh3, &backends, TableSize::default())?;
/// let backend = placement.owner(b"10.0.0.7:4711");
/// assert!(backends.iter().any(|node| node.id == backend));
/// # Ok::<(), quorate_partitioning::BuildError>(())
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Maglev<H = Xxh3> {
    /// The owner of each entry, as an index of `nodes`. The entries divide all tokens into equal
    /// parts.
    pub(crate) entries: Box<[u16]>,
    pub(crate) nodes: Box<[Node]>,
    pub(crate) hash: H,
}

/// The number of entries of a [`Maglev`] table, a prime number.
///
/// With at least a hundred entries for each node, no node has more than 1 % above its share.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct TableSize(u32);

impl TableSize {
    /// 655,373 entries, for up to several thousand nodes.
    pub const LARGE: Self = Self(655_373);

    /// Makes a size of `entries`.
    ///
    /// # Errors
    ///
    /// [`BuildError::NotPrime`]; [`BuildError::OutOfRange`] above 16,777,216.
    pub fn new(entries: u32) -> Result<Self, BuildError> {
        if entries > ENTRIES_MAX {
            let found = entries.into();
            let max = ENTRIES_MAX.into();
            return Err(BuildError::OutOfRange { setting: "entries", found, min: 2, max });
        }
        let is_prime = 1 < entries
            && (2..).take_while(|it| it * it <= entries).all(|it| !entries.is_multiple_of(it));
        if is_prime { Ok(Self(entries)) } else { Err(BuildError::NotPrime { size: entries }) }
    }

    /// Returns the number of entries.
    #[must_use]
    pub const fn entries(self) -> u32 {
        self.0
    }
}

/// 65,537 entries, for up to several hundred nodes.
impl Default for TableSize {
    fn default() -> Self {
        Self(65_537)
    }
}

/// The state of a node while the table is filled.
struct Turn {
    /// The index of the node in [`Maglev::nodes`].
    place: u16,
    /// The entry that the node tries next.
    next: u32,
    /// The distance between the entries that it tries.
    skip: u32,
    weight: u64,
    /// The node takes an entry in a round only if `round * weight` has reached this number.
    due: u64,
}

impl<H: KeyHash> Maglev<H> {
    /// Makes a table in which the ids of `nodes` determine their entries.
    ///
    /// # Errors
    ///
    /// [`BuildError`], if two nodes have the same id, if a weight is too large or all are 0, or if
    /// there are more nodes than entries or more than 65,536.
    pub fn new(hash: H, nodes: &[Node], size: TableSize) -> Result<Self, BuildError> {
        let names: Vec<[u8; 8]> = nodes.iter().map(|node| node.id.0.to_le_bytes()).collect();
        let named = nodes.iter().zip(&names).map(|(node, name)| (*node, name.as_slice()));
        Self::with_names(hash, &named.collect::<Vec<_>>(), size)
    }

    /// Makes a table in which the names of nodes, such as their addresses, determine their entries.
    ///
    /// Processes that use different ids for the same names get the same table, if the ids are in
    /// the same order.
    ///
    /// # Errors
    ///
    /// The errors of [`new`](Self::new).
    pub fn with_names(
        hash: H,
        named: &[(Node, &[u8])],
        size: TableSize,
    ) -> Result<Self, BuildError> {
        let nodes = sorted(named.iter().map(|(node, _)| *node))?;
        let holders = nodes.iter().filter(|node| !node.is_draining()).count();
        let too_many = |found: usize, max: u32| {
            let found = number(found).into();
            let max = max.into();
            BuildError::OutOfRange { setting: "nodes of a table", found, min: 1, max }
        };
        if index(size.0) < holders {
            return Err(too_many(holders, size.0));
        }
        let mut turns = Vec::with_capacity(holders);
        for (node, name) in named.iter().filter(|(node, _)| !node.is_draining()) {
            let place = nodes.partition_point(|other| other.id < node.id);
            let next = below(XxHash64::oneshot(0, name), size.0);
            let skip = below(XxHash64::oneshot(1, name), size.0 - 1) + 1;
            let place = u16::try_from(place).map_err(|_| too_many(nodes.len(), 1 << 16))?;
            turns.push(Turn { place, next, skip, weight: node.weight.0.into(), due: 0 });
        }
        turns.sort_by_key(|turn| turn.place);
        Ok(Self { entries: fill(turns, size.0), nodes: nodes.into(), hash })
    }

    /// Returns the owner of the entry `number`, from 0, or `None` if there is no such entry.
    #[must_use]
    pub fn entry(&self, number: u32) -> Option<NodeId> {
        let entry = self.entries.get(index(number))?;
        Some(self.nodes[usize::from(*entry)].id)
    }

    fn place(&self, token: u64) -> usize {
        index(part(token, number(self.entries.len())))
    }
}

/// Gives one entry to each node in each round, until none is free. A node with half the weight of
/// the heaviest one gets an entry in every second round.
fn fill(mut turns: Vec<Turn>, size: u32) -> Box<[u16]> {
    let heaviest = turns.iter().map(|turn| turn.weight).max().expect("a node has a weight above 0");
    let mut entries = vec![None; index(size)];
    let mut left = size;
    for round in 1.. {
        for turn in &mut turns {
            if round * turn.weight < turn.due {
                continue;
            }
            turn.due += heaviest;
            let entry = loop {
                let at = index(turn.next);
                turn.next = (turn.next + turn.skip) % size;
                if entries[at].is_none() {
                    break at;
                }
            };
            entries[entry] = Some(turn.place);
            left -= 1;
            if left == 0 {
                return entries.into_iter().flatten().collect();
            }
        }
    }
    unreachable!("the heaviest node gets an entry in each round")
}

fn below(hash: u64, end: u32) -> u32 {
    u32::try_from(hash % u64::from(end)).expect("it is below `end`")
}

impl<H: KeyHash> Placement for Maglev<H> {
    fn owner(&self, key: &[u8]) -> NodeId {
        self.nodes[usize::from(self.entries[self.place(self.hash.hash(key))])].id
    }

    /// Returns the owner of `key`, and then the owners of the following entries.
    ///
    /// The second node is not the next owner: a table without the first node is filled anew, and
    /// gives `key` to any of the others. A copy at the second node helps only as long as the table
    /// stays the same.
    fn preference_list(&self, key: &[u8], count: usize) -> PreferenceList {
        let (before, after) = self.entries.split_at(self.place(self.hash.hash(key)));
        let owners = after.iter().chain(before).map(|entry| self.nodes[usize::from(*entry)].id);
        first_distinct(owners, &self.nodes, count)
    }

    fn candidate(&self, key: &[u8], attempt: u32) -> NodeId {
        let token = candidate_token(self.hash.hash(key), attempt);
        self.nodes[usize::from(self.entries[self.place(token)])].id
    }

    fn nodes(&self) -> &[Node] {
        &self.nodes
    }
}

/// Limits the table to 32 MiB.
const ENTRIES_MAX: u32 = 1 << 24;
