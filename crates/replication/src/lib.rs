#![doc = include_str!("../README.md")]

// `primary` (the log) and `leaderless` (the store) are independent protocol cores that share only
// `Copies`. Start reading at `primary/replica.rs` or `leaderless/store.rs`; each lists its modules.
// For message traces of a failover and of a
// tombstone removal, see `primary/divergence` and `leaderless/a_deletion` in `tests/scripts`.

mod copies;
pub mod leaderless;
pub mod primary;

pub use copies::Copies;
pub use quorate_clocks::Generation;
pub use quorate_core::{self, Bytes, Certainty, Instant, NodeId, ParseIdError, Protocol};
#[cfg(feature = "wal")]
pub use quorate_wal;
