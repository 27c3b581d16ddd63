//! Searches for a shortest cycle that matches a pattern.

use super::Shape;
use super::components::components;
use super::graph::{Graph, Kinds};

/// The cycles to search for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pattern {
    pub(crate) shape: Shape,
    /// The kinds of time edges that a cycle may have.
    pub(crate) times: Kinds,
    /// The kind of time edge that a cycle must have, or `NONE`.
    pub(crate) required: Kinds,
}

/// A dependency between two transactions. It may lead through intermediate nodes.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Hop {
    pub(crate) from: u32,
    pub(crate) to: u32,
    pub(crate) kind: Kinds,
    pub(crate) key: u32,
}

/// Dependencies that follow each other. The last one leads to the start of the first one.
pub(crate) type Cycle = Vec<Hop>;

/// The result of a search.
#[derive(Clone, Debug)]
pub(crate) enum Found {
    /// A cycle. It is one of the shortest, unless the budget was used up.
    Cycle(Cycle),
    /// There is no such cycle.
    Nothing,
    /// The budget was used up before a cycle was found.
    Spent,
}

impl Pattern {
    const fn allowed(self) -> Kinds {
        let of_shape = match self.shape {
            Shape::Writes => Kinds::WW.0,
            Shape::Reads => Kinds::WW.0 | Kinds::WR.0,
            Shape::SingleMiss | Shape::Nonadjacent | Shape::Adjacent => {
                Kinds::WW.0 | Kinds::WR.0 | Kinds::RW.0
            }
        };
        Kinds(of_shape | self.times.0 | Kinds::REST.0)
    }

    /// Returns the kind of the edge that a search for this pattern starts with.
    fn first(self) -> Kinds {
        match self.shape {
            Shape::Writes if self.required != Kinds::NONE => self.required,
            Shape::Writes => Kinds::WW,
            Shape::Reads => Kinds::WR,
            Shape::SingleMiss | Shape::Nonadjacent | Shape::Adjacent => Kinds::RW,
        }
    }

    /// Returns the state of a path that has only its first edge.
    fn start(self) -> u8 {
        let timed = if self.first() == self.required { HAS_REQUIRED } else { 0 };
        match self.shape {
            Shape::Nonadjacent | Shape::Adjacent => timed | ENDS_IN_MISS,
            Shape::Writes | Shape::Reads | Shape::SingleMiss => timed,
        }
    }

    /// Returns the state of a path after another edge of this kind, or `None` if the edge must not
    /// follow.
    fn step(self, state: u8, kind: Kinds) -> Option<u8> {
        if !kind.has(self.allowed()) {
            return None;
        }
        if kind == Kinds::REST {
            return Some(state);
        }
        let state = if kind == self.required { state | HAS_REQUIRED } else { state };
        let is_miss = kind == Kinds::RW;
        match self.shape {
            Shape::SingleMiss if is_miss => None,
            Shape::Nonadjacent if is_miss && state & ENDS_IN_MISS != 0 => None,
            Shape::Nonadjacent if is_miss => Some(state | ENDS_IN_MISS | HAS_TWO_MISSES),
            Shape::Nonadjacent => Some(state & !ENDS_IN_MISS),
            Shape::Adjacent if state & HAS_TWO_MISSES == 0 => {
                is_miss.then_some(state | HAS_TWO_MISSES)
            }
            Shape::Writes | Shape::Reads | Shape::SingleMiss | Shape::Adjacent => Some(state),
        }
    }

    /// Returns whether a path in this state, which has returned to its start, matches the pattern.
    fn accepts(self, state: u8) -> bool {
        let is_timed = self.required == Kinds::NONE || state & HAS_REQUIRED != 0;
        is_timed
            && match self.shape {
                Shape::Nonadjacent => state & HAS_TWO_MISSES != 0 && state & ENDS_IN_MISS == 0,
                Shape::Adjacent => state & HAS_TWO_MISSES != 0,
                Shape::Writes | Shape::Reads | Shape::SingleMiss => true,
            }
    }
}

/// Searches for a cycle of the pattern with as few transactions as possible, in at most about
/// `max_steps` steps.
pub(crate) fn find(graph: &Graph, pattern: Pattern, max_steps: u64, steps: &mut u64) -> Found {
    let components = components(graph, pattern.allowed(), steps);
    let end = steps.saturating_add(max_steps);
    let mut walk = Walk::new(graph, &components, pattern);
    let mut best: Option<Cycle> = None;
    for node in 0..number(graph.nodes()) {
        if components[node as usize] == u32::MAX || !graph.is_transaction(node) {
            continue;
        }
        for edge in graph.edges(node) {
            let to = graph.targets[edge];
            let is_start = graph.kinds[edge] == pattern.first()
                && components[to as usize] == components[node as usize];
            if !is_start {
                continue;
            }
            let shorter_than = best.as_ref().map_or(usize::MAX, Vec::len);
            if shorter_than <= 2 {
                return Found::Cycle(best.expect("a cycle of two transactions was found"));
            }
            if let Some(cycle) = walk.back(node, edge, shorter_than, end, steps) {
                best = Some(cycle);
            }
            if end <= *steps {
                return best.map_or(Found::Spent, Found::Cycle);
            }
        }
    }
    best.map_or(Found::Nothing, Found::Cycle)
}

