//! Two-phase commit that runs from one call, on a directory and TCP. Implement [`Resource`] for the
//! data of a node, and start a [`Participant`].

mod error;
mod ledger;
mod participant;
mod promises;
mod record;
mod resource;
mod salvage;
mod snapshots;
mod tally;

pub use quorate_host::{
    Config, Host, HostConfig, NodeId, RequestError, StartError, Status, StopError,
};
#[cfg(feature = "tls")]
pub use quorate_host::{TlsConfig, TlsStage};

pub use self::error::TransactError;
// For the simulation and the fuzzer.
#[doc(hidden)]
pub use self::ledger::{Ended, Ledger, Notice};
pub use self::participant::Participant;
#[doc(hidden)]
pub use self::record::Record;
pub use self::resource::Resource;
