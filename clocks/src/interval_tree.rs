//! Interval tree clocks: causality among nodes that join and leave, without assigning ids.

mod nodes;
mod tree;

use std::cmp::Ordering;
use std::fmt;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire, varint};
use smallvec::{SmallVec, smallvec};

use self::nodes::{Events, Id};
use self::tree::{Build, Child, Node, Walk};
use crate::lamport::Exhausted;

/// A clock that is forked when a node joins, and joined again when the node leaves.
///
/// If a node dies, the part of the interval that its clock owned is lost. That costs some bytes,
/// but not correctness. If many nodes die, use a [`VectorClock`](crate::VectorClock), or start over
/// with a new seed.
///
/// `==` also compares the parts that two clocks own. Use [`compare`](Self::compare) to compare only
/// their events.
///
/// ```text
/// seed                 1        owns the whole interval
/// fork           (1,0)   (0,1)  two halves, each of which can be forked again
/// event           0 -> (0,1,0)  raises the count above the part that the clock owns
/// join                 1        two clocks become one again
/// ```
///
/// Source: Almeida, Baquero and Fonte, "Interval Tree Clocks" (2008), section 5. Here, trees are
/// stored as vectors and processed without recursion, so a deep tree cannot overflow the stack.
///
/// With the feature `serde`, it is serialized as `[byte, ..]`: the bytes of its `Wire` format.
///
/// # Examples
///
/// ```
/// use std::cmp::Ordering;
/// use quorate_clocks::IntervalTreeClock;
///
/// let mut a = IntervalTreeClock::seed();
/// let mut b = a.fork();
/// a.event()?;
/// assert_eq!(b.compare(&a), Some(Ordering::Less));
/// b.event()?;
/// assert_eq!(b.compare(&a), None); // concurrent
/// b.join(&a);
/// assert_eq!(a.compare(&b), Some(Ordering::Less));
/// # Ok::<(), quorate_clocks::Exhausted>(())
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct IntervalTreeClock {
    id: Vec<Id>,
    events: Vec<Events>,
}

impl IntervalTreeClock {
    /// Makes the first clock, from which all others are forked.
    #[must_use]
    pub fn seed() -> Self {
        Self { id: vec![Id::Own], events: vec![Events::leaf(0)] }
    }

    /// Makes a new clock with the same events, which takes over half of what this clock owns.
    #[must_use = "dropping a fork loses its part of the interval"]
    pub fn fork(&mut self) -> Self {
        let (own, other) = split(&self.id);
        self.id = own;
        Self { id: other, events: self.events.clone() }
    }

    /// Returns a clock with the same events that owns nothing. Send it with messages.
    #[must_use]
    pub fn peek(&self) -> Self {
        Self { id: vec![Id::Other], events: self.events.clone() }
    }

    /// Counts an event. Has no effect on a clock that owns nothing.
    ///
    /// # Errors
    ///
    /// [`Exhausted`] after 2^64 - 1 events. The clock is then unchanged.
    pub fn event(&mut self) -> Result<(), Exhausted> {
        let filled = fill(&self.id, &self.events);
        self.events = if filled == self.events { grow(&self.id, &self.events)? } else { filled };
        Ok(())
    }

    /// Adds the events of `other`, and takes over the part that it owns. A clock from
    /// [`peek`](Self::peek) owns nothing.
    ///
    /// After `other` was joined, do not use it again: both clocks would own the same part, and
    /// count different events there. A malicious peer can use up the counter of this clock.
    pub fn join(&mut self, other: &Self) {
        self.id = add(&self.id, &other.id);
        let mut all = Build::with_capacity(self.events.len().max(other.events.len()));
        pairs(&self.events, &other.events, |one, other| {
            let is_split = one.is_split || other.is_split;
            let count = if is_split { 0 } else { one.count.max(other.count) };
            all.push(Events { count, is_split });
            true
        });
        self.events = all.finish();
    }

