//! A store for the clients of Cassandra. The README describes it; this library is for its tests.

mod arguments;
mod call;
mod catalog;
pub mod client;
mod clock;
#[cfg(test)]
mod conformance;
mod connection;
mod cql;
mod demo;
mod error;
mod faults;
mod http;
mod level;
mod node;
mod packed;
mod partition;
mod plan;
mod protocol;
mod replica;
mod ring;
mod schema;
mod session;
mod start;
mod uuid;
mod value;

pub use arguments::Arguments;
pub use level::Level;
pub use start::run;
pub use value::Value;
