//! The tests of this crate. Run one module with `cargo test -p quorate-membership MODULE::`.

mod conformance;
mod detector;
mod gossip;
mod simulation;
mod split_brain;
mod story;
