#![doc = include_str!("../README.md")]
//!
//! [`write`]: Replicator::write
//! [`last_write()`]: Replicator::last_write
//! [`is_durable`]: Replicator::is_durable
//! [`value()`]: Replicator::value
//! [`renew`]: Replicator::renew
//! [`set_members`]: Replicator::set_members
//! [`apply`]: Crdt::apply
//! [`digest()`]: Crdt::digest
//! [`diff`]: Crdt::diff
//! [`load`]: Crdt::load
//! [`repair`]: Crdt::repair
//! [`mutate`]: Crdt::mutate
//! [`collect`]: Crdt::collect
//! [`take_over`]: BoundedCounter::take_over
//! [`owners`]: BoundedCounter::owners
//! [`max_message_bytes`]: Config::max_message_bytes
//! [`NodeId`]: quorate_core::NodeId

mod bounded_counter;
mod causal_log;
mod count;
mod crdt;
mod delta;
mod dots;
mod encoding;
mod file;
mod g_counter;
#[cfg(feature = "hosted")]
pub mod hosted;
#[cfg(any(feature = "hosted", feature = "serde"))]
mod kind;
mod lww_map;
mod lww_register;
mod merge;
mod merged;
mod mv_register;
mod number;
mod or_map;
mod or_set;
mod pn_counter;
mod replica;
mod replicator;
mod rw_set;
#[cfg(feature = "serde")]
mod serde_forms;
mod stamped;
mod store;

pub use bounded_counter::{BoundedCounter, NotEnough};
pub use causal_log::CausalLog;
pub use crdt::Crdt;
pub use delta::{Delta, Digest};
pub use g_counter::GCounter;
pub use lww_map::LwwMap;
pub use lww_register::LwwRegister;
pub use merge::Merge;
pub use merged::Merged;
pub use mv_register::MvRegister;
pub use or_map::OrMap;
pub use or_set::OrSet;
pub use pn_counter::PnCounter;
pub use replica::ReplicaId;
pub use replicator::{Config, Event, Message, Record, Replicator, Stats, WriteError};
pub use rw_set::RwSet;
pub use stamped::Behind;

pub use quorate_clocks::{self, Timestamp};
pub use quorate_core::{self, Bytes, BytesMut, Certainty, DecodeError, ParseIdError};
