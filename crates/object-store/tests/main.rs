//! The cores on a model of a store, and the handles in memory and on a real server.

#![expect(clippy::unwrap_used, reason = "a panic in a function of a test fails that test")]

mod conformance;
mod damage;
mod elections;
mod hardened;
mod lab;
mod logs;
mod model;
#[cfg(all(unix, feature = "s3"))]
mod processes;
mod properties;
mod scripts;
#[cfg(feature = "s3")]
mod server;
mod simulation;
mod storage;
mod stories;
