//! A broker for the clients of Kafka. The README describes it; this library exists for its tests.

mod admin;
mod api;
mod arguments;
mod batch;
mod broker;
mod catalog;
pub mod client;
mod clock;
mod coordinator;
mod demo;
mod errors;
mod partition;
mod partitions_part;
mod start;
mod wire;

pub use arguments::Arguments;
pub use start::run;
