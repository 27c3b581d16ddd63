//! The tests of this crate, except those that need a program of their own. Run one module with
//! `cargo test -p quorate-transport MODULE::`.

mod addresses;
mod answers;
mod callers;
mod calls;
#[cfg(feature = "tokio")]
mod claims;
mod conformance;
mod courier;
mod driver;
#[cfg(feature = "tokio")]
mod gate;
mod kit;
mod multiplexer;
mod properties;
mod relay;
mod scripts;
mod shelf;
mod simulation;
mod spy;
mod streams;
#[cfg(feature = "tokio")]
mod tcp;
#[cfg(feature = "tls")]
mod tls;
mod tokio_runtimes;
#[cfg(feature = "tower")]
mod tower;
mod trace;
mod traffic;
mod turns;
