#![doc = include_str!("../README.md")]

// `server` is the host below all handles. `running` drives any core on it, and `engine` is `Node`
// with all that it needs. Each has its own map of modules. `host`, `admin`, `client` and `state`
// only group their public names.
//
// Each module with a feature has the handles of one family, which run that family's cores on a
// host. `internal` exports the code that `quorate-shards` and the tool reuse.

pub mod admin;
pub mod client;
#[cfg(feature = "consensus")]
pub mod consensus;
#[cfg(feature = "coordination")]
pub mod coordination;
#[cfg(feature = "crdt")]
pub mod crdt;
mod engine;
mod error;
pub mod host;
#[doc(hidden)]
pub mod internal;
#[cfg(feature = "membership")]
pub mod membership;
#[cfg(feature = "replication")]
pub mod replication;
mod running;
mod server;
#[doc(hidden)]
pub mod simulated;
pub mod state;
#[cfg(feature = "transactions")]
pub mod transactions;

use quorate_codec::node as codec;

// The families without a handle.
#[cfg(feature = "clocks")]
#[doc(inline)]
pub use quorate_clocks as clocks;
#[cfg(feature = "partitioning")]
#[doc(inline)]
pub use quorate_partitioning as partitioning;
#[cfg(feature = "resilience")]
#[doc(inline)]
pub use quorate_resilience as resilience;

// The names of a first program.
pub use engine::error::{ReadError, StartError, StopError, WriteError};
pub use engine::node::{Node, RequestKey};
pub use engine::state::machine::StateMachine;
pub use engine::store;
pub use error::Error;
#[doc(inline)]
pub use host::{Config, ConfigError, Host, HostConfig, Tuning};
pub use quorate_core::NodeId;

// Short paths for the names of the modules, and the names of other crates in our signatures.
#[cfg(feature = "tls")]
#[doc(no_inline)]
pub use host::{TlsConfig, TlsStage};
#[doc(no_inline)]
pub use {
    admin::{
        Backup, BackupError, BackupInfo, ClusterId, Health, PeerProblem, Reason, ShardCounts,
        Status, Summary, recover_alone, restore, skip_entry, verify_backup,
    },
    bytes::Bytes,
    client::{Client, ClientConfig, ClientError, Query, Right},
    host::{CustomPart, Running},
    quorate_consensus::Index,
    quorate_core::{Certainty, ParseIdError},
    state::{
        Applied, Commands, Data, DiskMachine, FollowError, Machine, OnDisk, Pairs,
        assert_deterministic,
    },
};
pub use {quorate_consensus, quorate_core};
