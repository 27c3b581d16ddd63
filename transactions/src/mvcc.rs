#![doc = include_str!("mvcc/manual.md")]

mod config;
mod edges;
mod footprint;
mod key;
mod prepared;
mod promises;
mod range;
mod read_marks;
mod rows;
mod state;
mod store;
mod transaction;

pub use self::config::Config;
pub use self::prepared::Prepared;
pub use self::range::KeyBounds;
pub use self::state::Stats;
pub use self::store::Store;
pub use self::transaction::Transaction;
pub use crate::{Conflict, Isolation, Timestamp};
