//! Named values that are replicated from one call, on a directory and TCP. Start with
//! [`Replicated`].
//!
//! All values share one [`Replicator`](crate::Replicator), one log and one connection to each peer.
//! Their entries are stored as bytes, so a node also keeps and relays values whose types it does
//! not know.
//!
//! ```text
//! OrSet<Item> "cart:7"    PnCounter "visits"     decoded at their first use, then kept current
//!          \                  /
//!   name | kind | element -> dot | content       one CRDT with all entries
//!                   |
//!              Replicator
//! ```

mod changes;
#[cfg(feature = "membership")]
mod follow;
mod future_times;
mod members;
mod named;
mod part;
mod replicated;
mod service;
mod storable;
mod stored;
mod trial;
mod value;
mod view;

pub use quorate_host::{
    Config, Host, HostConfig, NodeId, RequestError, StartError, Status, StopError,
};
#[cfg(feature = "tls")]
pub use quorate_host::{TlsConfig, TlsStage};

pub use self::changes::{Changes, ChangesError};
// For the simulation and the fuzzer.
#[doc(hidden)]
pub use self::named::Named;
pub use self::replicated::Replicated;
pub use self::storable::{Element, Storable};
pub use self::value::Value;
