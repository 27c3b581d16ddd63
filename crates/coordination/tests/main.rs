//! The tests of this crate. Run one module with `cargo test -p quorate-coordination MODULE::`.

#![expect(clippy::unwrap_used, reason = "a panic in a function of a test fails that test")]

mod candidates;
mod clients;
mod cluster;
mod conformance;
mod costs;
mod history;
mod leases;
mod nested;
mod outages;
mod own_leases;
mod picture;
mod properties;
mod recovery;
mod scripts;
mod simulation;
mod store;
mod watch_sets;
mod watches;
mod work_queue;
