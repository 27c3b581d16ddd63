#![doc = include_str!("../README.md")]
// Every item needs a driver, and there is only one.
#![cfg(feature = "sqlx-0_9")]

// The tables are defined in `migrations/`, and each SQL statement is in the file that runs it.
//
// - Patterns: `guard`, `http`, `outbox`, `saga`, `workflow`, `election`, `limits` and `xa`.
// - Shared state and the schema: `database` and `migration`.
// - Background tasks: `worker` has their threads, and `link` their transactions. `cleanup` deletes
//   expired rows, and `pool` watches the user's pool.
// - Observability: `meter` and `events`.
mod call;
mod cleanup;
mod config;
mod database;
#[cfg(feature = "election")]
pub mod election;
mod error;
mod events;
mod guard;
#[cfg(feature = "tower")]
pub mod http;
#[cfg(feature = "limits")]
mod limits;
mod link;
mod meter;
mod migration;
pub mod outbox;
mod pool;
pub mod saga;
mod savepoint;
mod worker;
#[cfg(feature = "workflow")]
pub mod workflow;
pub mod xa;

pub use bytes::Bytes;
pub use call::{Answer, Call};
pub use config::Config;
pub use database::Database;
pub use error::{BoxError, Error};
#[cfg(feature = "limits")]
pub use limits::Limits;
pub use migration::migrations;
#[cfg(feature = "limits")]
pub use quorate_resilience;
pub use quorate_transactions::{Certainty, Operation};
pub use sqlx;
