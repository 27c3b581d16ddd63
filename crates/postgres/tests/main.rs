//! The tests of `quorate-postgres`. They start a real server, and are skipped if none is installed.
#![cfg(test)]

mod cleanup;
mod conformance;
mod disasters;
mod elections;
mod failover;
mod faults;
mod guard;
mod http;
mod lab;
mod limits;
mod maintenance;
mod monitoring;
mod operators;
mod outbox;
mod processes;
mod proxy;
mod sagas;
mod schema;
mod script;
mod services;
mod set_aside;
mod settings;
mod slow_code;
mod takeover;
mod workflows;
mod xa;
