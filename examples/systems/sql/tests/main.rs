//! Tests of the program `mini-sql`, as child processes on loopback.
#![cfg(test)]

mod administration;
mod catalog;
mod collection;
mod copy;
mod databases;
mod faults;
mod foreign_keys;
mod history;
mod indexes;
mod isolation;
mod kit;
mod limits;
mod ranges;
mod releases;
mod sequences;
mod statements;
mod wire;
