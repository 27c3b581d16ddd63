//! Tests of the program `mini-cassandra`, as child processes on loopback.
#![cfg(test)]

mod administration;
mod batches;
mod cells;
mod disks;
mod kit;
mod limits;
mod merges;
mod model;
mod operations;
mod paging;
mod prepared;
mod quorums;
mod releases;
mod ring;
mod schema;
mod statements;
mod sweep;
mod transactions;
mod wire;
