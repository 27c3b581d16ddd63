//! The tests of the store, apart from its simulations.

pub(crate) mod cluster;
mod conformance;
mod deletions;
mod disks;
mod hosted;
mod limits;
mod model;
mod old_copies;
mod pruning;
mod repairs;
mod requests;
mod scripts;
