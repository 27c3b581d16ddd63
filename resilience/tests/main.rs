//! The tests of this crate, except those that need a program of their own. Run one module with
//! `cargo test -p quorate-resilience MODULE::`.

mod certainty;
mod conformance;
mod futures;
#[cfg(feature = "http")]
mod http;
mod properties;
mod scripts;
#[cfg(feature = "serde")]
mod settings;
mod shared;
mod short_forms;
mod simulation;
#[cfg(feature = "tower")]
mod tower;
#[cfg(feature = "tracing")]
mod tracing;
mod virtual_time;
