//! Applies the operations of a transaction atomically, in one revision, and enforces the size
//! limits of the store.

use bytes::Bytes;
use quorate_clocks::Revision;

use super::Store;
use super::history::Batch;
use super::key::Key;
use crate::coordination::txn::Operation;
use crate::coordination::{Done, KeyValue, KeyValueRef, Keys, LeaseId, Refused};

impl Store {
    /// Runs all of `operations`, or none.
    pub(super) fn write(&mut self, operations: Vec<Operation>) -> Result<Vec<Done>, Refused> {
        let ranges = operations.iter().filter(|operation| operation.is_range()).count();
        if ranges > RANGES_MAX {
            return Err(Refused::TooManyRanges { ranges, max: RANGES_MAX });
        }

        let max_bytes = self.limits.max_bytes;
        let mut effects =
            Effects { max_read_bytes: self.limits.max_read_bytes as usize, ..Effects::default() };

        // Check this now, before the batch borrows the keys, but report the result later.
        let revisions_exist = self.check_revisions(&operations);
        // An early return drops the batch, which leaves the store as it was.
        let mut batch = self.keys.begin().ok_or(Refused::NoSpace { max_bytes })?;
        let mut results = Vec::with_capacity(operations.len());
        for operation in operations {
            if let Some(id) = operation.lease()
                && self.leases.get(&id).is_none()
            {
                return Err(Refused::NoLease(id));
            }
            results.push(effects.run(&mut batch, operation)?);
        }

        // As in etcd, the error of a write takes precedence over that of a read.
        revisions_exist?;

        let bytes = self.bytes + effects.written_bytes - effects.removed_bytes;
        // A store is above its limit if the limit was lowered. Deletions must still work.
        if bytes > max_bytes && bytes > self.bytes {
            return Err(Refused::NoSpace { max_bytes });
        }
        batch.commit();

        // Nothing fails from here on. Old entries leave their leases before the new ones join.
        self.bytes = bytes;
        for entry in &effects.detached {
            self.detach(entry);
        }
        for key in &effects.leased_keys {
            self.attach(key);
        }
        // A transaction that changes nothing takes no revision.
        if effects.history_bytes > 0 {
            self.costs.push_back(effects.history_bytes);
            self.history_bytes += effects.history_bytes;
            self.limit_history();
        }
        Ok(results)
    }

    fn check_revisions(&self, operations: &[Operation]) -> Result<(), Refused> {
        for operation in operations {
            if let Operation::GetAt { at, .. } = operation {
                self.check_readable(*at)?;
            }
        }
        Ok(())
    }

    /// Drops the oldest revisions above the limit. Each change costs at least [`CHANGE_BYTES`], so
    /// after a write, the work is in proportion to the size of that write.
    pub(super) fn limit_history(&mut self) {
        let mut dropped = 0;
        let mut kept_bytes = self.history_bytes;
        for cost in self.costs.iter() {
            // The newest revision always stays, even if it alone is above the limit.
            if kept_bytes <= self.limits.max_history_bytes || dropped + 1 == self.costs.len() {
                break;
            }
            kept_bytes -= cost;
            dropped += 1;
        }
        if dropped > 0 {
            let kept = (self.costs.len() - dropped) as u64;
            let first = Revision(self.revision().0 + 1 - kept);
            self.compact(first).expect("the revision is kept, and not the oldest");
        }
    }
}

/// The effects of a transaction on the limits and the leases of the store.
#[derive(Default)]
struct Effects {
    /// The entries with a lease that were overwritten or deleted.
    detached: Vec<KeyValue>,
    /// The keys that were written with a lease.
    leased_keys: Vec<Bytes>,
    /// The length of the written keys and values.
    written_bytes: u64,
    /// The length of the returned keys and values.
    read_bytes: usize,
    max_read_bytes: usize,
    /// The length of the overwritten and deleted keys and values.
    removed_bytes: u64,
    /// The cost of the changes in the history.
    history_bytes: u64,
}

impl Effects {
    fn run(&mut self, batch: &mut Batch<'_>, operation: Operation) -> Result<Done, Refused> {
        match operation {
            Operation::Get(keys) => self.get(batch, &keys, None),
            Operation::GetAt { keys, at } => self.get(batch, &keys, Some(at)),
            Operation::Put { key, value, lease } => Ok(self.put(batch, key, value, lease)),
            Operation::SetValue { key, value } => {
                let old = batch.get(&key).ok_or(Refused::NoKey)?;
                let lease = old.lease;
                let value = value.unwrap_or_else(|| old.value.clone());
                Ok(self.put(batch, key, value, lease))
            }
            Operation::SetLease { key, lease } => {
                let value = batch.get(&key).ok_or(Refused::NoKey)?.value.clone();
                Ok(self.put(batch, key, value, lease))
            }
            Operation::Delete(keys) => Ok(self.delete(batch, &keys)),
            Operation::Nested(_) => unreachable!("`flatten` has replaced it with its operations"),
        }
    }

    fn get(
        &mut self,
        batch: &Batch<'_>,
        keys: &Keys,
        at: Option<Revision>,
    ) -> Result<Done, Refused> {
        let mut found = Vec::new();
        for entry in batch.range(keys, at) {
            self.read_bytes += (entry.key.len() + entry.value.len()).max(ENTRY_BYTES_MIN);
            if self.read_bytes > self.max_read_bytes {
                return Err(Refused::TooLarge { max: self.max_read_bytes });
            }
            found.push(entry.into());
        }
        Ok(Done::Found(found))
    }

    fn put(
        &mut self,
        batch: &mut Batch<'_>,
        key: Bytes,
        value: Bytes,
        lease: Option<LeaseId>,
    ) -> Done {
        let length = (key.len() + value.len()) as u64;
        self.written_bytes += length;
        self.history_bytes += length + CHANGE_BYTES;
        let replaced = batch.put(Key::from(&key[..]), value, lease);
        if let Some(old) = replaced.as_ref().and_then(|version| version.entry(&key)) {
            self.note_removal(old);
        }
        if lease.is_some() {
            self.leased_keys.push(key);
        }
        Done::Put
    }

    fn delete(&mut self, batch: &mut Batch<'_>, keys: &Keys) -> Done {
        // The batch cannot change during the scan, so the keys are collected first.
        let mut deleted = Vec::new();
        for entry in batch.range(keys, None) {
            self.history_bytes += entry.key.len() as u64 + CHANGE_BYTES;
            self.note_removal(entry);
            deleted.push(Key::from(entry.key));
        }
        let count = deleted.len();
        for key in deleted {
            batch.delete(key);
        }
        Done::Deleted(count)
    }

    fn note_removal(&mut self, entry: KeyValueRef<'_>) {
        self.removed_bytes += (entry.key.len() + entry.value.len()) as u64;
        if entry.lease.is_some() {
            self.detached.push(entry.into());
        }
    }
}

/// The least that an entry counts toward the read limit, which bounds the entries in an answer.
const ENTRY_BYTES_MIN: usize = 16;

/// The most ranges that one transaction may read or delete. The read limit is not enough, because a
/// range can scan every deleted key in the history and still return nothing.
const RANGES_MAX: usize = 128;

/// The cost of a change in the history, besides its key and its value.
const CHANGE_BYTES: u64 = 200;
