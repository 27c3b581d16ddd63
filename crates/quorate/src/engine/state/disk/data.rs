//! The map that the code of the user reads and changes.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::panic::resume_unwind;
use std::sync::Arc;

use bytes::Bytes;

use super::layout::Space;
use super::owned::{Base, Failure};
use super::pairs::Pairs;

/// The state of a [`DiskMachine`](crate::DiskMachine): an ordered map of bytes.
///
/// Keys compare as slices do, so numbers keep their order as `to_be_bytes`. The default is an empty
/// map in memory, for tests.
///
/// No method returns an error, because the failure of one disk must not become an answer. If the
/// store fails, the call unwinds, and the node ends with [`StopError::Store`](crate::StopError).
///
/// # Examples
///
/// ```
/// use quorate::Data;
///
/// let mut data = Data::default();
/// for key in ["order/1", "order/2", "user/1"] {
///     data.put(key, "value");
/// }
/// let (last, _) = data.with_prefix("order/").next_back().unwrap();
/// assert_eq!(last, "order/2");
///
/// // An iterator borrows the map, so collect the keys before you delete them.
/// for (key, _) in Vec::from_iter(data.range("order/2", "v")) {
///     data.delete(key);
/// }
/// assert_eq!(data.iter().count(), 1);
/// ```
#[derive(Default)]
pub struct Data {
    pub(super) space: Space,
    /// A further prefix of all keys, with which one key of a sharded state sees only its own data.
    pub(super) scope: Vec<u8>,
    /// The horizon of the range that has the scope.
    pub(super) horizon: u64,
    /// Whether the state of a sharded key may keep values such as `Some(None)`.
    pub(crate) keeps_somes: bool,
    /// The changes of the running command, if it may have to be undone.
    pub(super) undo_log: Option<Vec<Undo>>,
    /// The number of all puts and deletions.
    pub(super) change_count: u64,
    /// The size of all pairs that were ever put.
    pub(super) written_bytes: u64,
    /// The newest changes.
    pub(super) buffer: Buffer,
    pub(super) buffer_cost: usize,
    /// The changes of the running commit.
    pub(super) committing: Arc<Buffer>,
    pub(super) base: Option<Base>,
    /// Shared with the snapshots, to count them.
    snapshots: Arc<()>,
}

/// Changes by the keys of the store. `None` is a deletion.
pub(super) type Buffer = BTreeMap<Bytes, Option<Bytes>>;

/// The entry that the buffer had for a key before a change.
pub(super) enum Undo {
    Absent { key: Bytes },
    Present { key: Bytes, value: Option<Bytes> },
}

impl Data {
    /// Sets the value of `key`. Both may be empty.
    #[doc(alias = "insert")]
    pub fn put(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) {
        self.written_bytes += (self.scope.len() + key.as_ref().len() + value.as_ref().len()) as u64;
        self.change(key.as_ref(), Some(Bytes::copy_from_slice(value.as_ref())));
    }

    /// Removes `key`, if it exists.
    #[doc(alias = "remove")]
    pub fn delete(&mut self, key: impl AsRef<[u8]>) {
        self.change(key.as_ref(), None);
    }

    /// Returns the value of `key`. This may read from the disk.
    #[must_use]
    pub fn get(&self, key: impl AsRef<[u8]>) -> Option<Bytes> {
        let key = self.stored_key(key.as_ref());
        match self.buffer.get(&key).or_else(|| self.committing.get(&key)) {
            Some(value) => value.clone(),
            None => or_unwind(self.base.as_ref()?.get(&key)),
        }
    }

    /// Returns the pairs from the key `first`, and before `end`.
    pub fn range(&self, first: impl AsRef<[u8]>, end: impl AsRef<[u8]>) -> Pairs<'_> {
        Pairs::new(self, self.stored_key(first.as_ref())..self.stored_key(end.as_ref()))
    }

    /// Returns the pairs from the key `first` on.
    pub fn range_from(&self, first: impl AsRef<[u8]>) -> Pairs<'_> {
        Pairs::new(self, self.stored_key(first.as_ref())..self.keys().end)
    }

    /// Returns the pairs whose key begins with `prefix`.
    pub fn with_prefix(&self, prefix: impl AsRef<[u8]>) -> Pairs<'_> {
        let prefix = prefix.as_ref();
        match end_of_prefix(prefix) {
            Some(end) => self.range(prefix, end),
            None => self.range_from(prefix),
        }
    }

    /// Returns all pairs.
    pub fn iter(&self) -> Pairs<'_> {
        Pairs::new(self, self.keys())
    }

    /// Runs code of the user that may change the map.
    pub(crate) fn lend<T>(&mut self, change: impl FnOnce(&mut Self) -> T) -> T {
        let had_store = self.base.is_some();
        let result = change(self);
        assert!(self.base.is_some() == had_store, "`Data` was replaced: delete its keys instead");
        result
    }

    pub(crate) fn check(&self) -> Result<(), Failure> {
        self.base.as_ref().map_or(Ok(()), |base| base.store.check())
    }

    pub(super) fn on(base: Base, space: Space) -> Self {
        Self { space, base: Some(base), ..Self::default() }
    }

    /// Returns a map that later changes do not reach. It shares all keys and values.
    pub(super) fn snapshot(&self) -> Self {
        Self {
            scope: self.scope.clone(),
            buffer: self.buffer.clone(),
            committing: Arc::clone(&self.committing),
            base: self.base.clone(),
            snapshots: Arc::clone(&self.snapshots),
            undo_log: None,
            ..*self
        }
    }

    pub(super) fn has_snapshots(&self) -> bool {
        Arc::strong_count(&self.snapshots) > 1
    }

    pub(super) fn keys(&self) -> Range<Bytes> {
        match end_of_prefix(&self.scope) {
            Some(end) => self.stored_key(&[])..self.space.key(&end),
            None => self.stored_key(&[])..self.space.next().key(&[]),
        }
    }

    pub(super) fn stored_key(&self, key: &[u8]) -> Bytes {
        self.space.scoped_key(&self.scope, key)
    }

    fn change(&mut self, key: &[u8], value: Option<Bytes>) {
        let cost =
            |value: &Option<Bytes>| CHANGE_COST + key.len() + value.as_ref().map_or(0, Bytes::len);
        self.buffer_cost += cost(&value);
        self.change_count += 1;

        let key = self.stored_key(key);
        if let Some(log) = &mut self.undo_log {
            log.push(match self.buffer.get(&key) {
                Some(former) => Undo::Present { key: key.clone(), value: former.clone() },
                None => Undo::Absent { key: key.clone() },
            });
        }
        if let Some(former) = self.buffer.insert(key, value) {
            self.buffer_cost -= cost(&former);
        }
    }
}

impl fmt::Debug for Data {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Data").finish_non_exhaustive()
    }
}

/// Returns the first key after all that begin with `prefix`.
fn end_of_prefix(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
    Some([&prefix[..last], &[prefix[last] + 1]].concat())
}

/// Leaves the code of the user, without the message of a panic. The store has noted the failure.
pub(super) fn or_unwind<T>(result: Result<T, Failure>) -> T {
    result.unwrap_or_else(|failure| resume_unwind(Box::new(failure)))
}

/// The bytes that each change counts in addition. Even a short one rewrites a page of the store, so
/// this also limits the time of a commit.
const CHANGE_COST: usize = 4096;
