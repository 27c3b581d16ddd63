//! All tests of the crate, in one program.

#![cfg(test)]

mod appends;
mod cluster;
mod conformance;
mod failover;
mod hosted;
mod leaderless;
mod log_store;
mod lost_data;
mod properties;
mod scripts;
mod simulation;
