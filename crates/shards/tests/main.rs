//! The tests of `quorate-shards`.

#![expect(clippy::unwrap_used, reason = "a test fails by a panic")]

mod cluster;
mod conformance;
mod merge_model;
mod mistakes;
mod nodes;
mod operations;
mod parts;
mod properties;
mod scripts;
mod simulation;
mod transactions;
