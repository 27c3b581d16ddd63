#![doc = include_str!("../README.md")]

// Each algorithm is a *rule*: a state machine without I/O, whose only peer is the store. `client`
// turns a rule into a `Protocol` and retries its requests, and `driver` runs it.
//
// - `election/candidate.rs` is the rule for leases. `quorate-postgres` runs it on a row.
// - `log/` has the rules for takeover, writing, garbage collection and reading. Start with
//   `log/objects.rs`, which describes the stored objects.
// - `bucket` connects to the store, and creates the public handles.
mod backups;
mod bucket;
mod client;
mod config;
mod driver;
mod election;
mod error;
mod format;
#[doc(hidden)]
pub mod internal;
mod log;
mod request;

pub use bucket::Bucket;
pub use config::Config;
pub use election::{Election, Leader, Lock};
pub use error::Error;
pub use log::{Entry, Log, LogStorage, Reader};

pub use bytes::Bytes;
pub use object_store;
pub use quorate_clocks::{self, Generation};
pub use quorate_core::{self, Certainty};
