#![doc = include_str!("../README.md")]
//!
//! [`Event::Mixed`]: crate::two_phase::Event::Mixed

// Where to start reading:
//
// - `saga` schedules the steps of all sagas, and `saga/instance` has the rules of a single saga.
//   `workflow/replay` runs a user's function against its recorded history.
// - `two_phase` is both coordinator and participant. The script `tests/scripts/two_phase/a_commit`
//   shows a commit message by message.
// - `xa/protocol` coordinates external databases, and `xa/dispatcher` calls them.
// - `streams/coordinator` decides transactions that append to several logs.
// - `mvcc/state` and `lock/table` isolate transactions within one process.
// - `percolator/read` and `percolator/write` have the rules of one row, and
//   `percolator/client/commit` has the steps of a commit.
// - `journal`, `saga/writers` and `two_phase/lost_log` detect a missing record, a second writer and
//   a lost log, respectively.

mod barrier;
mod fingerprint;
mod isolation;
mod journal;
#[cfg(feature = "ledger")]
pub mod ledger;
pub mod lock;
pub mod mvcc;
pub mod percolator;
pub mod receiver;
mod retry;
pub mod saga;
mod sessions;
pub mod streams;
pub mod three_phase;
mod transaction;
pub mod two_phase;
mod wire;
#[cfg(feature = "workflow")]
pub mod workflow;
pub mod xa;

pub use barrier::{Barrier, Gate, Operation};
pub use isolation::{Conflict, Isolation};
#[doc(no_inline)]
pub use quorate_clocks::Timestamp;
#[doc(no_inline)]
pub use quorate_core::{self, Bytes, Certainty, DecodeError, Instant, NodeId, ParseIdError};
pub use receiver::Begin;
#[doc(inline)]
pub use receiver::Receiver;
pub use sessions::{Offer, Sessions};
pub use three_phase::ThreePhaseCommit;
pub use transaction::{Decision, TransactionId, Vote};
#[doc(inline)]
pub use two_phase::TwoPhaseCommit;
