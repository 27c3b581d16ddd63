#![doc = include_str!("percolator/manual.md")]

mod cells;
mod client;
mod collector;
mod config;
mod error;
mod exchange;
mod key_range;
mod lock;
mod message;
mod read;
mod request;
mod response;
mod round;
mod row;
mod shard;
mod timestamp_wait;
mod wire;
mod write;

#[doc(hidden)]
pub use cells::deletion_in_head;
pub use cells::{Cells, Change};
pub use client::{Answer, Client};
pub use collector::Collector;
pub use config::Config;
pub use error::Error;
pub use key_range::KeyRange;
pub use lock::{Lock, Owner};
pub use message::Message;
pub use read::Read;
pub use request::{Call, Caller, ClientId, Page, Reply, Request, RequestId};
pub use response::Response;
pub use row::Row;
pub use shard::{Record, Shard, ShardConfig, WrongLog};
pub use timestamp_wait::TimestampWait;
pub use write::{Effect, Write};

pub use crate::{Conflict, Isolation, Timestamp};
