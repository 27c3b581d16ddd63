//! The tests of the store, apart from its simulations.

pub(crate) mod cluster;
mod conformance;
mod deletions;
mod disks;
mod layouts;
mod limits;
mod model;
mod moves;
mod old_copies;
mod paxos;
mod pruning;
mod repairs;
mod requests;
mod scans;
mod scripts;
