#![doc = include_str!("../README.md")]

mod addresses;
mod backlog;
mod backup;
mod batch;
mod calls;
mod client;
mod closing;
mod cluster_id;
mod config;
#[cfg(test)]
mod conformance;
mod deterministic;
mod directory;
mod directory_numbers;
mod disk;
mod dispatcher;
mod entry;
mod error;
#[cfg(feature = "tracing")]
mod events;
mod files;
mod follow;
mod gate;
#[doc(hidden)]
pub mod gauge;
mod header;
mod health;
#[cfg(feature = "http")]
mod http;
mod identity;
mod keeper;
mod machine;
mod meter;
mod node;
mod offline;
mod over;
#[doc(hidden)]
pub mod parts;
mod program;
mod query;
mod relay;
mod replicated;
mod reply;
mod requests;
mod running;
mod security;
mod server;
mod service;
#[cfg(feature = "toml")]
mod settings;
#[doc(hidden)]
pub mod simulated;
mod start;
mod state;
mod status;
pub mod store;
mod threads;
#[doc(hidden)]
pub mod values;
mod wire;
mod work;

use quorate_codec::node as codec;

pub use backup::{Backup, BackupError, BackupInfo, force_restore, restore, verify_backup};
pub use bytes::Bytes;
pub use client::{Client, ClientConfig, ClientError, Right};
pub use cluster_id::ClusterId;
pub use config::{Config, ConfigError};
pub use deterministic::assert_deterministic;
pub use disk::{Data, DiskMachine, OnDisk, Pairs};
pub use error::{ReadError, StartError, StopError, WriteError};
pub use follow::{Applied, Commands, FollowError};
pub use health::Health;
pub use machine::{Machine, StateMachine};
pub use node::{Node, RequestKey};
pub use offline::{found_alone, recover_alone, skip_entry};
pub use query::Query;
pub use quorate_consensus::{self, Index, NodeId};
pub use quorate_core::{self, Certainty, ParseIdError};
#[cfg(feature = "tls")]
pub use quorate_transport::{TlsConfig, TlsStage};
pub use status::{PeerProblem, Reason, ShardCounts, Status, Summary};
