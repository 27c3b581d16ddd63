//! The tests of all examples except `kv`. `cargo test -p quorate-examples NAME::` runs one module.

mod address;
mod consensus_script;
mod crdt_service;
mod hosted;
mod link;
mod maelstrom_node;
mod paxos_service;
mod sim_check;
mod state_fields;
