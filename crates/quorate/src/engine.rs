//! The engine of `Node`: a state that Raft replicates, with its server and its client.
//!
//! Where to start reading:
//!
//! - `protocol/relay` wraps Raft with retries, bootstrap, membership changes and snapshots. It
//!   performs no I/O. `protocol/requests` is the deduplication table.
//! - `state` runs the user's code on its own threads, with the state in memory or on disk.
//! - `server` opens the sockets and the directory, and drives the protocol.
//! - `node` connects these three, and is the public handle. `Node<S>` is a thin wrapper around the
//!   untyped `AnyNode`, so most code is compiled once instead of in each user's crate.
//! - `client` is the remote client, and `admin` has backups, offline repairs and the status.
//! - `config` supplies all tasks, times, random numbers and files, so the same server runs alone,
//!   on a host and in virtual time.

pub(crate) mod admin;
pub(crate) mod client;
pub(crate) mod config;
#[cfg(test)]
mod conformance;
pub(crate) mod error;
pub(crate) mod gauge;
pub(crate) mod node;
pub(crate) mod protocol;
pub(crate) mod server;
pub(crate) mod state;
pub mod store;
#[doc(hidden)]
pub(crate) mod values;
