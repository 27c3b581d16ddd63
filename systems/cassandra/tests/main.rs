//! Tests of the program `mini-cassandra`, as child processes on loopback.
#![cfg(test)]
