//! The tests of all examples except `kv`. Run one module with
//! `cargo test -p quorate-examples --features examples NAME::`.

mod address;
mod consensus_script;
mod crdt_service;
mod hosted;
mod link;
mod maelstrom_node;
mod paxos_service;
mod sim_check;
mod state_fields;
