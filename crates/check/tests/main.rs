//! The tests of this crate. Run one module with `cargo test -p quorate-check MODULE::`.

mod conformance;
mod conformance_transactions;
mod fields;
mod guarantees;
#[path = "../../sim/tests/kept.rs"]
mod kept;
mod linear;
mod properties_linear;
mod properties_transactions;
mod transactions;
