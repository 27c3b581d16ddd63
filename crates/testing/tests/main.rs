//! The tests of this crate. Run one module with `cargo test -p quorate-testing MODULE::`.

#![expect(clippy::unwrap_used, reason = "a panic in a function of a test fails that test")]
#![expect(clippy::disallowed_types, reason = "users have hash tables in their states")]

mod bugs;
mod simulation;
