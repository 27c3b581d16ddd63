//! A rate limit by key for all instances of a service.
//!
#![doc = include_str!("shared/manual.md")]

mod bucket;
mod config;
mod error;
mod health;
mod limiter;
mod memory_store;
#[cfg(feature = "redis-1")]
mod redis_store;
mod stock;
mod store;
mod table;

#[cfg(feature = "redis-1")]
pub use redis;

pub use self::bucket::{Bucket, Grant, Request};
pub use self::config::{Config, Outage};
pub use self::error::{CheckError, StoreError};
pub use self::health::Status;
pub use self::limiter::SharedLimiter;
pub use self::memory_store::MemoryStore;
#[cfg(feature = "redis-1")]
pub use self::redis_store::RedisStore;
pub use self::store::Store;
