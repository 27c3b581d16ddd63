#![doc = include_str!("../README.md")]

// Where to start reading:
//
// - `protocol/relay` wraps Raft with retries, bootstrap, membership changes and snapshots. It
//   performs no I/O. `protocol/requests` is the deduplication table.
// - `state` runs the user's code on its own threads, with the state in memory or on disk.
// - `server` opens the sockets and the directory, and drives the protocol.
// - `node` connects these three, and is the public handle. `Node<S>` is a thin wrapper around the
//   untyped `AnyNode`, so most code is compiled once instead of in each user's crate.
// - `client` is the remote client, and `admin` has backups, offline repairs and the status.
// - `config` supplies all tasks, times, random numbers and files, so the same server runs alone, on
//   a host and in virtual time.
// - `internal` exports the code that `quorate-shards` reuses.

mod admin;
mod client;
mod config;
#[cfg(test)]
mod conformance;
#[cfg(feature = "consensus")]
pub mod consensus;
#[cfg(feature = "coordination")]
pub mod coordination;
#[cfg(feature = "crdt")]
pub mod crdt;
mod error;
#[doc(hidden)]
pub mod gauge;
pub mod host;
#[doc(hidden)]
pub mod internal;
#[cfg(feature = "membership")]
pub mod membership;
mod node;
mod protocol;
#[cfg(feature = "replication")]
pub mod replication;
mod server;
#[doc(hidden)]
pub mod simulated;
mod state;
pub mod store;
#[cfg(feature = "transactions")]
pub mod transactions;
#[doc(hidden)]
pub mod values;

use quorate_codec::node as codec;

pub use admin::backup::{Backup, BackupError, BackupInfo, force_restore, restore, verify_backup};
pub use admin::health::Health;
pub use admin::offline::{found_alone, recover_alone, skip_entry};
pub use admin::status::{PeerProblem, Reason, ShardCounts, Status, Summary};
pub use bytes::Bytes;
pub use client::{Client, ClientConfig, ClientError, Right};
pub use config::{Config, ConfigError};
pub use error::{ReadError, StartError, StopError, WriteError};
pub use node::{Node, RequestKey};
pub use protocol::cluster_id::ClusterId;
pub use quorate_consensus::{self, Index, NodeId};
pub use quorate_core::{self, Certainty, ParseIdError};
pub use quorate_host::{CustomPart, Host, HostConfig, Running};
#[cfg(feature = "tls")]
pub use quorate_transport::{TlsConfig, TlsStage};
pub use state::deterministic::assert_deterministic;
pub use state::disk::{Data, DiskMachine, OnDisk, Pairs};
pub use state::follow::{Applied, Commands, FollowError};
pub use state::machine::{Machine, StateMachine};
pub use state::query::Query;
