//! The problems that `LogStore::inspect` reports to an operator.

use quorate_wal::Damage;
use thiserror::Error;

use crate::primary::{Index, Position};

/// A problem found by [`LogStore::inspect`](super::LogStore::inspect). Its message says what to do.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Problem {
    /// The segment `file` has vanished. Writes fail as they do on a full disk.
    #[error(
        "the log file {file} was deleted or replaced, so this replica acknowledges no writes: put \
         it back, or {REBUILD_ADVICE}"
    )]
    Deleted { file: String },
    /// When the log was opened, it ended at `last`, before the `committed` entry. The replica
    /// cannot lead until it has caught up.
    #[error(
        "the end of the log is missing: {committed} was committed, but the files ended at {last}. \
         Start a replica that has these entries; a take-over here accepts their loss"
    )]
    LostEnd { committed: Position, last: Position },
    /// The entry `index` is corrupt, and the replica asks its peers for a copy.
    #[error("cannot read entry {index}, which is corrupt: start the other replicas to repair it")]
    Corrupt { index: Index },
    /// The entry `index` is corrupt, and no other replica has it. Deliveries and rebuilds stop
    /// there, until it is compacted or [given up](super::LogStore::give_up).
    #[error(
        "cannot read entry {index}, which is corrupt, and no replica has a good copy: keep this \
         directory, read the earlier entries, and `compact` the log to {}",
        index.next()
    )]
    NoCopy { index: Index },
    /// Like `NoCopy`, in a log that is compacted by key. The other replicas have probably removed
    /// or rewritten the entry, and lack nothing.
    #[error(
        "cannot read entry {index}, which is corrupt, and no replica has an equal copy in its \
         compacted log: {REBUILD_ADVICE}"
    )]
    NoEqualCopy { index: Index },
    /// The corrupt entry `index` was [given up](super::LogStore::give_up).
    #[error("entry {index} is lost, because its only copy is corrupt: keep this directory")]
    GivenUp { index: Index },
    /// The corruption is outside the data of an entry, so it cannot be repaired in place. Copies of
    /// the affected entries are kept only in memory.
    #[error("the log is corrupt ({0}), so the next start may fail: {REBUILD_ADVICE}")]
    Damaged(Damage),
    /// After a take-over, committed entries were moved into `file`.
    #[error(
        "committed entries were cut, because the primary lacked them: they are saved in the file \
         {file} of the log; append those that you need again, and move the file away"
    )]
    Cut { file: String },
    /// The file `COMMIT` could not be written, for a `cause` other than a full disk.
    #[error("the file COMMIT cannot be saved, so a loss may go unnoticed: check the disk: {cause}")]
    Unsaved { cause: String },
    /// This many corrupt `entries` were repaired since the store was opened. The log is intact.
    #[error("corrupt entries were repaired from other replicas, {entries} so far: check the disk")]
    Mended { entries: u64 },
}

const REBUILD_ADVICE: &str =
    "once another replica is in sync, restart this one with its directory moved away";
