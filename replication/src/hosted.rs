//! Replicas that run from one call, on a directory and TCP: [`Replica`] for a log, and [`Store`]
//! for keys and values.

mod authority;
mod callers;
mod combined;
mod error;
mod part;
mod replica;
mod start;
mod status;
mod store;
mod stores;
mod watch;

pub use crate::primary::Index;
pub use error::{AppendError, ReadError};
pub use quorate_host::{
    Config, Host, HostConfig, NodeId, RequestError, StartError, Status, StopError,
};
#[cfg(feature = "tls")]
pub use quorate_host::{TlsConfig, TlsStage};
pub use replica::{Appended, Replica};
pub use start::ReplicaConfig;
pub use status::ReplicaStatus;
pub use store::{Store, StoreStatus};

/// The parts without threads, for the simulation and the fuzz targets. They may change at any time.
#[doc(hidden)]
pub mod simulated {
    pub use super::combined::{Combined, Packet, Write};
    pub use super::stores::Stores;
}