    /// Compares the events of two clocks. Returns `Less` if `other` has all events of this clock
    /// and more, and `None` if each has an event that the other lacks.
    #[must_use]
    pub fn compare(&self, other: &Self) -> Option<Ordering> {
        let mut is_ahead = false;
        let mut is_behind = false;
        // The count of a split is the smallest count below it. If it is less than the other one, so
        // is at least one leaf.
        pairs(&self.events, &other.events, |one, other| {
            is_ahead |= other.count < one.count;
            is_behind |= one.count < other.count;
            !(is_ahead && is_behind)
        });
        match (is_ahead, is_behind) {
            (false, false) => Some(Ordering::Equal),
            (true, false) => Some(Ordering::Greater),
            (false, true) => Some(Ordering::Less),
            (true, true) => None,
        }
    }

    /// Returns whether `other` has all events of this clock.
    #[must_use]
    pub fn leq(&self, other: &Self) -> bool {
        let mut is_ahead = false;
        pairs(&self.events, &other.events, |one, other| {
            is_ahead = other.count < one.count;
            !is_ahead
        });
        !is_ahead
    }
}

/// Calls `each` with the nodes of two trees that cover the same part of the interval. Their counts
/// include those of their parents. If only one tree is split at some place, the leaf of the other
/// is repeated. Ends when `each` returns `false`.
fn pairs(one: &[Events], other: &[Events], mut each: impl FnMut(Events, Events) -> bool) {
    let mut one = Walk::new(one);
    let mut other = Walk::new(other);
    let mut parents: SmallVec<[_; 16]> = smallvec![(Events::TOP, Events::TOP)];
    while let Some((parent, other_parent)) = parents.pop() {
        let node = one.next(parent);
        let other_node = other.next(other_parent);
        if !each(node, other_node) {
            return;
        }
        if node.is_split || other_node.is_split {
            parents.extend([(node, other_node); 2]);
        }
    }
}

/// Divides an id into two, as `split` does in the paper. If the id has a single part, that part is
/// halved. Otherwise, the smallest subtree with all parts is divided into its left and right side.
fn split(id: &[Id]) -> (Vec<Id>, Vec<Id>) {
    // `above` has the splits above the current node, each with the position of its right child.
    // `common` is the number of them that are above all owned parts so far.
    let mut above: Vec<(usize, Option<usize>)> = Vec::new();
    let mut first = None;
    let mut common = 0;
    let mut between = None;
    for (at, node) in id.iter().enumerate() {
        common = common.min(above.len());
        if *node == Id::Split {
            above.push((at, None));
            continue;
        }
        if *node == Id::Own {
            match first {
                None => (first, common) = (Some(at), above.len()),
                Some(_) => between = common.checked_sub(1).map(|it| above[it]),
            }
        }
        while let Some((_, right)) = above.last_mut() {
            if right.is_none() {
                *right = Some(at + 1);
                break;
            }
            above.pop();
        }
    }
    let with = |range: std::ops::Range<usize>, node: &[Id]| {
        [&id[..range.start], node, &id[range.end..]].concat()
    };
    match (first, between) {
        (None, _) => (id.to_vec(), id.to_vec()),
        (Some(at), None) => {
            let halves = [[Id::Split, Id::Own, Id::Other], [Id::Split, Id::Other, Id::Own]];
            (with(at..at + 1, &halves[0]), with(at..at + 1, &halves[1]))
        }
        (Some(_), Some((at, right))) => {
            let right = right.expect("something is owned on either side");
            let mut rest = Walk::new(&id[right..]);
            let child = rest.next(Id::TOP);
            rest.skip(child, |_| {});
            let end = right + rest.at();
            (with(right..end, &[Id::Other]), with(at + 1..right, &[Id::Other]))
        }
    }
}

