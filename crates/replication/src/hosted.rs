//! Ready-to-run replicas that store their data in a directory and talk over TCP: [`Replica`] for a
//! log, and [`Store`] for keys and values.
//!
//! Give each log and each store its own [`Config::cluster`] name. Otherwise a node cannot tell two
//! clusters with the same node ids apart. With [`Replica::on`] and [`Store::on`], they share a
//! port, a directory and a status with the other parts of a [`Host`].

mod authority;
mod callers;
mod change;
mod combined;
mod compaction;
mod cursor;
mod error;
mod members;
mod packet;
mod part;
mod replica;
mod roster;
mod start;
mod status;
mod store;
mod stores;
mod watch;

pub use crate::primary::Index;
pub use cursor::{Cursor, Update};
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

/// Thread-free internals for the simulation and the fuzz targets. They may change at any time.
#[doc(hidden)]
pub mod simulated {
    pub use super::change::Change;
    pub use super::combined::{Combined, Setup, Write};
    pub use super::packet::Packet;
    pub use super::roster::{Member, RolesRecord, Roster};
    pub use super::store::addresses::Addresses;
    pub use super::stores::Stores;
}
