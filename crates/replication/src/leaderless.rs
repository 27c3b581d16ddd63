//! A key-value store in which every replica takes writes. Start with [`Store`].
//!
#![doc = include_str!("leaderless/manual.md")]

mod body;
mod config;
mod error;
mod found;
mod identity;
mod item;
mod layout;
mod link;
mod log;
mod message;
mod peer_set;
mod placement;
mod range;
mod record;
mod register;
mod scan;
mod status;
mod store;
mod table;

pub use config::Config;
pub use error::{ConfigError, Failed, LayoutError, Refused};
pub use found::{Context, Found};
pub use layout::Layout;
pub use message::Message;
pub use placement::Placement;
pub use record::Record;
pub use register::Ballot;
pub use scan::{Page, Scan};
pub use status::{Condition, Stats, Status};
pub use store::Store;
