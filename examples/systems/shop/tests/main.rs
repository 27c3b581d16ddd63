//! The tests of real processes. Those of the ledger, the cache and TLS are beside their code.

#![expect(clippy::unwrap_used, reason = "a panic in a function of a test fails that test")]

mod faults;
mod http;
mod kit;
mod operation;
mod proxy;
mod releases;
mod requests;
