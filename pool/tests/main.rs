//! The tests of this crate, in virtual time. `examples/cache` has one with real processes.

mod calls;
mod simulation;
mod site;
#[cfg(feature = "tls")]
mod tls;
