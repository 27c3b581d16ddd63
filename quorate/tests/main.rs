//! The tests of this crate. Run one module with `cargo test -p quorate MODULE::`.

mod bootstrap;
mod cluster;
mod conformance;
mod corruption;
mod deterministic;
mod faulty;
#[path = "../../examples/shared/held.rs"]
mod held;
mod identity;
mod lockstep;
mod operators;
#[expect(unreachable_pub, reason = "the file belongs to a library")]
#[path = "../../examples/kv/ports.rs"]
mod ports;
mod properties;
mod requests;
mod scripts;
mod simulation;
mod site;
mod slow;
mod slow_links;
mod tagged;
mod upgrades;
mod values;
mod watches;
