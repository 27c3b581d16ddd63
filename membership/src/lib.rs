#![doc = include_str!("../README.md")]
#![cfg_attr(
    all(target_family = "wasm", target_os = "unknown"),
    expect(dead_code, reason = "some parts of the cores serve only `Cluster`")
)]

// `swim` maintains the list of members, and `gossip` spreads the keys of each member. Both are
// cores without I/O. `cluster` runs them over UDP on its own thread, resolves seeds (`lookups`) and
// encrypts messages (`datagram`). `detector` and `split_brain` have plain types that send nothing.

mod change;
#[cfg(not(all(target_family = "wasm", target_os = "unknown")))]
pub mod cluster;
mod config;
pub mod detector;
mod event;
#[cfg(fuzzing)]
#[doc(hidden)]
pub mod fuzzing;
mod gossip;
mod keyring;
mod member;
mod message;
mod name;
mod random;
pub mod split_brain;
mod swim;

pub use change::{Cause, Change};
#[cfg(not(all(target_family = "wasm", target_os = "unknown")))]
#[doc(inline)]
pub use cluster::Cluster;
#[cfg(not(all(target_family = "wasm", target_os = "unknown")))]
pub use cluster::host;
pub use config::{Config, ConfigError, TooLarge};
pub use detector::{Exponential, FailureDetector, PhiAccrual};
#[doc(inline)]
pub use detector::{HeartbeatDetector, PhiDetector};
pub use event::{Event, Stats};
pub use gossip::Gossip;
pub use keyring::{Keyring, KeyringError};
pub use member::{Member, State};
pub use message::Message;
pub use swim::Swim;

#[doc(no_inline)]
pub use bytes::Bytes;
#[doc(no_inline)]
pub use quorate_core::{self, Instant, NameCollision, NodeId, ParseIdError};
