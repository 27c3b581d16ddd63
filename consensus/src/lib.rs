#![doc = include_str!("../README.md")]
//!
//! [`Config::min_zones`]: crate::raft::Config::min_zones
//! [`Config::paxos_elections`]: crate::raft::Config::paxos_elections
//! [`Groups`]: crate::groups::Groups
//! [`Stale`]: crate::raft::ReadPolicy::Stale
//! [`lease_reads`]: crate::raft::Config::lease_reads

// `raft` and `paxos` are the two protocols, and each lists its own modules. `groups` multiplexes
// many Raft cores. `membership` says which nodes belong to a cluster, and `quorum` which sets of
// them can decide. `proposals` and `update_queue` are building blocks for drivers.

mod entry;
pub mod groups;
mod membership;
pub mod paxos;
mod proposals;
mod quorum;
pub mod raft;
mod sync;
mod update_queue;

pub use entry::{Entry, Index, LogId, Payload, Term};
pub use membership::{Membership, Rule};
pub use proposals::{Outcome, Proposals, TooMany};
pub use quorate_core::{
    self, Bytes, Certainty, FetchId, Instant, NodeId, ParseIdError, Protocol, WriteId,
};
pub use quorum::{Flexible, Joint, Majority, Quorum, QuorumError, Tally, Zoned};
pub use update_queue::{SendError, UpdateQueue, UpdateSender};
