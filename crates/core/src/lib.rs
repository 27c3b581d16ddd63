#![doc = include_str!("../README.md")]

// `protocol` and `outputs` define a core. Most other modules have one trait or one small type. A
// trait belongs here only if it has two implementations and a generic user. The hidden modules
// serve other Quorate crates: `settings` for serde, `witness` for rollback detection, and `system`,
// the only module that reads a clock.
mod backoff;
mod certainty;
mod deadlines;
mod disk;
mod id;
mod instant;
pub mod list;
mod node_id;
mod outputs;
mod protocol;
mod random;
mod reply;
mod request_error;
mod runtime;
#[cfg(feature = "serde")]
#[doc(hidden)]
pub mod settings;
mod storage;
#[doc(hidden)]
pub mod system;
mod time;
mod transport;
pub mod varint;
mod wire;
#[doc(hidden)]
pub mod witness;

pub use backoff::exponential_backoff;
pub use bytes::{Bytes, BytesMut};
pub use certainty::Certainty;
pub use deadlines::Deadlines;
pub use disk::{Disk, File};
pub use id::ParseIdError;
#[doc(hidden)]
pub use id::parse_id;
pub use instant::Instant;
pub use node_id::{NameCollision, NodeId};
pub use outputs::Outputs;
pub use protocol::{FetchId, Output, OutputOf, Protocol, WriteId};
pub use random::SplitMix64;
pub use reply::{Reply, RequestId};
pub use request_error::RequestError;
pub use runtime::Runtime;
pub use storage::{NoStorage, Storage, StorageError};
pub use time::{ClockBound, TimeSource, Timer, Unbounded, Wall};
pub use transport::{Closed, Transport};
pub use wire::{DecodeError, Wire, take_bytes};
