#![doc = include_str!("../README.md")]
//!
//! Start with [`raft::Raft`]. A driver uses [`Proposals`] to find the caller that waits for an
//! entry. For one value without a log, start with [`paxos::Register`].
//!
//! [`Config::min_zones`]: crate::raft::Config::min_zones
//! [`Config::paxos_elections`]: crate::raft::Config::paxos_elections
//! [`Config::zones`]: crate::raft::Config::zones
//! [`Delivery::Committed`]: crate::raft::Delivery::Committed
//! [`Delivery::Read`]: crate::raft::Delivery::Read
//! [`Delivery::Transferred`]: crate::raft::Delivery::Transferred
//! [`Event::MembershipCommitted`]: crate::raft::Event::MembershipCommitted
//! [`Groups`]: crate::groups::Groups
//! [`Register::new`]: crate::paxos::Register::new
//! [`SnapshotDue`]: crate::raft::Event::SnapshotDue
//! [`Stale`]: crate::raft::ReadPolicy::Stale
//! [`announce_commits`]: crate::raft::Config::announce_commits
//! [`begin_snapshot`]: crate::raft::Raft::begin_snapshot
//! [`campaign`]: crate::raft::Raft::campaign
//! [`change_membership`]: crate::raft::Raft::change_membership
//! [`check_quorum`]: crate::raft::Config::check_quorum
//! [`lease_reads`]: crate::raft::Config::lease_reads
//! [`priority`]: crate::raft::Config::priority
//! [`propose`]: crate::raft::Raft::propose
//! [`read`]: crate::raft::Raft::read
//! [`snapshot_after_bytes`]: crate::raft::Config::snapshot_after_bytes
//! [`trailing_entries`]: crate::raft::Config::trailing_entries
//! [`transfer_leadership`]: crate::raft::Raft::transfer_leadership
//! [`write_snapshot`]: crate::raft::Raft::write_snapshot

mod entry;
pub mod groups;
#[cfg(feature = "hosted")]
pub mod hosted;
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
