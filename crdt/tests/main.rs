//! The tests of this crate. Run one module with `cargo test -p quorate-crdt MODULE::`.

mod cluster;
mod conformance;
mod copies;
mod divergence;
mod files;
mod group;
mod handlers;
mod identity;
mod limits;
mod models;
mod oracle;
mod picture;
mod properties;
mod scripts;
mod serde_forms;
#[path = "../../crates/core/tests/serde_laws.rs"]
mod serde_laws;
mod simulation;
mod spellings;
mod spreading;
mod verbs;
