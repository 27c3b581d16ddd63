//! The tests of real processes. Those of order and time without I/O are in `src/server/tests`.

#![expect(clippy::unwrap_used, reason = "a panic in a function of a test fails that test")]

mod access;
mod administration;
mod faults;
mod kit;
mod limits;
mod releases;
mod sessions;
mod tree;
mod watches;
