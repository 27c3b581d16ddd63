#![doc = include_str!("../README.md")]
//!
//! [`NodeId`]: quorate_core::NodeId
//! [`Raft`]: quorate_consensus::raft::Raft
//! [`open`]: crate::RaftStore::open
//! [`Raft::open`]: quorate_consensus::raft::Raft::open

// `store` has the storage of one Raft node, and `group_store` that of many groups. `positions`
// tracks where each entry and snapshot is in the log, and `worker` is the background thread.

mod group_store;
mod positions;
mod store;
mod worker;

pub use group_store::GroupStore;
pub use store::RaftStore;
pub use {quorate_consensus, quorate_core, quorate_wal};
