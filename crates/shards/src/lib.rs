#![doc = include_str!("../README.md")]

// Where to start reading:
//
// - `relay` is the protocol core around the Raft groups, and `state` owns the store on its own
//   thread. Both list their submodules.
// - `catalog` is the state of the group that lists the nodes and the ranges.
// - `form` has the stored and wire formats.
// - `transactions/driver` sends Percolator's requests to the ranges, and `state/rows` serves them.
// - The scripts in `tests/scripts/ranges` show a split, a move and a merge.

mod admin;
mod backup;
mod catalog;
mod client;
mod command;
mod descriptor;
mod form;
mod halt;
mod identity;
mod layout;
mod merge;
mod message;
mod node;
mod page;
mod range_status;
mod recovery;
mod relay;
mod replica_meta;
mod request;
mod shards;
#[doc(hidden)]
pub mod simulated;
mod state;
#[cfg(feature = "transactions")]
pub mod transactions;
mod vitals;

pub use client::Client;
pub use descriptor::RangeInfo;
pub use layout::Layout;
pub use page::Page;
pub use quorate::{
    self, Backup, BackupError, Bytes, Certainty, ClientConfig, ClientError, Config, Host,
    HostConfig, NodeId, StartError,
};
pub use quorate_partitioning::RangeId;
pub use quorate_partitioning::range_map::KeyRange;
pub use range_status::{HaltedReplica, RangeStatus};
pub use recovery::RecoveryPlan;
pub use shards::Shards;
