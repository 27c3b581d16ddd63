//! Two-phase commit over your own resources, such as two databases, in the manner of XA.
//!
#![doc = include_str!("xa/manual.md")]

#[cfg(feature = "hosted")]
mod branch;
#[cfg(feature = "hosted")]
mod config;
#[cfg(feature = "hosted")]
mod coordinator;
#[cfg(feature = "hosted")]
mod dispatcher;
#[cfg(feature = "hosted")]
mod error;
mod problem;
// For the simulation and the fuzzer.
#[doc(hidden)]
pub mod protocol;
mod resource;
mod xid;

#[cfg(feature = "hosted")]
pub use quorate_host::{RequestError, StartError, StopError};

pub use self::problem::Problem;
pub use self::resource::{BoxError, BranchState, Resource};
pub use self::xid::Xid;
#[cfg(feature = "hosted")]
pub use self::{
    branch::Branch,
    config::Config,
    coordinator::{Coordinator, Status},
    error::CommitError,
};