/// Returns an id that owns the parts of both, as `sum` does in the paper.
fn add(one: &[Id], other: &[Id]) -> Vec<Id> {
    let mut all = Build::with_capacity(one.len().max(other.len()));
    let mut one = Walk::new(one);
    let mut other = Walk::new(other);
    let mut parents = vec![(Id::TOP, Id::TOP)];
    while let Some((parent, other_parent)) = parents.pop() {
        let node = one.next(parent);
        let other_node = other.next(other_parent);
        if node == Id::Own || other_node == Id::Own {
            one.skip(node, |_| {});
            other.skip(other_node, |_| {});
            all.push(Id::Own);
        } else if node == Id::Split || other_node == Id::Split {
            parents.extend([(node, other_node); 2]);
            all.push(Id::Split);
        } else {
            all.push(Id::Other);
        }
    }
    all.finish()
}

/// Raises the counts of the owned parts where that makes the tree smaller, as `fill` does in the
/// paper.
fn fill(id: &[Id], events: &[Events]) -> Vec<Events> {
    let mut all = Build::with_capacity(events.len());
    let mut id = Walk::new(id);
    let mut events = Walk::new(events);
    let mut parents = vec![(Id::TOP, Events::TOP)];
    while let Some((owner, parent)) = parents.pop() {
        let owner = id.next(owner);
        let node = events.next(parent);
        if owner == Id::Own {
            let mut most = 0;
            events.skip(node, |leaf| most = most.max(leaf.count));
            all.raise_next();
            all.push(Events::leaf(most));
        } else if node.is_split {
            parents.extend([(owner, node); 2]);
            all.push(Events { count: 0, is_split: true });
        } else {
            id.skip(owner, |_| {});
            all.push(node);
        }
    }
    all.finish()
}

/// Counts an event where the tree grows least, as `grow` does in the paper. Splitting a leaf costs
/// more than any depth.
fn grow(id: &[Id], events: &[Events]) -> Result<Vec<Events>, Exhausted> {
    let Some(Place { at, leaf, path, .. }) = cheapest(id, events) else {
        return Ok(events.to_vec());
    };
    leaf.count.checked_add(1).ok_or(Exhausted)?;
    let mut grown = Vec::with_capacity(events.len() + 2 * path.len());
    grown.extend_from_slice(&events[..at]);
    let mut count = events[at].count;
    for child in &path {
        grown.push(Events { count, is_split: true });
        if matches!(child, Child::Right) {
            grown.push(Events::leaf(0));
        }
        count = 0;
    }
    grown.push(Events::leaf(count + 1));
    let behind = path.iter().filter(|child| matches!(child, Child::Left)).count();
    grown.extend(std::iter::repeat_n(Events::leaf(0), behind));
    grown.extend_from_slice(&events[at + 1..]);
    Ok(if path.is_empty() { normal(&grown) } else { grown })
}

/// A place in the tree where an event can be counted.
struct Place {
    /// The position of the node.
    at: usize,
    /// The node, with the counts of its parents included.
    leaf: Events,
    /// The path from that node to the new leaf. Empty if the node need not be split.
    path: Vec<Child>,
}

