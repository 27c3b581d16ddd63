//! Locks, leases, watches and queues.

#![expect(clippy::unwrap_used, reason = "a panic in a function of a test fails that test")]

mod candidates;
mod clients;
pub(crate) mod cluster;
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
pub(crate) mod scripts;
pub(crate) mod store;
mod watch_sets;
mod watches;
pub(crate) mod work_queue;
