//! An open transaction: its snapshot, and the writes that it holds back until its commit.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::{fmt, mem};

use bytes::Bytes;

use super::footprint::Footprint;
use super::key::Key;
use super::range::Range;
use super::state::{Access, Ticket};
use super::store::BATCH;
use super::{KeyBounds, Prepared, Store};
use crate::{Conflict, Timestamp};

/// An open transaction of a [`Store`]. Dropping it rolls it back.
///
/// It reads one snapshot and its own writes. Keys and values are copied from anything that has
/// bytes: `&str`, `String`, `&[u8]`, `Vec<u8>`, arrays or `Bytes`.
///
/// The first error ends the transaction, and every later call returns the same [`Conflict`].
#[must_use = "a dropped transaction is rolled back"]
pub struct Transaction {
    store: Store,
    ticket: Ticket,
    footprint: Footprint,
    phase: Phase,
}

#[derive(Debug)]
enum Phase {
    Open,
    Refused(Conflict),
    /// Committed or prepared.
    Accepted,
}

impl Transaction {
    pub(super) fn begin(store: Store, access: Access) -> Self {
        let ticket = store.lock().begin(access);
        Self { store, ticket, footprint: Footprint::default(), phase: Phase::Open }
    }

    /// Returns the value of `key`, or `None` if it has none.
    ///
    /// # Errors
    ///
    /// [`Conflict::TooOld`] or [`Conflict::TooLarge`] at a limit of the store.
    pub fn get(&mut self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>, Conflict> {
        let key = Key::new(key.as_ref());
        self.step(|this| {
            if let Some(own) = this.footprint.writes.get(&key) {
                this.store.lock().check_open(this.ticket)?;
                return Ok(own.clone());
            }
            let value = this.store.lock().get(this.ticket, &key)?;
            if this.ticket.tracks_reads {
                this.footprint.read(key);
            }
            Ok(value)
        })
    }

    /// Returns the keys in `range` with their values, in ascending order.
    ///
    /// The whole range counts as read, including the keys that are absent. A range that ends before
    /// it begins is empty. Use [`scan_first`](Self::scan_first) to bound the size of the result.
    ///
    /// # Errors
    ///
    /// [`Conflict::TooOld`] or [`Conflict::TooLarge`] at a limit of the store.
    #[doc(alias = "range")]
    pub fn scan(&mut self, range: impl KeyBounds) -> Result<Vec<(Bytes, Bytes)>, Conflict> {
        self.scan_first(range, usize::MAX)
    }

    /// Returns the first `count` pairs of [`scan`](Self::scan). If there are so many, the keys
    /// after the last one do not count as read.
    ///
    /// # Errors
    ///
    /// [`Conflict::TooOld`] or [`Conflict::TooLarge`] at a limit of the store.
    pub fn scan_first(
        &mut self,
        range: impl KeyBounds,
        count: usize,
    ) -> Result<Vec<(Bytes, Bytes)>, Conflict> {
        let range = Range::new(&range).filter(|_| count > 0);
        self.step(|this| {
            let mut pairs = Vec::new();
            let Some(mut range) = range else {
                this.store.lock().check_open(this.ticket)?;
                return Ok(pairs);
            };
            let mut rest = Some(range.clone());
            while let Some(part) = rest
                && pairs.len() < count
            {
                rest = this.scan_batch(part, count, &mut pairs)?;
            }
            if pairs.len() == count {
                range.end = Some(Key::after(&pairs[count - 1].0));
            }
            if this.ticket.tracks_reads {
                this.footprint.scans.insert(range);
            }
            Ok(pairs)
        })
    }

    /// Sets the value of `key`. Other transactions see it after the commit.
    ///
    /// # Errors
    ///
    /// [`Conflict::Write`] if another transaction has committed the key since this one began, or
    /// holds it prepared. [`Conflict::ReadOnly`] after [`Store::begin_read_only`].
    /// [`Conflict::TooOld`] or [`Conflict::TooLarge`] at a limit of the store.
    #[doc(alias = "insert", alias = "set")]
    pub fn put(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<(), Conflict> {
        self.write(key.as_ref(), Some(value.as_ref()))
    }

    /// Removes `key`. This is a write even if the key is absent.
    ///
    /// # Errors
    ///
    /// As for [`put`](Self::put).
    #[doc(alias = "remove")]
    pub fn delete(&mut self, key: impl AsRef<[u8]>) -> Result<(), Conflict> {
        self.write(key.as_ref(), None)
    }

    /// Makes all writes visible at once, and returns their timestamp. Without writes, it returns
    /// the timestamp of the snapshot.
    ///
    /// The reads of a serializable transaction are known to fit a serial order only once this call
    /// has succeeded, so commit a transaction even if it has only read.
    ///
    /// # Errors
    ///
    /// [`Conflict::Write`], [`Conflict::Serialization`] or [`Conflict::TooOld`]. Nothing is
    /// written.
    pub fn commit(mut self) -> Result<Timestamp, Conflict> {
        self.try_commit()
    }

    /// Makes the checks of [`commit`](Self::commit), and returns a transaction that can no longer
    /// be refused. Its writes are not visible yet.
    ///
    /// # Errors
    ///
    /// As for `commit`. [`Conflict::Serialization`] also if some order of the commits of the
    /// prepared transactions would not be serializable.
    pub fn prepare(mut self) -> Result<Prepared, Conflict> {
        self.step(|this| {
            let footprint = Arc::new(mem::take(&mut this.footprint));
            this.store.lock().prepare(this.ticket, Arc::clone(&footprint))?;
            this.phase = Phase::Accepted;
            Ok(Prepared::new(this.store.clone(), this.ticket.id, footprint))
        })
    }

    /// Discards the writes, as dropping the transaction does.
    #[doc(alias = "abort")]
    pub fn rollback(self) {}

    /// Returns the timestamp of the last commit that this transaction sees.
    #[must_use]
    pub const fn snapshot(&self) -> Timestamp {
        self.ticket.snapshot
    }

    /// Commits, and leaves the conflict for [`can_be_repeated`](Self::can_be_repeated).
    pub(super) fn try_commit(&mut self) -> Result<Timestamp, Conflict> {
        self.step(|this| {
            let at = this.store.lock().commit(this.ticket, &this.footprint)?;
            this.phase = Phase::Accepted;
            Ok(at)
        })
    }

    pub(super) fn has_writes(&self) -> bool {
        self.footprint.has_writes()
    }

    /// Returns whether the transaction was refused because of other transactions.
    pub(super) const fn can_be_repeated(&self) -> bool {
        matches!(
            self.phase,
            Phase::Refused(
                Conflict::Write { .. } | Conflict::Serialization | Conflict::TooOld { .. }
            )
        )
    }

    /// Runs `action` unless the transaction is refused, and ends the transaction at an error.
    fn step<T>(
        &mut self,
        action: impl FnOnce(&mut Self) -> Result<T, Conflict>,
    ) -> Result<T, Conflict> {
        if let Phase::Refused(conflict) = &self.phase {
            return Err(conflict.clone());
        }
        let result = action(self).and_then(|value| {
            self.check_size(self.footprint.bytes())?;
            Ok(value)
        });
        if let Err(conflict) = &result {
            self.store.lock().close(self.ticket.id);
            self.footprint = Footprint::default();
            self.phase = Phase::Refused(conflict.clone());
        }
        result
    }

    fn write(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), Conflict> {
        self.step(|this| {
            if this.ticket.access == Access::ReadOnly {
                return Err(Conflict::ReadOnly);
            }
            // A value above the limit is refused before it is copied.
            this.check_size(key.len() + value.map_or(0, <[u8]>::len))?;
            let key = Key::new(key);
            let state = this.store.lock();
            state.check_open(this.ticket)?;
            // The commit checks again. This check only saves the rest of the work.
            state.check_write(this.ticket, &key)?;
            drop(state);
            this.footprint.write(key, value.map(Bytes::copy_from_slice));
            Ok(())
        })
    }

    /// Appends pairs from the beginning of `range` until there are `count`, or one batch of rows is
    /// visited. Returns the rest of the range.
    fn scan_batch(
        &mut self,
        mut range: Range,
        count: usize,
        pairs: &mut Vec<(Bytes, Bytes)>,
    ) -> Result<Option<Range>, Conflict> {
        let wanted = count - pairs.len();
        let mut found = BTreeMap::new();
        let mut rest = None;
        let state = self.store.lock();
        state.check_open(self.ticket)?;
        for (index, key) in state.rows.keys_in(&range).enumerate() {
            if index == BATCH || found.len() == wanted {
                rest = Some(Range { first: key.clone(), end: range.end.clone() });
                break;
            }
            self.footprint.scanned_rows += 1;
            if let Some(value) = state.get(self.ticket, key)? {
                found.insert(key.clone(), value);
            }
        }
        drop(state);
        if let Some(rest) = &rest {
            range.end = Some(rest.first.clone());
        }
        let mut own_count = 0;
        for (key, value) in self.footprint.writes.range(range.bounds()) {
            if own_count == wanted {
                break;
            }
            if let Some(value) = value {
                found.insert(key.clone(), value.clone());
                own_count += 1;
            } else {
                found.remove(key);
            }
        }
        pairs.extend(found.into_iter().take(wanted).map(|(key, value)| (key.to_bytes(), value)));
        Ok(rest)
    }

    fn check_size(&self, bytes: usize) -> Result<(), Conflict> {
        let max_bytes = self.store.config().max_transaction_bytes;
        if bytes > max_bytes {
            return Err(Conflict::TooLarge { max: max_bytes });
        }
        Ok(())
    }
}

impl Drop for Transaction {
    fn drop(&mut self) {
        if matches!(self.phase, Phase::Open) {
            self.store.lock().close(self.ticket.id);
        }
    }
}

impl fmt::Debug for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transaction")
            .field("snapshot", &self.ticket.snapshot)
            .field("phase", &self.phase)
            .field("writes", &self.footprint.writes.len())
            .finish_non_exhaustive()
    }
}
