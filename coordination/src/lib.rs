#![doc = include_str!("../README.md")]
//!
//! [`campaign`]: crate::ConsistentCore::campaign
//! [`delete`]: crate::ConsistentCore::delete
//! [`get`]: crate::ConsistentCore::get
//! [`leader`]: crate::ConsistentCore::leader
//! [`lease`]: crate::ConsistentCore::lease
//! [`list`]: crate::ConsistentCore::list
//! [`lock`]: crate::ConsistentCore::lock
//! [`put`]: crate::ConsistentCore::put
//! [`txn`]: crate::ConsistentCore::txn
//! [`watch`]: crate::ConsistentCore::watch
//! [`with_ttl`]: crate::ConsistentCore::with_ttl
//! [`require_leader`]: crate::Watch::require_leader

mod candidate;
mod client;
mod command;
#[cfg(test)]
mod conformance;
mod consistent_core;
mod cut_off;
mod error;
mod expiry;
mod keys;
mod lease;
mod leases;
mod limits;
mod link;
mod process;
mod queries;
mod queue;
mod store;
mod task;
mod txn;
mod waiters;
mod watch;
mod watches;
mod work_queue;
mod working_clock;

pub use bytes::Bytes;
pub use candidate::Candidate;
pub use client::Client;
pub use command::{Applied, Command, Done, KeyValue, KeyValueRef, LeaseId};
pub use consistent_core::ConsistentCore;
pub use error::{Failed, Refused};
pub use expiry::Expiry;
pub use keys::Keys;
pub use lease::{Lease, Lock};
pub use leases::{Due, Leases};
pub use limits::Limits;
pub use quorate::{
    self, Certainty, ClientConfig, ClientError, Config, Host, HostConfig, NodeId, StartError,
};
pub use quorate_clocks::{Generation, Revision};
pub use quorate_core::ParseIdError;
pub use store::{Store, restore_with_leases};
pub use txn::{Compare, Txn};
pub use watch::{Change, Changes, Watch};
pub use watches::{Notice, WatchId, Watches};
pub use work_queue::{
    DeadLetter, JobId, QueueError, QueueLimits, QueueStats, QueueStore, Receipt, Received,
    WorkQueue,
};
#[doc(hidden)]
pub use work_queue::{QueueAction, QueueAnswer, QueueCommand};
