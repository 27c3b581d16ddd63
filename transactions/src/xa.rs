//! Two-phase commit over your own resources, such as two databases, in the manner of XA.
//!
#![doc = include_str!("xa/manual.md")]

#[cfg(feature = "directory")]
mod branch;
#[cfg(feature = "directory")]
mod config;
#[cfg(feature = "directory")]
mod coordinator;
#[cfg(feature = "directory")]
mod dispatcher;
#[cfg(feature = "directory")]
mod error;
mod problem;
// For the simulation and the fuzzer.
#[doc(hidden)]
pub mod protocol;
mod resource;
mod xid;

#[cfg(feature = "directory")]
pub use quorate_core::RequestError;
#[cfg(feature = "directory")]
pub use quorate_transport::directory::{StartError, StopError};

pub use self::problem::Problem;
pub use self::resource::{BoxError, BranchState, Resource};
pub use self::xid::Xid;
#[cfg(feature = "directory")]
pub use self::{
    branch::Branch,
    config::Config,
    coordinator::{Coordinator, Status},
    error::CommitError,
};
