//! A key-value store in which every replica takes writes. Start with [`Store`].
//!
#![doc = include_str!("leaderless/manual.md")]

mod body;
mod config;
mod error;
mod found;
mod identity;
mod item;
mod link;
mod log;
mod message;
mod range;
mod record;
mod status;
mod store;
mod table;

pub use config::Config;
pub use error::{ConfigError, Failed, Refused};
pub use found::{Context, Found};
pub use message::Message;
pub use record::Record;
pub use status::{Condition, Stats, Status};
pub use store::Store;
