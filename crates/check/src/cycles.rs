//! Finds cycles of dependencies between transactions.
//!
//! The strongly connected components over all edges are found first. If no component has two or
//! more nodes, there is no cycle, and a valid history needs nothing else. Otherwise, a
//! breadth-first search within the components finds a shortest cycle of each kind.
//!
//! Source: Tarjan, "Depth-first search and linear graph algorithms" (1972), here with a path on the
//! heap instead of recursion; Adya, "Weak consistency" (1999), chapter 4, for the kinds of cycles;
//! Kingsbury and Alvaro, "Elle" (2020), 5, for searching components before cycles.

mod components;
mod graph;
mod search;

pub(super) use self::components::components;
pub(super) use self::graph::{Edges, Graph, Kinds};
pub(super) use self::search::{Cycle, Found, Hop, Pattern, find, find_any};

/// The dependencies that a cycle consists of. Edges of time may be in it too.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Shape {
    /// Only `ww` edges.
    Writes,
    /// At least one `wr` edge, and no `rw` edge.
    Reads,
    /// Exactly one `rw` edge.
    SingleMiss,
    /// Two or more `rw` edges, none directly after another.
    Nonadjacent,
    /// Two `rw` edges, one directly after the other.
    Adjacent,
}
