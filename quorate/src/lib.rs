#![doc = include_str!("../README.md")]

mod admin;
mod client;
mod config;
#[cfg(test)]
mod conformance;
mod error;
#[doc(hidden)]
pub mod gauge;
#[doc(hidden)]
pub mod internal;
mod node;
mod protocol;
mod server;
#[doc(hidden)]
pub mod simulated;
mod state;
pub mod store;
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
pub use quorate_host::{self, Host, HostConfig};
#[cfg(feature = "tls")]
pub use quorate_transport::{TlsConfig, TlsStage};
pub use state::deterministic::assert_deterministic;
pub use state::disk::{Data, DiskMachine, OnDisk, Pairs};
pub use state::follow::{Applied, Commands, FollowError};
pub use state::machine::{Machine, StateMachine};
pub use state::query::Query;
