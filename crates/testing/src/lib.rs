#![doc = include_str!("../README.md")]

// The simulated nodes in `cluster` replicate only the numbers of commands, so the events of a run
// never depend on the user's state. `replicas` mirrors each of their steps with that state, `model`
// is the fault-free copy, and `order` checks that the log is a valid linearization.

mod cluster;
mod finding;
mod model;
mod order;
mod replicas;
mod simulation;
mod tree;

pub use quorate_sim::{Draw, Failure};
pub use simulation::Simulation;
