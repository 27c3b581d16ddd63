//! The tests of this crate. Run one module with `cargo test -p quorate-transactions MODULE::`.

#![expect(clippy::unwrap_used, reason = "a panic in a function of a test fails that test")]

mod cluster;
mod conformance;
mod exhaustive;
mod lock;
mod mvcc;
mod percolator;
mod properties;
mod receiver;
mod saga;
#[cfg(feature = "driver")]
mod sagas;
mod scripts;
mod scripts_lock;
mod scripts_mvcc;
mod scripts_percolator;
mod simulation;
mod sockets;
mod solo;
mod streams;
mod two_phase;
mod workflows;
mod xa;
