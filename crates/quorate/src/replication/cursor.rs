//! Follows a hosted log, for a reader that builds a state from it.

use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use futures::future::{Either, select};
use parking_lot::Mutex;
use quorate_replication::primary::{Entries, Index};

use super::{ReadError, Replica};

/// Reads the committed entries of a [`Replica`] in order, and says when to start over.
///
/// [`compact_by_key`](Replica::compact_by_key) at this replica keeps the tombstones that a cursor
/// has yet to read, so drop a cursor that you no longer use. A cursor is a handle of the replica.
///
/// # Examples
///
/// ```
/// use quorate::replication::{ReadError, Replica, Update};
///
/// async fn follow(replica: &Replica) -> Result<(), ReadError> {
///     let mut state = Vec::new();
///     let mut cursor = replica.cursor();
///     loop {
///         match cursor.next().await? {
///             Update::Entries(entries) => state.extend_from_slice(&entries),
///             Update::Reset => state.clear(),
///         }
///     }
/// }
/// ```
#[derive(Debug)]
pub struct Cursor {
    replica: Replica,
    /// The last entry that was returned, or 0 at the start.
    last: Arc<AtomicU64>,
    /// The horizon of the log, and the number of its rewinds, at the last read.
    horizon: Index,
    rewinds: u64,
}

/// The result of [`Cursor::next`].
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a reader must handle every kind")]
pub enum Update {
    /// The next entries. In a log that is compacted by key, skip the empty ones.
    Entries(Entries),
    /// Discard your state: the log follows again from its first entry. A take-over has replaced
    /// entries, or the replica has copied the log again, or unread entries were compacted.
    Reset,
}

/// The positions of the cursors of one replica.
#[derive(Default)]
pub(super) struct Cursors {
    positions: Mutex<Vec<Weak<AtomicU64>>>,
}

impl Replica {
    /// Returns a cursor at the first entry of this replica.
    #[must_use]
    pub fn cursor(&self) -> Cursor {
        let last = Arc::default();
        let mut positions = self.cursors.positions.lock();
        positions.retain(|position| position.strong_count() > 0);
        positions.push(Arc::downgrade(&last));

        let rewinds = self.view.borrow().rewinds;
        Cursor { replica: self.clone(), last, horizon: Index(0), rewinds }
    }
}

impl Cursor {
    /// Waits for the next committed entries. Dropping the future loses none.
    ///
    /// # Errors
    ///
    /// See [`ReadError`]. The cursor stays usable: a node that has yet to be added, for example,
    /// returns `NotAReplica` until then.
    pub async fn next(&mut self) -> Result<Update, ReadError> {
        let last = Index(self.last.load(Ordering::Relaxed));
        let is_at_start = last == Index(0);
        loop {
            let first =
                if is_at_start { self.replica.view.borrow().log.first } else { last.next() };
            let entries = self.read_unless_replaced(first).await?;

            // A horizon that has risen beyond this cursor may have removed tombstones that it
            // needs.
            let continues = |it: &Entries| is_at_start || it.horizon() <= self.horizon.max(last);
            if let Some(entries) = entries.filter(continues) {
                self.horizon = entries.horizon();
                self.last.store(entries.last().map_or(last, |it| it.index).0, Ordering::Relaxed);
                return Ok(Update::Entries(entries));
            }

            self.rewinds = self.replica.view.borrow().rewinds;
            if !is_at_start {
                self.last.store(0, Ordering::Relaxed);
                return Ok(Update::Reset);
            }
        }
    }

    /// Returns `None` if the log was rewound since the last read, or begins after `first`.
    async fn read_unless_replaced(&self, first: Index) -> Result<Option<Entries>, ReadError> {
        let view = &self.replica.view;
        let rewound = view.clone().wait_for(|it| Some(it.rewinds).filter(|n| *n != self.rewinds));

        match select(pin!(self.replica.read(first)), pin!(rewound)).await {
            _ if view.borrow().rewinds != self.rewinds => Ok(None),
            Either::Left((Err(ReadError::Compacted { .. }), _)) => Ok(None),
            Either::Left((entries, _)) => entries.map(Some),
            Either::Right(_) => Err(ReadError::Stopped),
        }
    }
}

impl Cursors {
    /// Returns the last entry that all cursors have read, if there is a cursor.
    pub(super) fn slowest(&self) -> Option<Index> {
        let positions = self.positions.lock();
        positions.iter().filter_map(Weak::upgrade).map(|it| Index(it.load(Ordering::Relaxed))).min()
    }
}
