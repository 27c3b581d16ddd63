//! The tests of this crate, except those that need a program of their own. Run one module with
//! `cargo test -p quorate-sim MODULE::`.

mod bandwidth;
mod conformance;
mod disk;
mod exhaustive;
mod kept;
mod kit;
mod network;
mod promises;
mod properties;
mod runtime;
mod scripts;
mod simulation;
mod viewer;
