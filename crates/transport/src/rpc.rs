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
//! # Retries
//!
//! The client never resends a request that may have run. `quorate-resilience` adds retries, by
//! default only after `NotSent` and `Rejected`. With the feature `tower` in both crates, its layers
//! wrap a [`Client`] directly.
//!
//! In this program, a bank crashes in the middle of a payment and comes back, and no order is
//! charged twice. It needs the tokio features `sync` and `time`. For a longer demonstration, run
//! `cargo example transport_calls` in the repository.
//!
//! ```rust
//! use std::{error::Error, net::SocketAddr, sync::Arc, time::Duration};
//!
//! use quorate_resilience::retry::{self, Class, Policy, Retry, retry};
//! use quorate_transport::quorate_core::Certainty;
//! use quorate_transport::rpc::{Client, Context, Request, Server};
//! use quorate_transport::{Timer, Tokio, tcp::BindError};
//! use tokio::{sync::Mutex, time::sleep};
//!
//! fn start_bank(address: SocketAddr, charged: Arc<Mutex<Vec<u8>>>) -> Result<Server, BindError> {
//!     Server::start(Tokio, address, move |request: Request| {
//!         let charged = Arc::clone(&charged);
//!         // A charge must not stop half-way, so it is spawned.
//!         let charge = tokio::spawn(async move { charged.lock().await.extend(request.body) });
//!         async move { charge.await.map(|()| "paid").expect("a panic makes the outcome unknown") }
//!     })
//! }
//!
//! async fn pay(bank: &Client, policy: &Policy, order: u8) -> &'static str {
//!     // `Tokio` is the timer too, so that the retries and the client have the same clock.
//!     let until = Some(Tokio.now() + Duration::from_secs(30));
//!     let context = Context::from(until);
//!     let call = |_| bank.call_in(&context, vec![order]);
//!     match retry(&Tokio, Retry::new(policy, order.into(), until), None, Class::of, call).await {
//!         Ok(_) => "paid",
//!         Err(error) if error.is_definite() => "not paid",
//!         Err(_) => "unknown: ask the bank",
//!     }
//! }
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn Error>> {
//!     // The default of three attempts ends within 150 ms, which is shorter than a restart.
//!     let policy = Policy::new(retry::Config { attempts: 20.try_into()?, ..Default::default() })?;
//!     let charged = Arc::new(Mutex::new(Vec::new()));
//!     let bank = start_bank("127.0.0.1:0".parse()?, Arc::clone(&charged))?;
//!     let address = bank.address();
//!     let client = Client::new(Tokio, address);
//!     assert_eq!(pay(&client, &policy, 1).await, "paid");
//!
//!     // The server fails while order 2 waits for the lock.
//!     let locked = charged.lock().await;
//!     let fail = async {
//!         while bank.stats().open == 0 {
//!             sleep(Duration::from_millis(1)).await;
//!         }
//!         drop(bank);
//!     };
//!     assert_eq!(tokio::join!(pay(&client, &policy, 2), fail).0, "unknown: ask the bank");
//!     drop(locked);
//!
//!     // Order 3 is not sent while the bank is away, so it is repeated until the bank is back.
//!     let restart = async {
//!         sleep(Duration::from_millis(300)).await;
//!         start_bank(address, Arc::clone(&charged))
//!     };
//!     let (outcome, bank) = tokio::join!(pay(&client, &policy, 3), restart);
//!     assert_eq!((outcome, bank?.stats().responses), ("paid", 1));
//!     assert_eq!(*charged.lock().await, [1, 2, 3]);
//!     Ok(())
//! }
//! ```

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
