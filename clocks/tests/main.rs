//! The tests of this crate, except those that need a program of their own. Run one module with
//! `cargo test -p quorate-clocks MODULE::`.

mod bounds;
mod ceilings;
mod conformance;
mod conversions;
mod exhaustive;
mod properties;
mod scripts;
#[cfg(feature = "serde")]
mod serde;
#[cfg(feature = "serde")]
#[path = "../../crates/core/tests/serde_laws.rs"]
mod serde_laws;
#[cfg(feature = "serde")]
mod serde_properties;
mod simulation;
mod snowflake;
mod threads;
