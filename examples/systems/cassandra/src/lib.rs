//! A store for the clients of Cassandra. The README describes it; this library is for its tests.

mod admin;
mod arguments;
mod call;
mod catalog;
pub mod client;
mod clock;
#[cfg(test)]
mod conformance;
mod connection;
mod consensus;
mod cql;
mod demo;
mod directory;
mod error;
mod faults;
mod key;
mod level;
mod message;
mod metadata;
mod mutation;
mod node;
mod operation;
mod origin;
mod packed;
mod partition;
mod plan;
mod protocol;
mod released;
mod replica;
mod ring;
mod rows_part;
mod schema;
mod session;
mod start;
mod tool;
mod uuid;
mod value;

pub use arguments::Arguments;
pub use level::Level;
pub use start::run;
pub use value::Value;
