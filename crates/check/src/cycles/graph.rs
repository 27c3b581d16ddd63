//! Lists of edges, and the graph that is made from them: a matrix in compressed sparse rows.

use std::ops::{BitAnd, BitOr, Range};

/// A set of kinds of edges.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Kinds(pub(crate) u8);

impl Kinds {
    /// No kind.
    pub(crate) const NONE: Self = Self(0);
    /// `ww`: a write overwrites another one.
    pub(crate) const WW: Self = Self(1);
    /// `wr`: a read sees a write.
    pub(crate) const WR: Self = Self(2);
    /// `rw`: a read does not see a write.
    pub(crate) const RW: Self = Self(4);
    /// Two transactions follow each other in a process.
    pub(crate) const PROCESS: Self = Self(8);
    /// A transaction ended before another one began.
    pub(crate) const REAL_TIME: Self = Self(16);
    /// An edge that starts at an intermediate node, and continues one of another kind.
    pub(crate) const REST: Self = Self(32);
    /// Every kind.
    pub(crate) const ALL: Self = Self(63);

    /// Returns whether the two sets have a kind in common.
    pub(crate) const fn has(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }
}

impl BitOr for Kinds {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl BitAnd for Kinds {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

/// A list of edges, from which a [`Graph`] is made.
///
/// The first nodes are transactions. The others are intermediate nodes: with them, n transactions
/// that come before m others need n + m edges instead of n * m.
#[derive(Debug)]
pub(crate) struct Edges {
    list: Vec<Edge>,
    transactions: u32,
    nodes: u32,
}

#[derive(Clone, Copy, Debug)]
struct Edge {
    from: u32,
    to: u32,
    key: u32,
    kind: Kinds,
}

impl Edges {
    /// Makes a list without edges for this number of transactions.
    ///
    /// # Panics
    ///
    /// If there are 2^30 transactions or more. With the intermediate nodes, their numbers must fit
    /// 32 bits.
    pub(crate) fn new(transactions: usize) -> Self {
        let transactions = u32::try_from(transactions).ok().filter(|it| *it < 1 << 30);
        let transactions = transactions.expect("a history has fewer than 2^30 transactions");
        Self { list: Vec::new(), transactions, nodes: transactions }
    }

    /// Adds an intermediate node, and returns its number.
    pub(crate) const fn add_node(&mut self) -> u32 {
        self.nodes += 1;
        self.nodes - 1
    }

    /// Adds an edge, unless it leads from a node to itself. `key` is the number of the key that the
    /// dependency concerns, or 0 for edges of time.
    pub(crate) fn add(&mut self, from: u32, to: u32, kind: Kinds, key: u32) {
        if from != to {
            self.list.push(Edge { from, to, key, kind });
        }
    }

    /// Adds O(n + m) edges that lead from each node of `from` to each node of `to`, but from no
    /// node to itself.
    ///
    /// If there are many nodes, the edges lead through two chains of intermediate nodes. From a
    /// node of the chain `before`, all targets up to its place can be reached; from a node of the
    /// chain `after`, all targets from its place on. A node that is in both lists gets edges to
    /// both chains, which leave out its own place.
    ///
    /// ```text
    /// before 0 <- before 1 <- before 2         a node that is also `to[1]`: before 0 and after 2
    ///   to[0]       to[1]       to[2]          any other node: after 0
    /// after 0  -> after 1  -> after 2
    /// ```
    pub(crate) fn fan(&mut self, from: &[u32], to: &[u32], kind: Kinds, key: u32) {
        if from.len() * to.len() <= 2 * (from.len() + to.len()) {
            for from in from {
                to.iter().for_each(|to| self.add(*from, *to, kind, key));
            }
            return;
        }
        let mut sorted = to.to_vec();
        sorted.sort_unstable();
        sorted.dedup();
        let before: Vec<u32> = sorted.iter().map(|_| self.add_node()).collect();
        let after: Vec<u32> = sorted.iter().map(|_| self.add_node()).collect();
        for (place, to) in sorted.iter().enumerate() {
            self.add(before[place], *to, Kinds::REST, key);
            self.add(after[place], *to, Kinds::REST, key);
            if 0 < place {
                self.add(before[place], before[place - 1], Kinds::REST, key);
                self.add(after[place - 1], after[place], Kinds::REST, key);
            }
        }
        for from in from {
            match sorted.binary_search(from) {
                Err(_) => self.add(*from, after[0], kind, key),
                Ok(place) => {
                    if 0 < place {
                        self.add(*from, before[place - 1], kind, key);
                    }
                    if let Some(after) = after.get(place + 1) {
                        self.add(*from, *after, kind, key);
                    }
                }
            }
        }
    }

