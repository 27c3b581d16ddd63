//! The tests of this crate, except those that need a program of their own. Run one module with
//! `cargo test -p quorate-partitioning MODULE::`.

mod cluster;
mod conformance;
mod names;
mod properties;
mod quality;
mod refusals;
mod schedules;
mod scripts;
#[cfg(feature = "serde")]
mod serde_forms;
#[cfg(feature = "serde")]
#[path = "../../crates/core/tests/serde_laws.rs"]
mod serde_laws;
mod simulation;
