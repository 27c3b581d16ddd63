//! The tests of this crate, in virtual time. `examples/cache` has one with real processes.

mod calls;
#[cfg(feature = "serde")]
mod settings;
mod simulation;
mod site;
#[cfg(feature = "tls")]
mod tls;
#[cfg(feature = "tower")]
mod tower;