    /// Returns the number of edges.
    pub(crate) const fn len(&self) -> usize {
        self.list.len()
    }
}

/// A graph, with its edges sorted by the node where they start.
#[derive(Debug)]
pub(crate) struct Graph {
    /// The place of the first edge of each node, and at the end the number of edges.
    offsets: Vec<u32>,
    pub(super) targets: Vec<u32>,
    pub(super) kinds: Vec<Kinds>,
    keys: Vec<u32>,
    /// The number of each node in the whole graph; `None` if this is the whole graph.
    originals: Option<Vec<u32>>,
    /// Nodes whose number in the whole graph is below this are transactions.
    transactions: u32,
}

impl Graph {
    /// Makes the graph of `edges`. Edges that start at the same node keep their order. Takes O(n +
    /// m) time.
    pub(crate) fn new(edges: &Edges) -> Self {
        let graph = Self::from_list(edges.nodes, &edges.list, edges.transactions);
        Self { originals: None, ..graph }
    }

    fn from_list(nodes: u32, list: &[Edge], transactions: u32) -> Self {
        let count = u32::try_from(list.len()).expect("there are fewer than 2^32 edges");
        let mut offsets = vec![0; nodes as usize + 1];
        for edge in list {
            offsets[edge.from as usize] += 1;
        }
        let mut sum = 0;
        for offset in &mut offsets {
            sum += *offset;
            *offset = sum;
        }
        let mut targets = vec![0; count as usize];
        let mut kinds = vec![Kinds::NONE; count as usize];
        let mut keys = vec![0; count as usize];
        // In reverse order, so that each offset ends at the first edge of its node.
        for edge in list.iter().rev() {
            let offset = &mut offsets[edge.from as usize];
            *offset -= 1;
            let place = *offset as usize;
            targets[place] = edge.to;
            kinds[place] = edge.kind;
            keys[place] = edge.key;
        }
        Self { offsets, targets, kinds, keys, originals: None, transactions }
    }

    /// Returns the subgraph of all nodes that have a component, with the edges inside components.
    pub(crate) fn within(&self, components: &[u32]) -> Self {
        let mut local = vec![u32::MAX; components.len()];
        let mut originals = Vec::new();
        for (node, component) in (0..).zip(components) {
            if *component != u32::MAX {
                local[node as usize] =
                    u32::try_from(originals.len()).expect("there are fewer than 2^32 nodes");
                originals.push(node);
            }
        }
        let mut list = Vec::new();
        for node in &originals {
            for edge in self.edges(*node) {
                let to = self.targets[edge];
                if components[to as usize] == components[*node as usize] {
                    let from = local[*node as usize];
                    let to = local[to as usize];
                    list.push(Edge { from, to, key: self.keys[edge], kind: self.kinds[edge] });
                }
            }
        }
        let nodes = u32::try_from(originals.len()).expect("there are fewer than 2^32 nodes");
        let graph = Self::from_list(nodes, &list, self.transactions);
        Self { originals: Some(originals), ..graph }
    }

    /// Returns the number of nodes.
    pub(crate) const fn nodes(&self) -> usize {
        self.offsets.len() - 1
    }

    /// Returns the edges that start at `node`.
    pub(super) fn edges(&self, node: u32) -> Range<usize> {
        self.offsets[node as usize] as usize..self.offsets[node as usize + 1] as usize
    }

    pub(super) fn key(&self, edge: usize) -> u32 {
        self.keys[edge]
    }

    /// Returns the number of `node` in the whole graph.
    pub(super) fn original(&self, node: u32) -> u32 {
        self.originals.as_ref().map_or(node, |originals| originals[node as usize])
    }

    pub(super) fn is_transaction(&self, node: u32) -> bool {
        self.original(node) < self.transactions
    }
}
