//! The tests of this crate. Run one module with `cargo test -p quorate-membership MODULE::`.

mod cluster;
mod conformance;
mod detector;
mod encryption;
mod gossip;
mod isolation;
mod joins;
mod lan;
mod list;
mod names;
mod own_clock;
mod properties;
mod rules;
mod scale;
mod scripts;
mod simulation;
mod sleep;
mod slow_sockets;
mod solo;
mod split_brain;
mod story;
mod strangers;
mod streams;
