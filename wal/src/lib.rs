#![doc = include_str!("../README.md")]

// The modules, from the caller down to the disk:
//
// data_dir                 the directory of a node, and its defenses against accidents
// entry_log, record_store  logs for protocol cores, built on `Wal`
// snapshot                 snapshots, which allow old records to be removed
// inspect                  reports on a log without opening it
// maintenance              retention, compaction, verification and repair
// log                      the open log
// reading                  frames and records of segments, one after the other
// recovery                 opening: which files belong to the log, and where it ends
// format                   the bytes of segments and snapshots
// disk                     directories on a file system, in memory, or on top of any `Storage`
//
// All of them use `config`, `error`, `index` and `sync`. Start reading at `log/wal.rs`.

mod config;
#[doc(hidden)]
pub mod data_dir;
pub mod disk;
pub mod entry_log;
mod error;
mod format;
#[cfg(fuzzing)]
#[doc(hidden)]
pub mod fuzzing;
mod index;
pub mod inspect;
mod log;
pub mod maintenance;
mod newest;
pub mod reading;
mod record_store;
pub mod recovery;
pub mod snapshot;
mod sync;
mod sync_mark;

#[doc(no_inline)]
pub use bytes::Bytes;
pub use config::{Config, ConfigError, Durability, Preallocate, Recovery};
#[doc(hidden)]
pub use disk::Journal;
pub use disk::{Directory, Memory};
pub use entry_log::{Entry, EntryLog};
pub use error::{OpenError, ReadError, WriteError};
pub use index::Index;
pub use log::ack::Ack;
pub use log::batch::Batch;
pub use log::{IoThread, Stats, Wal};
#[cfg(feature = "compact")]
pub use maintenance::{Compaction, Compactor, Keyed};
pub use maintenance::{Hold, RestoreError, Retention, copy, salvage};
#[doc(no_inline)]
pub use quorate_core::{self, Certainty, Instant, NodeId, ParseIdError, Protocol};
#[doc(inline)]
pub use reading::Tail;
pub use reading::{TailError, Visible};
pub use record_store::RecordStore;
pub use recovery::{Damage, Recovered};
pub use snapshot::SnapshotConfig;
#[doc(inline)]
pub use snapshot::Snapshots;
#[cfg(loom)]
#[doc(hidden)]
pub use sync::{WakeUp, forget};
