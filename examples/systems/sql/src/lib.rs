//! A database for the clients of PostgreSQL. The README describes it; this library is for tests.

mod arguments;
pub mod client;
mod clock;
mod demo;
mod error;
mod execute;
mod expr;
mod memory;
mod node;
mod plan;
mod protocol;
mod session;
mod sql;
mod start;
mod table;
mod transaction;
mod value;

pub use arguments::Arguments;
pub use start::run;
