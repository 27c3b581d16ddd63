//! The open log: it appends records, writes them in groups, and finds them again.
//!
//! ```text
//! wal        `Wal`, and the data that its handles share
//! batch      the changes of one call
//! state      all data under the lock: the queue of changes, and what is durable
//! tip        the log as callers see it, including records that are not written yet
//! segment    the segments on the disk, and where their records are
//! lead       one waiting thread writes and syncs for all others
//! job        one write and one sync, without the lock
//! create     files for new segments
//! ack        waiting for a sync
//! watchers   waking the readers of the end of the log
//! close      ending the log with a Mark
//! timers     syncs and Marks that are due at a certain time
//! io_thread  a thread that writes and syncs, so that futures do not block
//! truncate   removing the front of the log, and its files
//! ```

pub(crate) mod ack;
pub(crate) mod batch;
mod close;
pub(crate) mod create;
mod io_thread;
mod job;
mod lead;
pub(crate) mod segment;
mod state;
mod timers;
mod tip;
mod truncate;
mod wal;
mod watchers;

pub use self::io_thread::IoThread;
pub(crate) use self::job::{reserve, write_zeros};
pub(crate) use self::state::State;
pub(crate) use self::wal::Shared;
pub use self::wal::{Stats, Wal};
