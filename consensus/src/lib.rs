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
#[cfg(feature = "driver")]
pub mod node;
pub mod paxos;
mod proposals;
pub mod quorum;
pub mod raft;
mod sync;
pub mod update_queue;

pub use entry::{Entry, Index, LogId, Payload, Term};
pub use membership::{Membership, Rule};
#[cfg(feature = "driver")]
#[doc(inline)]
pub use node::{NodeConfig, RaftNode};
pub use proposals::{Outcome, Proposals, TooMany};
#[doc(no_inline)]
pub use quorate_core::{
    self, Bytes, Certainty, Closed, FetchId, Instant, NodeId, ParseIdError, Protocol, Transport,
    WriteId,
};
#[cfg(feature = "tokio")]
#[doc(no_inline)]
pub use quorate_transport::Tokio;
#[doc(inline)]
pub use quorum::Majority;
pub use quorum::{Flexible, Joint, Quorum, QuorumError, Tally, Zoned};
#[doc(inline)]
pub use raft::MemoryStore;
pub use update_queue::{SendError, UpdateQueue, UpdateSender};
