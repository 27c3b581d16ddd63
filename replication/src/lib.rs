#![doc = include_str!("../README.md")]

mod copies;
#[cfg(feature = "hosted")]
pub mod hosted;
pub mod leaderless;
pub mod primary;

pub use copies::Copies;
pub use quorate_clocks::Generation;
pub use quorate_core::{self, Bytes, Certainty, Instant, NodeId, ParseIdError, Protocol};
#[cfg(feature = "wal")]
pub use quorate_wal;
