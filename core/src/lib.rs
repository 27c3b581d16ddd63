#![doc = include_str!("../README.md")]

mod backoff;
mod certainty;
mod deadlines;
mod disk;
mod instant;
mod outputs;
mod protocol;
mod random;
mod reply;
mod runtime;
mod storage;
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
pub use instant::Instant;
pub use outputs::Outputs;
pub use protocol::{FetchId, NodeId, Output, OutputOf, Protocol, WriteId};
pub use random::SplitMix64;
pub use reply::{Reply, RequestId};
pub use runtime::Runtime;
pub use storage::{NoStorage, Storage, StorageError};
pub use time::{ClockBound, TimeSource, Timer, Unbounded, Wall};
pub use transport::{Closed, Transport};
pub use wire::{DecodeError, Wire, take_bytes};
