//! The tests of this crate, except those that need a program of their own. Run one module with
//! `cargo test -p quorate-consensus MODULE::`.

mod conformance;
mod exhaustive;
mod kit;
mod late_beats;
mod node;
mod paxos;
mod properties;
mod restarts;
mod scripts;
mod simulation;
mod update_queue;
mod zones;
