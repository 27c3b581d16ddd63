#![doc = include_str!("transactions/manual.md")]

mod access;
mod attempts;
mod claim;
mod collection;
mod commit;
mod config;
mod driver;
mod handle;
pub(crate) mod key_set;
mod leaders;
pub(crate) mod protocol;
pub(crate) mod rows;
mod time;
mod transaction;

pub use attempts::Attempts;
pub use config::{Clock, TransactionsConfig};
pub use handle::Transactions;
pub(crate) use handle::backup::{Handles, RowCursor};
pub use quorate_clocks::SystemSource;
pub use quorate_transactions::percolator::Error;
pub use quorate_transactions::{Conflict, Isolation, Timestamp};
pub use rows::{Answer, Command, RowMachine, Rows};
pub use transaction::Transaction;
