#![doc = include_str!("../README.md")]

mod change;
mod config;
mod gossip;
mod member;
mod message;
mod swim;

pub use change::{Cause, Change};
pub use config::{Config, ConfigError, TooLarge};
pub use gossip::Gossip;
pub use member::{Member, State};
pub use message::Message;

pub use quorate_core::{self, Instant, NodeId};
