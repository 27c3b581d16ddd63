//! The tests of the store, and of nodes whose state is in it.
#![cfg(test)]

mod conformance;
mod copies;
mod keys;
mod lockstep;
mod nodes;
mod repairs;
mod room;
mod simulation;
mod site;
mod spy;
mod store;
