//! Runs operations in one revision, and keeps the limits of the store.

use std::sync::Arc;

use bytes::Bytes;
use quorate_clocks::Revision;

use super::key::Key;
use super::{Store, Value, key_value};
use crate::txn::Operation;
use crate::{Done, KeyValue, Keys, LeaseId, Refused};

impl Store {
    /// Runs all of `operations`, or none.
    pub(super) fn write(&mut self, operations: Vec<Operation>) -> Result<Vec<Done>, Refused> {
        let ranges = operations.iter().filter(|operation| operation.is_range()).count();
        if ranges > RANGES_MAX {
            return Err(Refused::TooManyRanges { ranges, max: RANGES_MAX });
        }

        // The operations change only the batch, so an early return leaves the store as it was.
        let mut batch = self.keys.begin();
        let mut effects = Effects::default();
        let mut results = Vec::new();
        for operation in operations {
            let result = match operation {
                Operation::Get(keys) => Done::Found(effects.get(&mut batch, &keys)?),
                Operation::Put { key, value, lease } => {
                    if let Some(id) = lease
                        && !self.leases.contains_key(&id)
                    {
                        return Err(Refused::NoLease(id));
                    }
                    effects.put(&mut batch, key, value, lease);
                    Done::Put
                }
                Operation::Delete(keys) => Done::Deleted(effects.delete(&mut batch, &keys)),
            };
            results.push(result);
        }

        let bytes = self.bytes + effects.written_bytes - effects.removed_bytes();
        if bytes > BYTES_MAX {
            return Err(Refused::NoSpace { max_bytes: BYTES_MAX });
        }
        // The commit fails only if the revisions are used up.
        batch.commit().map_err(|_| Refused::NoSpace { max_bytes: BYTES_MAX })?;

        // Nothing fails from here on. Old entries leave their leases before the new ones join.
        self.bytes = bytes;
        for entry in &effects.removed {
            self.detach(entry);
        }
        for key in &effects.leased_keys {
            self.attach(key);
        }
        // A transaction that changes nothing takes no revision.
        if effects.history_bytes > 0 {
            self.add_to_history(effects.history_bytes);
        }
        Ok(results)
    }

    /// Counts the newest revision, and drops the oldest ones above the limit. Each change costs at
    /// least [`CHANGE_BYTES`], so the work is in proportion to the size of the new revision.
    fn add_to_history(&mut self, cost: u64) {
        self.costs.push_back(cost);
        self.history_bytes += cost;

        // The newest revision always stays, even if it alone is above the limit.
        let mut dropped = 0;
        let mut kept_bytes = self.history_bytes;
        while kept_bytes > HISTORY_BYTES_MAX && dropped + 1 < self.costs.len() {
            kept_bytes -= self.costs[dropped];
            dropped += 1;
        }
        if dropped > 0 {
            let kept = (self.costs.len() - dropped) as u64;
            let first = Revision(self.revision().0 + 1 - kept);
            self.compact(first).expect("the revision is kept, and not the oldest");
        }
    }
}

/// The uncommitted changes of one revision.
type Batch<'a> = quorate_clocks::Batch<'a, Key, Arc<Value>>;

/// The effects of a transaction on the limits and the leases of the store.
#[derive(Default)]
struct Effects {
    /// The entries that were overwritten or deleted.
    removed: Vec<KeyValue>,
    /// The keys that were written with a lease.
    leased_keys: Vec<Bytes>,
    /// The length of the written keys and values.
    written_bytes: u64,
    /// The length of the returned keys and values.
    read_bytes: usize,
    /// The cost of the changes in the history.
    history_bytes: u64,
}

impl Effects {
    /// Returns the entries of `keys`, including earlier changes in `batch`.
    fn get(&mut self, batch: &mut Batch<'_>, keys: &Keys) -> Result<Vec<KeyValue>, Refused> {
        let mut found = Vec::new();
        for (key, entry) in batch.range::<[u8]>(keys.bounds()) {
            let length = key.as_ref().len() + entry.value.bytes().len();
            self.read_bytes += length.max(ENTRY_BYTES_MIN);
            if self.read_bytes > READ_BYTES_MAX {
                return Err(Refused::TooLarge { max: READ_BYTES_MAX });
            }
            found.push(key_value(key, entry));
        }
        Ok(found)
    }

    /// Adds the write of `key` to `batch`.
    fn put(&mut self, batch: &mut Batch<'_>, key: Bytes, value: Bytes, lease: Option<LeaseId>) {
        let length = (key.len() + value.len()) as u64;
        self.written_bytes += length;
        self.history_bytes += length + CHANGE_BYTES;
        if let Some(old) = batch.get(&key[..]) {
            self.removed.push(key_value(&key, old));
        }
        if lease.is_some() {
            self.leased_keys.push(key.clone());
        }
        batch.put(Key::from(key), Arc::new(Value(value, lease)));
    }

    /// Adds the deletion of `keys` to `batch`. Returns how many of them exist.
    fn delete(&mut self, batch: &mut Batch<'_>, keys: &Keys) -> usize {
        // The batch cannot change during the scan, so the entries are collected first.
        let first = self.removed.len();
        for (key, entry) in batch.range::<[u8]>(keys.bounds()) {
            self.removed.push(key_value(key, entry));
        }
        let deleted = &self.removed[first..];
        for entry in deleted {
            self.history_bytes += entry.key.len() as u64 + CHANGE_BYTES;
            batch.delete(Key::from(entry.key.clone()));
        }
        deleted.len()
    }

    /// Returns the length of the removed keys and values.
    fn removed_bytes(&self) -> u64 {
        self.removed.iter().map(|entry| (entry.key.len() + entry.value.len()) as u64).sum()
    }
}

// The limits are constants, because members with different ones would have different states.

/// The length of all present keys and values.
const BYTES_MAX: u64 = 1 << 30;

/// The length of the keys and values that one transaction returns.
const READ_BYTES_MAX: usize = 1 << 20;

/// A shorter entry counts as this long. This limits the number of entries in an answer.
const ENTRY_BYTES_MIN: usize = 16;

/// The number of ranges that one transaction reads or deletes. Each range may scan all deleted
/// keys of the history, without returning one.
const RANGES_MAX: usize = 128;

/// The cost of all kept changes.
const HISTORY_BYTES_MAX: u64 = 32 << 20;

/// The cost of a change in the history, besides its key and its value.
const CHANGE_BYTES: u64 = 200;
