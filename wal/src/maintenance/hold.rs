//! Keeping records that readers and snapshots need.

use std::collections::BTreeMap;
use std::fmt;

use quorate_core::Disk;

use crate::disk::Directory;
use crate::index::Index;
use crate::log::Wal;

/// Keeps the records from an index on until it is dropped, for example for a backup, or for a
/// follower that still needs them. See [`Wal::hold`].
///
/// It does not prevent [`Wal::truncate_suffix`]. It is a handle of the log, which stays open until
/// the hold is dropped.
///
/// # Examples
///
/// ```
/// use quorate_wal::{Config, Index, Memory, Wal, WriteError};
///
/// let (wal, _) = Wal::open_on(Memory::new(), Config::default())?;
/// wal.append_batch(["a", "b", "c"])?.wait()?;
///
/// let backup = wal.hold(Index(2));
/// assert!(matches!(wal.truncate_prefix(Index(3)), Err(WriteError::Held { .. })));
/// drop(backup);
/// wal.truncate_prefix(Index(3))?;
/// assert_eq!(wal.first_index(), Index(3));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[must_use = "the records are kept only until this is dropped"]
pub struct Hold<D: Disk = Directory> {
    wal: Wal<D>,
    id: u64,
}

impl<D: Disk> Wal<D> {
    /// Keeps the low-water mark at or below `from` until the [`Hold`] is dropped.
    ///
    /// [`retain`](Self::retain) and [`Snapshots::install`](crate::Snapshots::install) keep the held
    /// records, and [`truncate_prefix`](Self::truncate_prefix) returns
    /// [`WriteError::Held`](crate::WriteError::Held) if it would remove them. If the log begins
    /// after `from`, the hold begins there too: see [`Hold::from`]. Holds do not survive a restart.
    pub fn hold(&self, from: Index) -> Hold<D> {
        let mut state = self.shared().state.lock();
        let from = from.0.max(state.tip.first_index);
        let id = state.limits.add_hold(from);
        drop(state);
        Hold { wal: self.clone(), id }
    }
}

impl<D: Disk> Hold<D> {
    /// Returns the index of the first held record.
    #[must_use]
    pub fn from(&self) -> Index {
        Index(self.wal.shared().state.lock().limits.holds[&self.id])
    }

    /// Releases the records before `from`. Nothing changes if they are not held any more.
    pub fn advance(&self, from: Index) {
        let mut state = self.wal.shared().state.lock();
        let held = state.limits.holds.entry(self.id).or_default();
        *held = from.0.max(*held);
    }
}

impl<D: Disk> Drop for Hold<D> {
    fn drop(&mut self) {
        self.wal.shared().state.lock().limits.holds.remove(&self.id);
    }
}

impl<D: Disk> fmt::Debug for Hold<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Hold").field("from", &self.from()).finish_non_exhaustive()
    }
}

/// The limits of the low-water mark.
#[derive(Debug, Default)]
pub(crate) struct Limits {
    last_id: u64,
    /// The first held index of each [`Hold`]. No truncation passes them.
    holds: BTreeMap<u64, u64>,
    /// The needs of each store of snapshots. Only `Wal::retain` respects them.
    snapshots: BTreeMap<u64, SnapshotNeeds>,
}

/// What a store of snapshots needs of the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SnapshotNeeds {
    /// `Wal::retain` keeps the records from this index on.
    pub(crate) from: u64,
    /// The index of the oldest snapshot, including unfinished ones. `u64::MAX` if there is none. A
    /// replay after this snapshot needs the later tombstones.
    pub(crate) oldest: u64,
}

impl Limits {
    fn add_hold(&mut self, from: u64) -> u64 {
        self.last_id += 1;
        self.holds.insert(self.last_id, from);
        self.last_id
    }

    /// Adds a store of snapshots, and returns its key.
    pub(crate) fn add_store(&mut self, needs: SnapshotNeeds) -> u64 {
        self.last_id += 1;
        self.snapshots.insert(self.last_id, needs);
        self.last_id
    }

    pub(crate) fn set_store(&mut self, id: u64, needs: SnapshotNeeds) {
        self.snapshots.insert(id, needs);
    }

    pub(crate) fn remove_store(&mut self, id: u64) {
        self.snapshots.remove(&id);
    }

    /// Returns the lowest held index. O(holds).
    pub(crate) fn held(&self) -> Option<u64> {
        self.holds.values().min().copied()
    }

    /// Returns the highest low-water mark that `Wal::retain` may set.
    pub(crate) fn retention_limit(&self) -> u64 {
        let snapshots = self.snapshots.values().map(|it| it.from);
        self.holds.values().copied().chain(snapshots).min().unwrap_or(u64::MAX)
    }

    /// Returns the index of the oldest snapshot in all stores. `u64::MAX` if there is none.
    pub(crate) fn oldest_snapshot(&self) -> u64 {
        self.snapshots.values().map(|it| it.oldest).min().unwrap_or(u64::MAX)
    }
}