fn cheapest(id: &[Id], events: &[Events]) -> Option<Place> {
    // Steps to places below existing leaves: the previous step, and the child that follows it.
    let mut steps: Vec<(Option<usize>, Child)> = Vec::new();
    let mut best: Option<(Cost, usize, Events, Option<usize>)> = None;
    let mut id = Walk::new(id);
    let mut events = Walk::new(events);
    let start = Cost { splits: 0, depth: 0 };
    let mut parents = vec![(Id::TOP, Events::TOP, start, None)];
    let mut leaf_at = 0;
    while let Some((owner, parent, cost, step)) = parents.pop() {
        if parent.is_split {
            leaf_at = events.at();
        }
        let owner = id.next(owner);
        let node = events.next(parent);
        match owner {
            Id::Other => events.skip(node, |_| {}),
            Id::Own if best.as_ref().is_none_or(|best| cost <= best.0) => {
                best = Some((cost, leaf_at, node, step));
            }
            Id::Own => {}
            Id::Split if node.is_split => {
                let cost = Cost { depth: cost.depth + 1, ..cost };
                parents.extend([(owner, node, cost, None); 2]);
            }
            Id::Split => {
                let cost = Cost { splits: cost.splits + 1, depth: cost.depth + 1 };
                let way = |child| (step, child);
                steps.extend([way(Child::Right), way(Child::Left)]);
                let right = steps.len() - 2;
                let left = steps.len() - 1;
                parents.extend([(owner, node, cost, Some(right)), (owner, node, cost, Some(left))]);
            }
        }
    }
    let (_, at, leaf, mut step) = best?;
    let mut path = Vec::new();
    while let Some(at) = step {
        let (above, child) = steps[at];
        path.push(child);
        step = above;
    }
    path.reverse();
    Some(Place { at, leaf, path })
}

/// The cost of counting an event at some place. Splits decide; depth breaks ties.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
struct Cost {
    splits: usize,
    depth: usize,
}

/// Returns a tree in its normal form. Equal trees have equal normal forms.
fn normal<N: Node>(nodes: &[N]) -> Vec<N> {
    let mut all = Build::with_capacity(nodes.len());
    let mut walk = Walk::new(nodes);
    let mut parents = vec![N::TOP];
    while let Some(parent) = parents.pop() {
        let node = walk.next(parent);
        if node.is_split() {
            parents.extend([node; 2]);
        }
        all.push(node.alone());
    }
    all.finish()
}

/// The id, then the events, both in preorder. A node of the id is one byte: 0 for owned by others,
/// 1 for owned, 2 for split. A node of the events is one byte, 0 for a leaf and 1 for a split, and
/// the count (varint).
impl Wire for IntervalTreeClock {
    fn encode(&self, out: &mut BytesMut) {
        self.id.iter().for_each(|node| out.put_u8(*node as u8));
        for node in &self.events {
            out.put_u8(node.is_split.into());
            varint::put(node.count, out);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let id = take_tree(input, |input| match input.try_get_u8()? {
            0 => Ok(Id::Other),
            1 => Ok(Id::Own),
            2 => Ok(Id::Split),
            found => Err(DecodeError::UnknownKind { field: "id", found }),
        })?;
        let events = take_tree(input, |input| {
            let is_split = match input.try_get_u8()? {
                0 => false,
                1 => true,
                found => return Err(DecodeError::UnknownKind { field: "events", found }),
            };
            Ok(Events { count: varint::take("count", input)?, is_split })
        })?;
        Ok(Self { id, events })
    }
}

/// Reads a tree, which must be in normal form. Checking it takes up to 50 times as much memory as
/// the tree has bytes.
fn take_tree<N: Node>(
    input: &mut Bytes,
    mut node: impl FnMut(&mut Bytes) -> Result<N, DecodeError>,
) -> Result<Vec<N>, DecodeError> {
    let mut nodes = Vec::new();
    let mut parents = vec![N::TOP];
    while let Some(parent) = parents.pop() {
        let next = node(input)?;
        let total = next.checked_below(parent);
        let total = total.ok_or(DecodeError::OutOfRange { field: "count", found: u64::MAX })?;
        nodes.push(next);
        if next.is_split() {
            parents.extend([total; 2]);
        }
    }
    if normal(&nodes) != nodes {
        return Err(DecodeError::OutOfRange { field: "nodes", found: nodes.len() as u64 });
    }
    Ok(nodes)
}

/// The id and the events, in the notation of the paper: `((1,0),(0,1,0))`.
impl fmt::Display for IntervalTreeClock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(")?;
        tree::show(&self.id, f)?;
        f.write_str(",")?;
        tree::show(&self.events, f)?;
        f.write_str(")")
    }
}
