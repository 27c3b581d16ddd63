//! A log that one primary orders and its backups copy. Start with [`Replica`].
//!
#![doc = include_str!("primary/manual.md")]

mod claim;
mod commit;
mod config;
mod delivery;
mod entries;
mod error;
mod horizon;
mod log;
#[cfg(feature = "wal")]
mod log_store;
mod message;
mod outline;
mod position;
mod record;
mod replica;
mod roles;
mod status;

pub use commit::Fork;
pub use config::Config;
pub use delivery::{Delivery, Event};
pub use entries::{Entries, Entry};
pub use error::{AppendError, RestoreError, TransferError, Unfinished};
#[cfg(feature = "wal")]
pub use log_store::{KeyCompaction, LogStore, OpenError, Problem};
pub use message::Message;
pub use position::{Index, Position};
pub use record::{Answer, Query, Record};
pub use replica::Replica;
pub use roles::{Roles, Step};
pub use status::{Role, Stats, Status};
