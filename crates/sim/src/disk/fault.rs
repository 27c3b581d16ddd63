//! Operations on a simulated disk, and the faults that are scheduled for them.

use std::collections::VecDeque;
use std::fmt;
use std::io;
use std::sync::Arc;

/// An operation on a disk or on one of its files.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
#[expect(clippy::exhaustive_enums, reason = "one per method of `Disk` and `File` that can fail")]
pub enum Op {
    /// `Disk::create_new`.
    Create,
    /// `Disk::open`.
    Open,
    /// `Disk::rename`.
    Rename,
    /// `Disk::remove`.
    Remove,
    /// `Disk::list`.
    List,
    /// `Disk::sync_dir`.
    SyncDir,
    /// `Disk::lock`.
    Lock,
    /// `File::len`.
    Len,
    /// `File::read_at`.
    Read,
    /// `File::write_all_at`.
    Write,
    /// `File::set_len`.
    SetLen,
    /// `File::sync_data`.
    Sync,
    /// `File::allocate`.
    Allocate,
}

impl Op {
    /// Returns whether the operation makes a change that a crash could lose.
    #[must_use]
    pub const fn is_change(self) -> bool {
        !matches!(self, Self::Open | Self::List | Self::Lock | Self::Len | Self::Read)
    }
}

/// An operation that was requested.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Operation {
    /// The kind of the operation.
    pub op: Op,
    /// The name of the file. Empty for `list` and `sync_dir`.
    pub name: Arc<str>,
    /// The offset in the file, or the new length. 0 for operations with neither.
    pub offset: u64,
    /// The number of bytes to read or write. 0 for other operations.
    pub bytes: u64,
    /// The kind of the error, if the operation failed.
    pub error: Option<io::ErrorKind>,
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { op, name, offset, bytes, error } = self;
        write!(f, "{op:?} {name} {offset}+{bytes}")?;
        error.map_or(Ok(()), |kind| write!(f, " failed: {kind}"))
    }
}

/// Scheduled faults, and the log of operations.
#[derive(Debug, Default)]
pub(super) struct Faults {
    armed: Vec<Armed>,
    counts: [u64; OPS],
    changes: u64,
    /// The number of faults that have occurred.
    pub(super) strikes: u64,
    log: VecDeque<Operation>,
    /// The number of changes until the power fails.
    pub(super) changes_left: Option<u64>,
}

#[derive(Debug)]
struct Armed {
    op: Op,
    /// The number of operations that succeed before the fault.
    fine: u64,
    strike: Strike,
}

/// The effect of a fault on an operation.
#[derive(Clone, Copy, Debug)]
pub(super) enum Strike {
    /// The operation fails. A write writes the first half of its data.
    Fails(io::ErrorKind),
    /// A sync fails, and unsynced changes are undone.
    Reverts,
    /// A write succeeds, but never reaches the disk.
    Loses,
    /// A write reaches another sector instead of its own.
    Misdirects(u64),
    /// A read returns a wrong bit.
    Misreads(u64),
}

impl Strike {
    /// Returns the error for an operation that has no special behavior for this fault.
    pub(super) const fn error(self) -> io::ErrorKind {
        match self {
            Self::Fails(kind) => kind,
            _ => io::ErrorKind::Other,
        }
    }
}

impl Faults {
    /// Schedules a fault for the `nth` operation `op` from now on. The next one is 1.
    pub(super) fn arm(&mut self, op: Op, nth: u64, strike: Strike) {
        assert!(0 < nth, "operations count from 1");
        self.armed.push(Armed { op, fine: nth - 1, strike });
    }

    pub(super) fn disarm(&mut self) {
        self.armed.clear();
    }

    /// Counts an operation, and returns the fault that is scheduled for it.
    pub(super) fn strike(&mut self, op: Op) -> Option<Strike> {
        self.counts[op as usize] += 1;
        self.changes += u64::from(op.is_change());
        let mut struck = None;
        self.armed.retain_mut(|armed| {
            if armed.op != op {
                return true;
            }
            if armed.fine == 0 && struck.is_none() {
                struck = Some(armed.strike);
                return false;
            }
            armed.fine = armed.fine.saturating_sub(1);
            true
        });
        self.strikes += u64::from(struck.is_some());
        struck
    }

    pub(super) fn record(&mut self, operation: Operation) {
        if self.log.len() == LOG_OPERATIONS_MAX {
            self.log.pop_front();
        }
        self.log.push_back(operation);
    }

    pub(super) fn count(&self, op: Op) -> u64 {
        self.counts[op as usize]
    }

    pub(super) const fn count_changes(&self) -> u64 {
        self.changes
    }

    pub(super) fn log(&self) -> Vec<Operation> {
        self.log.iter().cloned().collect()
    }

    pub(super) fn clear_log(&mut self) {
        self.log.clear();
    }
}

/// The number of variants of [`Op`].
const OPS: usize = Op::Allocate as usize + 1;

/// Enough to find a cause. The limit keeps the memory of long runs constant.
const LOG_OPERATIONS_MAX: usize = 10_000;
