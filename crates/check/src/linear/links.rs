//! The operations that can come next, in lists. An operation leaves its list when it is taken, and
//! returns when it is taken back.
//!
//! ```text
//! node      0 .. known .. total .. total + known .. + 4
//!           calls of    calls of   returns of       the ends of the lists,
//!           the known   the rest   the known        after every position
//! ```
//!
//! The outcome of `known` operations is known, that of the rest is not. Each list is in the order
//! of time, and linked by indices. An operation can come next if its call is before the first
//! return that is left.
//!
//! Source: Lowe (2017), 3, for the list of calls and returns. Splitting it by kind is our own.

/// The list of the returns of operations with a known outcome.
pub(super) const RETURNS: u32 = 0;
/// The list of the calls of operations that change no state.
pub(super) const READS: u32 = 1;
/// The list of the calls of operations that may change the state.
pub(super) const WRITES: u32 = 2;
/// The list of the calls of operations with an unknown outcome.
pub(super) const UNKNOWN: u32 = 3;

/// An operation that is searched.
#[derive(Clone, Copy, Debug)]
pub(super) struct Interval {
    pub(super) called: u64,
    /// `None` if the outcome is unknown.
    pub(super) returned: Option<u64>,
    pub(super) is_read: bool,
    /// The position of the operation in the history.
    pub(super) span: u32,
}

#[derive(Clone, Copy, Debug)]
struct Node {
    next: u32,
    previous: u32,
    /// The rank in the order of time.
    position: u32,
}

/// # Invariants
///
/// - Operations are taken back in reverse order. The links of a node that was removed therefore
///   still name its neighbors.
#[derive(Clone, Debug)]
pub(super) struct Links {
    nodes: Vec<Node>,
    known: u32,
    total: u32,
}

impl Links {
    /// Makes the lists of `intervals`, which must be sorted: operations with a known outcome first,
    /// and then by their calls.
    pub(super) fn new(intervals: &[Interval]) -> Self {
        let known = intervals.partition_point(|it| it.returned.is_some());
        let known = index(known);
        let total = index(intervals.len());
        let mut events = Vec::with_capacity((total + known) as usize);
        for (node, interval) in (0..).zip(intervals) {
            events.push((interval.called, false, node));
            if let Some(returned) = interval.returned {
                events.push((returned, true, total + node));
            }
        }
        events.sort_unstable();
        let ends = total + known;
        let alone = |it| Node { next: it, previous: it, position: u32::MAX };
        let mut nodes: Vec<Node> = (0..ends + 4).map(alone).collect();
        for (position, (_, _, node)) in (0..).zip(events) {
            let list = match node {
                node if total <= node => RETURNS,
                node if known <= node => UNKNOWN,
                node if intervals[node as usize].is_read => READS,
                _ => WRITES,
            };
            let end = ends + list;
            let previous = nodes[end as usize].previous;
            nodes[node as usize] = Node { next: end, previous, position };
            nodes[previous as usize].next = node;
            nodes[end as usize].previous = node;
        }
        Self { nodes, known, total }
    }

    /// Returns the first node of `list`, or the end of the list if it is empty.
    pub(super) fn first(&self, list: u32) -> u32 {
        self.nodes[(self.total + self.known + list) as usize].next
    }

    pub(super) fn next(&self, node: u32) -> u32 {
        self.nodes[node as usize].next
    }

    /// Returns the rank of `node` in the order of time, or `u32::MAX` for the end of a list.
    pub(super) fn position(&self, node: u32) -> u32 {
        self.nodes[node as usize].position
    }

    /// Returns the rank of the first return that is left, or `u32::MAX` if there is none.
    pub(super) fn bound(&self) -> u32 {
        self.position(self.first(RETURNS))
    }

    /// Returns the operation whose return has the rank `position`.
    pub(super) fn returned_at(&self, position: u32) -> Option<u32> {
        (0..self.known).find(|op| self.return_position(*op) == position)
    }

    /// Returns the rank of the return of `op`, or `u32::MAX` if its outcome is unknown.
    pub(super) fn return_position(&self, op: u32) -> u32 {
        if op < self.known { self.position(self.total + op) } else { u32::MAX }
    }

    pub(super) fn take(&mut self, op: u32) {
        self.unlink(op);
        if op < self.known {
            self.unlink(self.total + op);
        }
    }

    pub(super) fn take_back(&mut self, op: u32) {
        if op < self.known {
            self.relink(self.total + op);
        }
        self.relink(op);
    }

    fn unlink(&mut self, node: u32) {
        let Node { next, previous, .. } = self.nodes[node as usize];
        self.nodes[previous as usize].next = next;
        self.nodes[next as usize].previous = previous;
    }

    fn relink(&mut self, node: u32) {
        let Node { next, previous, .. } = self.nodes[node as usize];
        self.nodes[previous as usize].next = node;
        self.nodes[next as usize].previous = node;
    }

    pub(super) const fn known(&self) -> u32 {
        self.known
    }

    pub(super) const fn total(&self) -> u32 {
        self.total
    }
}

/// Converts a length to an index.
pub(super) fn index(length: usize) -> u32 {
    u32::try_from(length).expect("a history has fewer than 2^30 operations")
}
