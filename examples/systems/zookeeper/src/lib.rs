//! A server for the clients of ZooKeeper. The README describes it; this library exists for its
//! tests.

mod acl;
mod arguments;
pub mod client;
mod demo;
mod member;
mod path;
mod server;
mod sessions_part;
mod socket;
mod start;
mod state;
mod tree;
#[expect(missing_docs, reason = "requests and responses have the names of ZooKeeper")]
pub mod wire;
mod words;

pub use arguments::Arguments;
pub use start::run;
