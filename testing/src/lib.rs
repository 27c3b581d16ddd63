#![doc = include_str!("../README.md")]

mod cluster;
mod finding;
mod model;
mod order;
mod replicas;
mod simulation;
mod tree;

pub use quorate_sim::{Draw, Failure};
pub use simulation::Simulation;
