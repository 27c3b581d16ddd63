//! The tests of this crate, except those that need a program of their own. Run one module with
//! `cargo test -p quorate-wal MODULE::`.

mod accidents;
#[cfg(feature = "compact")]
mod compact;
mod conformance;
mod damage;
mod data_dir;
mod durability;
mod entry_log;
mod entry_log_concurrent;
mod faults;
mod full_disk;
mod golden;
mod handles;
mod hooked;
mod journal;
mod kit;
#[cfg_attr(not(feature = "compact"), expect(dead_code, reason = "only for compactions"))]
mod laws;
mod mark;
mod opening;
mod preallocate;
#[cfg(unix)]
mod private;
mod process;
mod properties;
mod record_store;
mod regressions;
mod repair;
mod retention;
mod reuse;
mod salvage;
mod salvage_laws;
mod scripts;
mod seeds;
mod simulation;
mod skip;
mod small;
mod snapshots;
mod snapshots_concurrent;
mod subsets;
mod syncs;
mod tail;
mod tail_model;
mod threads;
mod tool;
mod upkeep;
