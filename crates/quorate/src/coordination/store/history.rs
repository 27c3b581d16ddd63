//! The keys with their past values, in a persistent map.
//!
//! The rules and the stored form are those of `quorate_clocks::RevisionStore`, whose clones copy
//! every key.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;
use quorate_clocks::Revision;
use serde::{Deserialize, Serialize, Serializer};

use super::chain::{Chain, Version, Written};
use super::deque::Deque;
use super::key::Key;
use crate::coordination::keys::copy;
use crate::coordination::{Change, KeyValue, KeyValueRef, Keys, LeaseId};

/// All revisions from `compacted` to `current`. Callers check that a revision is one of them.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(super) struct History {
    // Snapshots contain the names of these fields, so they never change.
    chains: OrdMap<Key, Chain>,
    /// The changes since `compacted`. Watches read them, and a compaction finds its work in them.
    changes: Deque<Logged>,
    pub(super) current: Revision,
    pub(super) compacted: Revision,
}

/// A changed key. It is stored without the names of its fields.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq)]
#[serde(from = "(Revision, u32, Key)")]
struct Logged {
    revision: Revision,
    /// The position of the change in its revision.
    position: u32,
    key: Key,
}

/// The changes of the next revision. They are made in place, and undone if the batch is dropped.
pub(super) struct Batch<'a> {
    history: &'a mut History,
    revision: Revision,
    changed: Vec<Key>,
    /// Whether `changed` has a key twice.
    has_repeats: bool,
}

impl History {
    /// Begins the next revision. Returns `None` if the revisions are used up.
    pub(super) fn begin(&mut self) -> Option<Batch<'_>> {
        let revision = Revision(self.current.0.checked_add(1)?);
        Some(Batch { history: self, revision, changed: Vec::new(), has_repeats: false })
    }

    /// Drops the versions that no read at or after `mark` sees.
    pub(super) fn compact(&mut self, mark: Revision) {
        self.compacted = mark;
        for change in self.changes.iter().take_while(|change| change.revision <= mark) {
            edit_chain(&mut self.chains, &change.key, |chain| chain.compact(mark));
        }
        while self.changes.front().is_some_and(|change| change.revision < mark) {
            self.changes.pop_front();
        }
    }

    pub(super) fn get(&self, key: &[u8], at: Revision) -> Option<KeyValueRef<'_>> {
        let (key, chain) = self.chains.get_key_value(key)?;
        chain.at(at)?.entry(key.as_ref())
    }

    pub(super) fn range<'a>(
        &'a self,
        keys: &'a Keys,
        at: Revision,
    ) -> impl Iterator<Item = KeyValueRef<'a>> {
        let chains = self.chains.range::<_, [u8]>(keys.bounds());
        chains.filter_map(move |(key, chain)| chain.at(at)?.entry(key.as_ref()))
    }

    pub(super) fn scan_length(&self, keys: &Keys, max: usize) -> usize {
        self.chains.range::<_, [u8]>(keys.bounds()).take(max).count()
    }

    /// Returns the revision and the key of each change from the revision `first` on.
    pub(super) fn changed_keys(&self, first: Revision) -> impl Iterator<Item = (Revision, &[u8])> {
        let changes = self.changes.iter_after(move |change| change.revision < first);
        changes.map(|change| (change.revision, change.key.as_ref()))
    }

    /// Returns the change of `key` in `revision`.
    pub(super) fn change(&self, revision: Revision, key: &[u8]) -> Change {
        let chain = self.chains.get(key);
        let entry_at = |at| chain?.at(at)?.entry(key).map(KeyValue::from);
        let before = entry_at(Revision(revision.0 - 1));
        Change { revision, key: copy(key), now: entry_at(revision), before }
    }
}

impl Batch<'_> {
    /// Writes a key, and returns the version that it had.
    pub(super) fn put(
        &mut self,
        key: Key,
        value: Bytes,
        lease: Option<LeaseId>,
    ) -> Option<Version> {
        let revision = self.revision;
        self.push(key, |old| {
            let created = old.map_or(revision, |old| old.created);
            let count = old.map_or(1, |old| old.count + 1);
            Some(Written { value, lease, created, count })
        })
    }

    /// Deletes a key that exists.
    pub(super) fn delete(&mut self, key: Key) {
        self.push(key, |_| None);
    }

    /// Makes the changes visible. A batch without changes takes no revision.
    pub(super) fn commit(mut self) {
        let changed = std::mem::take(&mut self.changed);
        let mut last_positions = BTreeMap::new();
        if self.has_repeats {
            last_positions.extend(changed.iter().cloned().zip(0..));
        }
        for (key, position) in changed.into_iter().zip(0..) {
            // Watches see only the last change of a key in a revision.
            if last_positions.get(&key).is_none_or(|last| *last == position) {
                self.history.changes.push_back(Logged { revision: self.revision, position, key });
            }
            self.history.current = self.revision;
        }
    }

    /// Returns the entry of `key`, including the changes so far.
    pub(super) fn get(&self, key: &[u8]) -> Option<KeyValueRef<'_>> {
        self.history.get(key, self.revision)
    }

    /// Returns the entries of `keys` at a past revision or, for `None`, with the changes so far.
    pub(super) fn range<'a>(
        &'a self,
        keys: &'a Keys,
        at: Option<Revision>,
    ) -> impl Iterator<Item = KeyValueRef<'a>> {
        self.history.range(keys, at.unwrap_or(self.revision))
    }

    /// Adds the version that `next` makes of the present one, and returns the latter.
    fn push(
        &mut self,
        key: Key,
        next: impl FnOnce(Option<&Written>) -> Option<Written>,
    ) -> Option<Version> {
        let revision = self.revision;
        let chain = self.history.chains.get_mut(&key);
        let old = chain.as_ref().and_then(|chain| chain.at(revision)).cloned();
        let written = next(old.as_ref().and_then(|old| old.written.as_deref()));
        let version = Version { revision, written: written.map(Arc::new) };
        if let Some(chain) = chain {
            chain.push(version);
        } else {
            self.history.chains.insert(key.clone(), Chain::One(version));
        }
        self.has_repeats |= old.as_ref().is_some_and(|old| old.revision == revision);
        self.changed.push(key);
        old
    }
}

impl Drop for Batch<'_> {
    fn drop(&mut self) {
        for key in &self.changed {
            edit_chain(&mut self.history.chains, key, |chain| chain.undo(self.revision));
        }
    }
}

impl Default for History {
    fn default() -> Self {
        Self {
            chains: OrdMap::new(),
            changes: Deque::default(),
            current: Revision(1),
            compacted: Revision(0),
        }
    }
}

impl Serialize for Logged {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.revision, self.position, &self.key).serialize(serializer)
    }
}

impl From<(Revision, u32, Key)> for Logged {
    fn from(stored: (Revision, u32, Key)) -> Self {
        let (revision, position, key) = stored;
        Self { revision, position, key }
    }
}

/// Changes the chain of `key`, and removes it if no version is left.
fn edit_chain(chains: &mut OrdMap<Key, Chain>, key: &Key, edit: impl FnOnce(&mut Chain)) {
    let Some(chain) = chains.get_mut(key) else { return };
    edit(chain);
    if chain.is_empty() {
        chains.remove(key);
    }
}