/// Returns any cycle over edges of the `allowed` kinds. There is no limit of steps.
pub(crate) fn find_any(graph: &Graph, allowed: Kinds, steps: &mut u64) -> Option<Cycle> {
    let components = components(graph, allowed, steps);
    let pattern = Pattern { shape: Shape::SingleMiss, times: allowed, required: Kinds::NONE };
    let mut walk = Walk::new(graph, &components, pattern);
    walk.takes_all = true;
    let is_inside =
        |node: &u32| components[*node as usize] != u32::MAX && graph.is_transaction(*node);
    let node = (0..number(graph.nodes())).find(is_inside)?;
    graph
        .edges(node)
        .filter(|edge| graph.kinds[*edge].has(allowed))
        .filter(|edge| components[graph.targets[*edge] as usize] == components[node as usize])
        .find_map(|edge| walk.back(node, edge, usize::MAX, u64::MAX, steps))
}

/// A breadth-first search from an edge back to the node where it starts.
struct Walk<'a> {
    graph: &'a Graph,
    components: &'a [u32],
    pattern: Pattern,
    /// Whether edges of all allowed kinds may follow each other in any order.
    takes_all: bool,
    /// For each node and path state, the last round that visited it.
    seen: Vec<u32>,
    /// The number of the current search.
    round: u32,
    /// The visits of the current search. Each refers to its parent.
    visits: Vec<Visit>,
}

#[derive(Clone, Copy)]
struct Visit {
    node: u32,
    state: u8,
    parent: u32,
    edge: u32,
}

impl<'a> Walk<'a> {
    fn new(graph: &'a Graph, components: &'a [u32], pattern: Pattern) -> Self {
        let seen = vec![0; graph.nodes() * STATES];
        Self { graph, components, pattern, takes_all: false, seen, round: 0, visits: Vec::new() }
    }

    /// Returns a cycle that starts with the edge `first` and has fewer hops than `shorter_than`.
    ///
    /// Only edges that start at a transaction count as hops, not those of intermediate nodes.
    fn back(
        &mut self,
        start: u32,
        first: usize,
        shorter_than: usize,
        end: u64,
        steps: &mut u64,
    ) -> Option<Cycle> {
        self.round += 1;
        self.visits.clear();
        let node = self.graph.targets[first];
        let state = self.pattern.start();
        self.visits.push(Visit { node, state, parent: u32::MAX, edge: number(first) });
        let mut level = vec![0_u32];
        let mut next = Vec::new();
        let mut hops = 1;
        while !level.is_empty() && hops < shorter_than && *steps < end {
            // Edges of intermediate nodes are no hops, so their targets join the current level.
            let mut place = 0;
            while place < level.len() {
                let index = level[place];
                place += 1;
                let visit = self.visits[index as usize];
                if visit.node == start {
                    let cycle = self.cycle(start, index);
                    if cycle.is_some() {
                        return cycle;
                    }
                }
                let key = visit.node as usize * STATES + usize::from(visit.state);
                if self.seen[key] == self.round || visit.node == start {
                    continue;
                }
                self.seen[key] = self.round;
                let is_hop = self.graph.is_transaction(visit.node);
                for edge in self.graph.edges(visit.node) {
                    *steps += 1;
                    let Some(follows) = self.follow(start, visit, edge) else { continue };
                    let to = number(self.visits.len());
                    self.visits.push(Visit { parent: index, ..follows });
                    if is_hop { next.push(to) } else { level.push(to) }
                }
            }
            std::mem::swap(&mut level, &mut next);
            next.clear();
            hops += 1;
        }
        None
    }

    /// Returns the visit to which `edge` leads after `visit`, or `None` if the pattern excludes the
    /// edge or the same visit was made before.
    fn follow(&self, start: u32, visit: Visit, edge: usize) -> Option<Visit> {
        let node = self.graph.targets[edge];
        if self.components[node as usize] != self.components[start as usize] {
            return None;
        }
        let kind = self.graph.kinds[edge];
        let state = if self.takes_all {
            kind.has(self.pattern.times).then_some(0)?
        } else {
            self.pattern.step(visit.state, kind)?
        };
        let is_end = node == start;
        if is_end && !self.takes_all && !self.pattern.accepts(state) {
            return None;
        }
        let key = node as usize * STATES + usize::from(state);
        let visit = Visit { node, state, parent: 0, edge: number(edge) };
        (is_end || self.seen[key] != self.round).then_some(visit)
    }

    /// Returns the path to the visit `last` of `start` as a cycle, or `None` if it passes a
    /// transaction twice. Such a path consists of shorter cycles, which are anomalies of their own.
    fn cycle(&self, start: u32, last: u32) -> Option<Cycle> {
        let mut edges = Vec::new();
        let mut at = last;
        while at != u32::MAX {
            let visit = &self.visits[at as usize];
            edges.push((visit.edge as usize, visit.node));
            at = visit.parent;
        }
        let mut hops: Cycle = Vec::new();
        let mut from = start;
        let mut open: Option<(Kinds, u32)> = None;
        for (edge, node) in edges.into_iter().rev() {
            let (kind, key) =
                *open.get_or_insert_with(|| (self.graph.kinds[edge], self.graph.key(edge)));
            if self.graph.is_transaction(node) {
                let to = self.graph.original(node);
                hops.push(Hop { from: self.graph.original(from), to, kind, key });
                from = node;
                open = None;
            }
        }
        let mut nodes: Vec<u32> = hops.iter().map(|hop| hop.from).collect();
        nodes.sort_unstable();
        nodes.windows(2).all(|pair| pair[0] != pair[1]).then_some(hops)
    }
}

fn number(index: usize) -> u32 {
    u32::try_from(index).expect("nodes, edges and visits are numbered with 32 bits")
}

/// The state of a path has these bits: it has an edge of the required kind; its last edge is an
/// `rw`, which only [`Shape::Nonadjacent`] needs; it has two `rw` edges.
const HAS_REQUIRED: u8 = 1;
const ENDS_IN_MISS: u8 = 2;
const HAS_TWO_MISSES: u8 = 4;
const STATES: usize = 8;
