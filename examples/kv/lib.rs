//! A replicated key-value store: a `quorate::Node`, and a `quorate::Client`.
//!
//! | file | content |
//! |---|---|
//! | `state` | the replicated state |
//! | `migrate` | the entries and snapshots of the first version |
//! | `node` | one node |
//! | `client`, `status` | the client, and the status of a node |
//! | `load` | many clients that record a history |
//! | `demo`, `cluster`, `report` | the demo, its processes, and its report |
//! | `cli`, `arguments` | the command line |
//!
//! Data folders of the first version, commit 2aad4e2, keep all their values. Stop all clients and
//! nodes of that version before the first node of this one starts. The nodes would not talk to each
//! other, and a change that a client repeats after the upgrade could be applied twice.

mod arguments;
mod cli;
mod client;
mod cluster;
mod demo;
mod load;
mod migrate;
mod node;
mod print;
mod report;
mod state;
mod status;

pub use cli::main;
pub use print::{print_bytes, print_line};
