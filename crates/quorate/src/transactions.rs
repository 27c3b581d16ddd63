//! [`Participant`], a node of two-phase commit, and all of `quorate-transactions`.
//!
//! Implement [`Resource`] for the data of a node, and start a `Participant`. For sagas on a
//! [`Host`](crate::Host), call [`Workflows::on`](workflow::Workflows::on).
//!
//! # Examples
//!
//! This program needs `serde` and `tokio`. The example `transactions_transfer` kills such processes
//! in the middle of their transfers.
//!
//! ```rust,no_run
//! use quorate::NodeId;
//! use quorate::host::Config;
//! use quorate::transactions::{Participant, Resource};
//! use serde::{Deserialize, Serialize};
//!
//! /// Each node has one account, which may be overdrawn by 100.
//! #[derive(Default, Deserialize, Serialize)]
//! struct Account {
//!     balance: i64,
//! }
//!
//! impl Resource for Account {
//!     type Work = i64;
//!
//!     /// Votes yes if the account covers `change`, even if all promised withdrawals commit.
//!     fn prepare(&self, change: &i64, promised: &[i64]) -> bool {
//!         let withdrawals: i64 = promised.iter().filter(|it| **it < 0).sum();
//!         self.balance + withdrawals + change >= -100
//!     }
//!
//!     fn commit(&mut self, change: i64) {
//!         self.balance += change;
//!     }
//! }
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     // Start this program three times, with the arguments 1, 2 and 3.
//!     let me: u64 = std::env::args().nth(1).ok_or("which node?")?.parse()?;
//!     let peers = [1, 2, 3].map(|n| (NodeId(n), format!("127.0.0.1:710{n}")));
//!     let config = Config::new(NodeId(me), format!("data/{me}"), peers);
//!     let node = Participant::<Account>::start(config).await?;
//!     // Each line of the input names a node that gets 10.
//!     for line in std::io::stdin().lines() {
//!         if let Ok(to) = line?.trim().parse() {
//!             match node.transact([(NodeId(me), -10), (NodeId(to), 10)]).await {
//!                 Ok(()) => println!("paid"),
//!                 Err(error) => println!("{error}"),
//!             }
//!         }
//!         println!("balance {}", node.read(|it| it.balance).await?);
//!     }
//!     Ok(node.stopped().await?)
//! }
//! ```

mod participant;
mod sagas;

pub use quorate_transactions::ledger::{Resource, TransactError};
#[doc(no_inline)]
pub use quorate_transactions::*;

pub use self::participant::Participant;
