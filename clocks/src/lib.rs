#![doc = include_str!("../README.md")]

// The modules are mostly independent, with one pattern each. Only `source` reads a system clock;
// the others take the time as an argument or from a `TimeSource`.

#[cfg(feature = "serde")]
pub mod as_text;
pub mod bound;
mod context;
mod dotted;
pub mod generation;
pub mod hybrid;
mod interval_tree;
pub mod lamport;
#[cfg(feature = "serde")]
mod serde_forms;
mod siblings;
pub mod skew;
pub mod snowflake;
pub mod source;
mod sync;
pub mod timestamp;
pub mod vector;
pub mod versions;

#[doc(inline)]
pub use bound::CommitWait;
pub use bound::{BoundTracker, ReadWindow, SyncReport, SyncStatus, Visibility, Wait};
pub use context::CausalContext;
pub use dotted::DottedVersion;
#[doc(inline)]
pub use generation::GenerationClock;
pub use generation::{Generation, Seen};
#[doc(inline)]
pub use hybrid::HybridClock;
pub use hybrid::{HybridClockBuilder, HybridState, ObserveError, Restart, TickError};
pub use interval_tree::IntervalTreeClock;
pub use lamport::Exhausted;
#[doc(inline)]
pub use lamport::LamportClock;
pub use siblings::DvvSet;
pub use skew::{Jump, JumpMonitor, Sample, SkewMonitor, Verdict};
#[doc(inline)]
pub use snowflake::SnowflakeIds;
pub use source::{ManualSource, SystemSource};
pub use timestamp::Stamp;
#[doc(inline)]
pub use timestamp::Timestamp;
pub use vector::Dot;
#[doc(inline)]
pub use vector::{VectorClock, VersionVector};
#[doc(inline)]
pub use versions::VersionedStore;
pub use versions::{Revision, RevisionStore};

#[doc(no_inline)]
pub use bytes::Bytes;
#[doc(no_inline)]
pub use quorate_core::{
    self, ClockBound, DecodeError, Instant, NodeId, ParseIdError, TimeSource, Unbounded, Wall,
};
