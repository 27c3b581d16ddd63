//! Locks, leases, watches and queues.

mod candidates;
mod clients;
pub(crate) mod cluster;
mod conformance;
mod costs;
mod history;
mod leases;
mod nested;
mod new_clusters;
mod outages;
mod own_leases;
mod picture;
mod properties;
mod recovery;
pub(crate) mod scripts;
pub(crate) mod store;
mod watch_sets;
mod watches;
pub(crate) mod work_queue;
