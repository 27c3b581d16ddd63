//! The tests of this crate. Run one module with `cargo test -p quorate-raft-store MODULE::`.

mod kit;
mod mark;
mod simulation;
mod store;
