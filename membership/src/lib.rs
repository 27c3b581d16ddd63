#![doc = include_str!("../README.md")]

mod change;
mod cluster;
mod config;
mod detector;
mod event;
#[cfg(fuzzing)]
#[doc(hidden)]
pub mod fuzzing;
mod gossip;
mod keyring;
mod member;
mod message;
mod random;
pub mod split_brain;
mod swim;

pub use change::{Cause, Change};
pub use cluster::{Changes, Cluster, Events, JoinError, NotJoined};
pub use config::{Config, ConfigError, TooLarge};
pub use detector::{Exponential, FailureDetector, PhiAccrual};
pub use event::{Event, Stats};
pub use gossip::Gossip;
pub use keyring::{Keyring, KeyringError};
pub use member::{Member, State};
pub use message::Message;
pub use swim::Swim;

pub use bytes::Bytes;
pub use quorate_core::{self, Instant, NodeId};
