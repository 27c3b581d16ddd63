//! Tests of real processes.

#![expect(clippy::unwrap_used, reason = "a panic in a function of a test fails that test")]

mod administration;
mod faults;
mod flags;
mod keys;
mod kit;
mod leases;
mod locks;
mod operations;
mod releases;
mod tls;
mod watches;
mod wire;
