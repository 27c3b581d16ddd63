//! The parts that all systems share: the command line, directories, the host, the log, signals,
//! the port for clients, and clusters of child processes with their faults.

pub mod administration;
mod arguments;
mod blocking;
mod buffers;
mod cluster;
mod directory;
mod faults;
mod guarded_disk;
mod layout;
mod listener;
mod logging;
mod program;
mod readiness;
mod recovery;
pub mod releases;
mod site;

pub use arguments::{Arguments, parse_id};
pub use blocking::run_blocking;
pub use buffers::{Buffers, Charge};
pub use cluster::Cluster;
pub use directory::{claim, read_or_create, stored_id};
pub use faults::cause_leader_faults;
pub use guarded_disk::{DiskFault, Guarded};
pub use layout::{Layout, Spread, System, resolve};
pub use listener::{accept, accept_probes, bind};
pub use program::{Failure, Interrupt, report, run, run_on, say, with_causes};
pub use quorate_harness::Ports;
pub use quorate_wal::disk::DirectoryLock;
pub use readiness::report_readiness;
pub use recovery::check_recovery;
pub use site::{Site, cannot_restore, check_backup};
