//! Runs the program against nodes in this process.

#![expect(clippy::unwrap_used, reason = "a panic in a function of a test fails that test")]

mod backups;
mod bucket;
mod certs;
mod conformance;
mod handles;
mod hosts;
mod members;
mod operators;
mod sharded_data;
mod shards;
mod site;
