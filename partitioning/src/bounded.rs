//! Consistent hashing with bounded loads: no node gets much more than its share.

use std::collections::BTreeMap;

use quorate_core::NodeId;

use crate::{BuildError, Node, Placement};

/// Assigns connections, sessions or requests to nodes, and counts how many each node holds. If a
/// node is full, the next candidate of the placement gets the slot.
///
/// A node is full if it holds `factor * (m + 1) * w / W` slots, rounded up. Here `m` is the number
/// of slots that are held at all nodes, `w` the weight of the node, and `W` the weight of all
/// nodes.
///
/// Source: Mirrokni, Thorup and Zadimoghaddam, "Consistent Hashing with Bounded Loads" (2018).
///
/// # Examples
///
/// ```
/// use quorate_partitioning::{Bounded, LoadFactor, Node, Ring};
///
/// let ring = Ring::hashed(160).nodes((1..=3).map(Node::new)).build()?;
/// let mut streams = Bounded::new(ring, LoadFactor::default());
/// let slots: Vec<_> = (0..12).map(|_| streams.acquire(b"one hot key")).collect();
/// assert!(streams.loads().all(|(_, held)| held <= 5)); // 12 * 1.25 / 3
/// slots.into_iter().for_each(|slot| streams.release(slot));
/// # Ok::<(), quorate_partitioning::BuildError>(())
/// ```
#[derive(Clone, Debug)]
pub struct Bounded<P> {
    placement: P,
    factor: LoadFactor,
    /// The number of slots at each node, in the order of `placement.nodes()`.
    held: Vec<u64>,
    /// The number of slots at nodes that are no longer in the placement.
    held_by_removed: BTreeMap<NodeId, u64>,
    /// The sum of `held`.
    total: u64,
    /// The sum of the weights of all nodes.
    weights: u64,
}

/// The ratio between the limit of a node and its share, in thousandths. Default: 1,250.
///
/// Lower values make loads more even, but send more keys to a node that is not their first choice.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct LoadFactor(pub(crate) u32);

/// Room for one connection or request at a node.
///
/// Return it with [`Bounded::release`]. A slot that is dropped instead counts for ever.
#[derive(Debug, Eq, PartialEq)]
#[must_use = "a slot that is dropped is never released"]
pub struct Slot {
    node: NodeId,
}

impl Slot {
    /// Returns the node that has the room.
    #[must_use]
    pub const fn node(&self) -> NodeId {
        self.node
    }
}

impl LoadFactor {
    /// Makes a factor of `thousandths`.
    ///
    /// # Errors
    ///
    /// [`BuildError::OutOfRange`] below 1,000, where the nodes together would lack room, and above
    /// 1,000,000.
    pub const fn new(thousandths: u32) -> Result<Self, BuildError> {
        let min = 1_000;
        let found = thousandths as u64;
        let max = 1_000_000;
        if min <= found && found <= max {
            return Ok(Self(thousandths));
        }
        Err(BuildError::OutOfRange { setting: "load factor in thousandths", found, min, max })
    }
}

impl Default for LoadFactor {
    fn default() -> Self {
        Self(1_250)
    }
}

impl<P: Placement> Bounded<P> {
    /// Makes a `Bounded` in which no slot is held.
    #[must_use]
    pub fn new(placement: P, factor: LoadFactor) -> Self {
        let held = vec![0; placement.nodes().len()];
        let weights = weights(placement.nodes());
        Self { placement, factor, held, held_by_removed: BTreeMap::new(), total: 0, weights }
    }

    /// Takes a slot for `key`, at the first candidate that has room. There is always one.
    ///
    /// With the default factor, this looks at about two candidates on average. After 64 full
    /// candidates, it looks at all nodes in the order of their ids.
    pub fn acquire(&mut self, key: &[u8]) -> Slot {
        let place = self.first_with_room(key);
        self.held[place] += 1;
        self.total += 1;
        Slot { node: self.placement.nodes()[place].id }
    }

    fn first_with_room(&self, key: &[u8]) -> usize {
        let candidates = (0..ATTEMPTS_MAX).map(|attempt| self.placement.candidate(key, attempt));
        let candidates = candidates.map(|id| self.find(id).expect("a candidate is a node"));
        let all = 0..self.held.len();
        let has_room = |place: &usize| self.held[*place] < self.capacity(*place);
        candidates.chain(all).find(has_room).expect("the limits add up to more than `total`")
    }

    /// Releases a slot. Its node may have been removed from the placement.
    ///
    /// # Panics
    ///
    /// If no slot is held at the node, because `slot` was taken from another `Bounded`.
    #[expect(clippy::needless_pass_by_value, reason = "a slot is given back once")]
    pub fn release(&mut self, slot: Slot) {
        let place = self.find(slot.node);
        let held = place.map(|place| &mut self.held[place]);
        let held = held.or_else(|| self.held_by_removed.get_mut(&slot.node));
        let held = held.filter(|held| 0 < **held);
        *held.expect("a slot is released by the `Bounded` that it was taken from") -= 1;
        if place.is_some() {
            self.total -= 1;
        }
        self.held_by_removed.retain(|_, held| 0 < *held);
    }

    /// Replaces the placement. Slots that are held stay at their nodes.
    ///
    /// Slots at nodes that are not in the new placement no longer count in the limits of the
    /// others.
    pub fn replace(&mut self, placement: P) {
        let mut all = std::mem::take(&mut self.held_by_removed);
        all.extend(self.loads().filter(|(_, held)| 0 < *held));
        self.held =
            placement.nodes().iter().map(|node| all.remove(&node.id).unwrap_or(0)).collect();
        self.total = self.held.iter().sum();
        self.weights = weights(placement.nodes());
        self.held_by_removed = all;
        self.placement = placement;
    }

    /// Returns the number of slots at each node of the placement.
    pub fn loads(&self) -> impl Iterator<Item = (NodeId, u64)> {
        self.placement.nodes().iter().map(|node| node.id).zip(self.held.iter().copied())
    }

    /// Returns the placement.
    pub const fn placement(&self) -> &P {
        &self.placement
    }

    /// Returns the limit of a node for the case that one more slot is taken.
    fn capacity(&self, place: usize) -> u64 {
        let weight = u128::from(self.placement.nodes()[place].weight.0);
        let part = u128::from(self.factor.0) * u128::from(self.total + 1) * weight;
        let capacity = part.div_ceil(u128::from(self.weights) * 1_000);
        u64::try_from(capacity).unwrap_or(u64::MAX)
    }

    fn find(&self, id: NodeId) -> Option<usize> {
        self.placement.nodes().binary_search_by_key(&id, |node| node.id).ok()
    }
}

fn weights(nodes: &[Node]) -> u64 {
    nodes.iter().map(|node| u64::from(node.weight.0)).sum()
}

/// The number of candidates of the placement that are tried before all nodes in order.
const ATTEMPTS_MAX: u32 = 64;
