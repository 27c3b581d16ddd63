#![doc = include_str!("../README.md")]
//!
//! Start with [`raft::Raft`]. A driver uses [`Proposals`] to find the caller that waits for an
//! entry. For one value without a log, start with [`paxos::Register`].

mod entry;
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
pub use quorate_core::{self, FetchId, Instant, NodeId, Protocol, WriteId};
pub use quorum::{Flexible, Joint, Majority, Quorum, QuorumError, Tally, Zoned};
pub use update_queue::{SendError, UpdateQueue, UpdateSender};
