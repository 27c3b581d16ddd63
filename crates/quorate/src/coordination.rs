#![doc = include_str!("coordination/manual.md")]
//!
//! [`campaign`]: crate::coordination::ConsistentCore::campaign
//! [`lease`]: crate::coordination::ConsistentCore::lease
//! [`lock`]: crate::coordination::ConsistentCore::lock
//! [`txn`]: crate::coordination::ConsistentCore::txn
//! [`watch`]: crate::coordination::ConsistentCore::watch

// Where to start reading:
//
// - `store` is the replicated state machine, and `work_queue` has a second, independent one.
// - `task` renews the leases of one process and acquires its locks. Members and clients share it,
//   and reach the store through `link`.
// - `expiry` ends the leases of failed processes. It measures time with `working_clock`, which
//   stands still while the cluster cannot commit.
// - The script `tests/scripts/coordination/locks/a_suspended_holder` shows why locks need fencing
//   tokens.

mod candidate;
mod client;
mod command;
mod compare;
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

pub use candidate::Candidate;
pub use client::Client;
pub use command::{Applied, Command, Done, KeyValue, KeyValueRef, LeaseId};
pub use compare::Compare;
pub use consistent_core::ConsistentCore;
pub use error::{Failed, Refused};
pub use expiry::Expiry;
pub use keys::Keys;
pub use lease::{Lease, Lock};
pub use leases::{Due, Leases};
pub use limits::Limits;
pub use quorate_clocks::{Generation, Revision};
pub use store::{Store, restore_with_leases};
pub use txn::Txn;
pub use watch::{Change, Changes, Watch};
pub use watches::{Notice, WatchId, Watches};
pub use work_queue::{
    DeadLetter, JobId, QueueError, QueueLimits, QueueStats, QueueStore, Receipt, Received,
    WorkQueue,
};

#[doc(hidden)]
pub use work_queue::{QueueAction, QueueAnswer, QueueCommand};
