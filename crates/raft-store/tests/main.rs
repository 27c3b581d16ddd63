//! The tests of this crate. Run one module with `cargo test -p quorate-raft-store MODULE::`.

mod group_store;
mod groups;
mod kit;
mod mark;
mod simulation;
mod store;
