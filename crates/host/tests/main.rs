//! The tests of this crate. Run one module with `cargo test -p quorate-host MODULE::`.

#![expect(clippy::unwrap_used, reason = "a panic in a function of a test fails that test")]

mod backups;
mod bootstrap;
#[cfg(feature = "tls")]
mod custom;
mod directories;
mod families;
mod full_disk;
mod notes;
mod parts;
mod peers;
mod port;
mod requests;
mod runtimes;
mod salvage;
#[cfg(feature = "toml")]
mod settings;
mod simulation;
mod site;
#[cfg(feature = "tls")]
mod tls;
#[cfg(all(feature = "grpc", feature = "tls", feature = "websocket"))]
mod tunnels;
mod world;
