#![doc = include_str!("../README.md")]

// `routes` turns membership changes into clients and a placement. `pool` chooses a member for each
// call, and decides about failover and retries.
mod call;
mod config;
mod error;
mod pool;
mod routes;
#[cfg(feature = "tower")]
mod service;
#[cfg(feature = "serde")]
mod settings;

pub use call::Call;
pub use config::Config;
pub use error::CallError;
pub use pool::{Pool, Stats};

pub use bytes::Bytes;
pub use quorate_core::{self, Certainty, NodeId};
pub use quorate_membership;
pub use quorate_partitioning;
pub use quorate_resilience;
pub use quorate_transport;
