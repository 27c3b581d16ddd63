#![doc = include_str!("../README.md")]

// Every value type is a thin wrapper around `store`, which does all merging. `crdt` and `merge`
// have the traits that the types share, and `delta` the format of their changes. `replicator` is
// the protocol that keeps copies equal, and `named` puts many values under it. For a message
// trace, see `tests/scripts/replicator/a_partition`.

mod bounded_counter;
mod causal_log;
mod count;
mod crdt;
pub mod delta;
mod dots;
mod encoding;
mod file;
mod g_counter;
#[cfg(any(feature = "named", feature = "serde"))]
mod kind;
mod lww_map;
mod lww_register;
mod merge;
mod merged;
mod mv_register;
#[cfg(feature = "named")]
pub mod named;
mod number;
mod or_map;
mod or_set;
mod pn_counter;
mod replica;
pub mod replicator;
mod rw_set;
#[cfg(feature = "serde")]
mod serde_forms;
mod stamped;
mod store;

pub use bounded_counter::{BoundedCounter, NotEnough};
pub use causal_log::CausalLog;
pub use crdt::Crdt;
pub use delta::Delta;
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
#[doc(inline)]
pub use replicator::Replicator;
pub use replicator::{Config, Event, Message, Record, WriteError};
pub use rw_set::RwSet;
pub use stamped::Behind;

#[doc(no_inline)]
pub use quorate_clocks::{self, Timestamp};
#[doc(no_inline)]
pub use quorate_core::{self, Bytes, BytesMut, Certainty, DecodeError, ParseIdError};
