#![doc = include_str!("replication/manual.md")]

mod authority;
mod callers;
mod change;
mod combined;
mod compaction;
mod cursor;
mod error;
mod members;
mod packet;
mod part;
mod replica;
mod roster;
mod start;
mod status;
mod store;
mod stores;
mod watch;

pub use cursor::{Cursor, Update};
pub use error::{AppendError, ReadError};
#[doc(no_inline)]
pub use quorate_replication::primary::Index;
#[doc(no_inline)]
pub use quorate_replication::*;
pub use replica::{Appended, Replica};
pub use start::ReplicaConfig;
pub use status::ReplicaStatus;
pub use store::{Store, StoreStatus};

/// Thread-free internals for the simulation and the fuzz targets. They may change at any time.
#[doc(hidden)]
pub mod simulated {
    pub use super::change::Change;
    pub use super::combined::{Combined, Setup, Write};
    pub use super::packet::Packet;
    pub use super::roster::{Member, RolesRecord, Roster};
    pub use super::store::addresses::Addresses;
    pub use super::stores::Stores;
}
