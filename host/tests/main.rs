//! The tests of this crate. Run one module with `cargo test -p quorate-host MODULE::`.

#![expect(clippy::unwrap_used, reason = "a panic in a function of a test fails that test")]

mod bootstrap;
mod directories;
mod full_disk;
mod notes;
mod peers;
mod requests;
mod salvage;
mod site;
#[cfg(feature = "tls")]
mod tls;
mod world;
