#![doc = include_str!("../README.md")]

mod command;
mod consistent_core;
mod cut_off;
mod error;
mod expiry;
mod keys;
mod lease;
mod store;
mod task;
mod txn;
mod waiters;
mod watch;

pub use command::{Applied, Command, Done, KeyValue, LeaseId};
pub use consistent_core::ConsistentCore;
pub use error::{Failed, Refused};
pub use keys::Keys;
pub use lease::{Lease, Lock};
pub use quorate::{self, Config, NodeId, StartError};
pub use quorate_clocks::{Generation, Revision};
pub use store::Store;
pub use txn::{Compare, Txn};
pub use watch::{Change, Changes, Watch};
