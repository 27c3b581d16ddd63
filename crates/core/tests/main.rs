//! The tests of this crate, except those that need a program of their own. Run one module with
//! `cargo test -p quorate-core MODULE::`.

mod conformance;
mod conversions;
mod properties;
#[cfg(feature = "serde")]
mod serde_laws;
#[cfg(feature = "serde")]
mod settings;
mod wire;
