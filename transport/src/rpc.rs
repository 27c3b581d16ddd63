//! Calls to another process, which always tell whether the request may have run.
//!
//! ```text
//! call ---> waits in the client ---> first byte in the socket ---> service starts ---> response
//!           NotSent                  Unknown                       Unknown             Ok
//!                                    Rejected, if the server refuses before the service starts
//! ```
//!
//! A [`Client`] calls one [`Server`]. The server runs a *service*: a function from a [`Request`] to
//! a future with a [`Response`]. Three rules hold for services:
//!
//! - **The future may be dropped at any `await`**: when the deadline passes, the caller cancels, or
//!   the connection ends. The future also pauses while its client leaves 8 MiB of responses unread.
//!   Spawn work that must not stop half-way.
//! - **The requests of one connection share one task.** They start in the order in which they were
//!   sent. Spawn work that computes or blocks for more than a millisecond.
//! - **Pass the context on**, with [`Client::call_in`]. The next service then gets the remaining
//!   time and the trace.
//!
//! Source: Birrell and Nelson, "Implementing Remote Procedure Calls" (1984), for the outcomes.
//!
//! There are no streamed responses. `quorate-pool` adds retries and service discovery.

mod calls;
mod client;
mod config;
mod connection;
mod error;
mod request;
mod running;
mod server;
mod session;
mod stats;
#[cfg(feature = "tower")]
mod tower;
mod window;

pub use client::Client;
pub use config::Config;
pub use error::{Cause, Reason, RequestError};
pub use request::{Context, Request, Response};
pub use server::Server;
pub use stats::Stats;
