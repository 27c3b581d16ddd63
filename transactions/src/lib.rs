#![doc = include_str!("../README.md")]
//!
//! [`StepError::Refused`]: crate::saga::StepError::Refused
//! [`Task::barrier_key`]: crate::saga::Task::barrier_key
//! [`Task::key`]: crate::saga::Task::key
//! [`Record::sequence`]: crate::saga::Record::sequence
//! [`Config::salvage`]: crate::saga::Config::salvage
//! [`Config::wall_clock`]: crate::receiver::Config::wall_clock
//! [`Event::Mixed`]: crate::two_phase::Event::Mixed
//! [`Orphaned`]: crate::two_phase::Event::Orphaned
//! [`LostVote`]: crate::two_phase::Event::LostVote
//! [`checkpoint`]: crate::TwoPhaseCommit::checkpoint
//! [`in_doubt`]: crate::TwoPhaseCommit::in_doubt
//! [`resolve`]: crate::TwoPhaseCommit::resolve
//! [`forget`]: crate::TwoPhaseCommit::forget
//! [`Full`]: crate::receiver::Full
//! [`Abandon`]: crate::saga::Resolution::Abandon
//! [`Config`]: crate::saga::Config

mod barrier;
mod fingerprint;
#[cfg(feature = "hosted")]
pub mod hosted;
mod isolation;
mod journal;
pub mod lock;
pub mod mvcc;
pub mod percolator;
pub mod receiver;
mod retry;
pub mod saga;
mod sessions;
pub mod three_phase;
mod transaction;
pub mod two_phase;
mod wire;
#[cfg(feature = "workflow")]
pub mod workflow;
pub mod xa;

pub use barrier::{Barrier, Gate, Operation};
pub use isolation::{Conflict, Isolation};
pub use quorate_clocks::Timestamp;
pub use quorate_core::{self, Bytes, Certainty, DecodeError, Instant, NodeId, ParseIdError};
pub use receiver::{Begin, Receiver};
pub use sessions::{Offer, Sessions};
pub use three_phase::ThreePhaseCommit;
pub use transaction::{Decision, TransactionId, Vote};
pub use two_phase::TwoPhaseCommit;
