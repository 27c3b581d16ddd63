//! Tasks that run now and then: removing old records, compacting, checking and repairing a log.

#[cfg(feature = "compact")]
pub(crate) mod compact;
pub(crate) mod hold;
pub(crate) mod merge;
pub(crate) mod presence;
pub(crate) mod repair;
pub(crate) mod restore;
pub(crate) mod retention;
pub(crate) mod scrub;
pub(crate) mod verify;

#[cfg(feature = "compact")]
pub use compact::{Compacted, Compaction, CompactionError, Compactor, Keyed, Keying};
pub use hold::Hold;
pub use repair::{Copied, CopyError, copy, salvage};
pub use restore::RestoreError;
pub use retention::Retention;
pub use verify::Verified;
