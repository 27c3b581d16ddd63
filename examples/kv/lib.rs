//! A replicated key-value store of 1,600 lines: a `quorate::Node`, and a server for clients
//! that are no nodes.
//!
//! | file | content |
//! |---|---|
//! | `state` | the replicated state |
//! | `migrate` | the entries and snapshots of the first version |
//! | `node`, `server` | one node, and its connections to clients |
//! | `wire` | the requests of clients and the answers of nodes |
//! | `client` | a client, and the connections that all clients of a process share |
//! | `load` | many clients that record a history |
//! | `demo`, `cluster`, `report` | the demo, its processes, and its report |
//! | `cli`, `arguments` | the command line |
//!
//! Data folders of the first version, commit 2aad4e2, keep all their values. Stop all clients and
//! nodes of that version before the first node of this one starts. The nodes would not talk to each
//! other, and a change that a client repeats after the upgrade could be applied twice.
//!
//! Clients call nodes with `quorate_transport::rpc`, which begins with a hello. A `kv` from before
//! `rpc` sends none, so upgrade clients together with the nodes that they call.

mod arguments;
mod cli;
mod client;
mod cluster;
mod demo;
mod load;
mod migrate;
mod node;
pub mod ports;
mod print;
mod report;
mod server;
mod state;
mod wire;

pub use cli::main;
pub use print::{print_bytes, print_line};
