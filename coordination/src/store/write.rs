//! Runs operations in one revision, and keeps the limits of the store.

use bytes::Bytes;
use quorate_clocks::Revision;

use super::{Store, Value, key_value};
use crate::txn::Operation;
use crate::{Done, KeyValue, Refused};

impl Store {
    /// Runs all of `operations`, or none.
    pub(super) fn write(&mut self, operations: Vec<Operation>) -> Result<Vec<Done>, Refused> {
        let is_range = |it: &&Operation| match it {
            Operation::Get(keys) | Operation::Delete(keys) => !keys.is_one(),
            Operation::Put { .. } => false,
        };
        let ranges = operations.iter().filter(is_range).count();
        if ranges > RANGES_MAX {
            return Err(Refused::TooManyRanges { ranges, max: RANGES_MAX });
        }
        let mut batch = self.keys.begin();
        // The entries that the operations remove, and the keys that they write, with their length.
        let (mut removed, mut written) = (Vec::new(), Vec::<(Bytes, u64, bool)>::new());
        let (mut results, mut read_bytes, mut cost) = (Vec::new(), 0, 0);
        for operation in operations {
            results.push(match operation {
                Operation::Get(keys) => {
                    let mut found = Vec::new();
                    for (key, entry) in batch.range::<[u8]>(keys.bounds()) {
                        read_bytes += ENTRY_BYTES_MIN.max(key.as_ref().len() + entry.value.0.len());
                        if READ_BYTES_MAX < read_bytes {
                            return Err(Refused::TooLarge { max: READ_BYTES_MAX });
                        }
                        found.push(key_value(key, entry));
                    }
                    Done::Found(found)
                }
                Operation::Put { key, value, lease } => {
                    if let Some(id) = lease.filter(|id| !self.leases.contains_key(id)) {
                        return Err(Refused::NoLease(id));
                    }
                    let length = (key.len() + value.len()) as u64;
                    cost += length + CHANGE_BYTES;
                    removed.extend(batch.get(&key[..]).map(|entry| key_value(&key, entry)));
                    written.push((key.clone(), length, lease.is_some()));
                    batch.put(key.into(), Value(value, lease).into());
                    Done::Put
                }
                Operation::Delete(keys) => {
                    let first = removed.len();
                    let entries = batch.range::<[u8]>(keys.bounds());
                    removed.extend(entries.map(|(key, entry)| key_value(key, entry)));
                    for KeyValue { key, .. } in &removed[first..] {
                        cost += key.len() as u64 + CHANGE_BYTES;
                        batch.delete(key.clone().into());
                    }
                    Done::Deleted(removed.len() - first)
                }
            });
        }
        let removed_bytes: usize = removed.iter().map(|it| it.key.len() + it.value.len()).sum();
        let written_bytes: u64 = written.iter().map(|(_, length, _)| length).sum();
        let bytes = self.bytes + written_bytes - removed_bytes as u64;
        if BYTES_MAX < bytes {
            return Err(Refused::NoSpace { max_bytes: BYTES_MAX });
        }
        batch.commit().map_err(|_| Refused::NoSpace { max_bytes: BYTES_MAX })?;
        self.bytes = bytes;
        removed.iter().for_each(|entry| self.detach(entry));
        written.iter().filter(|(.., has_lease)| *has_lease).for_each(|(key, ..)| self.attach(key));
        if 0 < cost {
            self.add_to_history(cost);
        }
        Ok(results)
    }

    /// Counts the newest revision, and drops the oldest ones above the limit. Each change costs at
    /// least [`CHANGE_BYTES`], so the work is in proportion to the size of the new revision.
    fn add_to_history(&mut self, cost: u64) {
        self.costs.push_back(cost);
        self.history_bytes += cost;
        let (mut kept, mut bytes) = (self.costs.len(), self.history_bytes);
        while HISTORY_BYTES_MAX < bytes && 1 < kept {
            bytes -= self.costs[self.costs.len() - kept];
            kept -= 1;
        }
        if kept < self.costs.len() {
            let first = Revision(self.revision().0 + 1 - kept as u64);
            self.compact(first).expect("the revision is kept, and not the oldest");
        }
    }
}

// The limits are constants, because members with different ones would have different states.

/// The length of all present keys and values.
const BYTES_MAX: u64 = 1 << 30;

/// The length of the keys and values that one transaction returns.
const READ_BYTES_MAX: usize = 1 << 20;

/// What a shorter entry counts as. This limits the number of entries in an answer.
const ENTRY_BYTES_MIN: usize = 16;

/// The number of ranges that one transaction reads or deletes. Each of them may pass all deleted
/// keys of the history, without returning one.
const RANGES_MAX: usize = 128;

/// The cost of all kept changes.
const HISTORY_BYTES_MAX: u64 = 32 << 20;

/// What a change costs besides its key and its value.
const CHANGE_BYTES: u64 = 200;
