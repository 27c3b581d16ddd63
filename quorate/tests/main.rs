//! The tests of this crate. Run one module with `cargo test -p quorate MODULE::`.

mod cluster;
mod conformance;
mod deterministic;
mod faulty;
mod lockstep;
mod meeting;
#[expect(unreachable_pub, reason = "the file belongs to a library")]
#[path = "../../examples/kv/ports.rs"]
mod ports;
mod properties;
mod requests;
mod scripts;
mod simulation;
mod slow;
mod slow_links;
mod watches;
