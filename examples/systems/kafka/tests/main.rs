//! Tests of the program `mini-kafka`, as child processes on loopback.
#![cfg(test)]

mod administration;
mod brokers;
mod clients;
mod compaction;
mod compression;
mod deletion;
mod disks;
mod failover;
mod groups;
mod kit;
mod logs;
mod losses;
mod operations;
mod producers;
mod racks;
mod releases;
mod retention;
mod settings;
mod topics;
mod transactions;
mod wire;
