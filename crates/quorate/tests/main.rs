//! The tests of this crate. Run one module with `cargo test -p quorate MODULE::`.

#![cfg(test)]

mod announcements;
mod backups;
mod bootstrap;
mod cluster;
mod conformance;
#[cfg(feature = "consensus")]
mod consensus;
#[cfg(feature = "coordination")]
mod coordination;
mod corruption;
#[cfg(feature = "crdt")]
mod crdt;
mod deterministic;
mod directories;
#[cfg(feature = "tracing")]
mod events;
mod faulty;
mod follow;
mod hosts;
mod identity;
mod keys;
mod load;
mod lockstep;
#[cfg(feature = "http")]
mod monitoring;
mod old_copies;
mod operators;
mod overload;
mod parts;
mod properties;
mod remote;
#[cfg(feature = "replication")]
mod replication;
mod requests;
mod rivals;
mod roles;
mod scripts;
#[cfg(all(feature = "consensus", feature = "replication", feature = "service"))]
mod server;
mod signatures;
mod simulation;
mod site;
mod slow;
mod slow_links;
mod snapshots;
mod tagged;
#[cfg(feature = "tls")]
mod tls;
#[cfg(feature = "transactions")]
mod transactions;
mod unread;
mod upgrades;
mod values;
mod versions;
mod watches;
