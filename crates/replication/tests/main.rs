//! All tests of the crate, in one program.

#![cfg(test)]

mod appends;
mod cluster;
mod conformance;
mod failover;
mod forks;
mod held_commits;
mod key_compaction;
mod leaderless;
mod log_store;
mod lost_data;
mod mending;
mod moves;
mod pairs;
mod properties;
mod scripts;
mod simulation;
