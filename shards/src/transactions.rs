#![doc = include_str!("transactions/manual.md")]

mod access;
mod collection;
mod config;
mod driver;
mod handle;
mod rows;
mod time;
mod transaction;

pub use config::{Clock, TransactionsConfig};
pub use handle::Transactions;
pub use quorate_clocks::SystemSource;
pub use quorate_transactions::percolator::Error;
pub use quorate_transactions::{Conflict, Isolation, Timestamp};
pub use rows::{Answer, Command, RowMachine, Rows};
pub use transaction::Transaction;
