//! Makes a change as a whole or not at all, and logs, delivers and announces it.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use bytes::BytesMut;
use quorate_core::Wire;

use super::recent::{self, RemovedEntry};
use super::{Replicator, WriteError};
use crate::dots::{self, Context, Dot};
use crate::store::{Changes, Entry};
use crate::{Crdt, Delta};

/// A change that is ready for the log.
pub(super) struct Prepared<T: Crdt> {
    delta: Delta<T>,
    /// The sum of the hashes of the added entries.
    added_hash: u64,
    removed: Vec<RemovedEntry>,
}

impl<T: Crdt> Replicator<T>
where
    Delta<T>: Wire,
{
    /// Runs `change` as a write of this node. Takes it back if it is refused, or if it panics.
    pub(super) fn write_atomically<R>(
        &mut self,
        change: impl FnOnce(&mut T) -> R,
    ) -> Result<R, WriteError> {
        let former_id = self.value.store().id();
        // The log may be an old copy, so an early write after a restart needs a new id.
        if self.identity.is_unconfirmed(former_id) {
            let id = self.draw_id();
            self.value.store_mut().set_id(id);
        }
        let counter_before = self.value.store().next_dot().counter - 1;
        let savepoint = self.value.store_mut().begin();
        let result = catch_unwind(AssertUnwindSafe(|| change(&mut self.value)));
        let Some(changes) = self.value.store_mut().end(savepoint) else {
            // The value is gone, so the node must not go on if the panic is caught.
            self.lose_identity();
            panic!("a write must not replace the value");
        };
        // The encoders of the elements are the user's code as well.
        let prepared = catch_unwind(AssertUnwindSafe(|| self.prepare_own(&changes)));
        match (result, prepared) {
            // The write has changed the value, and has passed the checks.
            (Ok(result), Ok(Ok(prepared))) if !changes.dots.is_empty() => {
                let id = self.value.store().id();
                if id != former_id {
                    self.write_as(id);
                }
                for peer in self.peers.values_mut() {
                    peer.schedule_push(self.now + self.config.sync_interval);
                }
                // A write that only merges another copy has no dot of its own.
                let counter = dots::last(&changes.new, id);
                let is_own_change = counter > counter_before;
                self.commit(changes, prepared);
                self.covering_change = is_own_change.then_some(Dot { by: id, counter });
                Ok(result)
            }
            // The write has panicked, was refused, or has changed nothing: roll it back.
            (result, prepared) => {
                let store = self.value.store_mut();
                if !changes.dots.is_empty() {
                    store.undo(savepoint, changes);
                }
                if store.id() != former_id {
                    store.replace_id(former_id);
                }
                match (result, prepared) {
                    (Err(panic), _) | (Ok(_), Err(panic)) => resume_unwind(panic),
                    (Ok(_), Ok(Err(refusal))) => Err(refusal),
                    (Ok(result), Ok(Ok(_))) => Ok(result),
                }
            }
        }
    }

    /// Returns the delta of a change, and its effect on the fingerprint.
    pub(super) fn prepare(&self, changes: &Changes<T::Key, T::Payload>) -> Prepared<T> {
        let entries = self.value.store().entries_in(&changes.dots);
        let added_hash = Delta::<T>::hash_entries(entries.iter().cloned());
        let mut removed = Vec::new();
        for entry in &changes.removed {
            let hash = Delta::<T>::hash_entries(std::iter::once(entry.clone()));
            removed.push(RemovedEntry { dot: entry.dot, hash });
        }
        let delta = Delta { base: Context::default(), dots: changes.dots.clone(), entries };
        Prepared { delta, added_hash, removed }
    }

    /// Logs and delivers a change of this node or of another one.
    pub(super) fn commit(&mut self, changes: Changes<T::Key, T::Payload>, prepared: Prepared<T>) {
        let Changes { new, dots, removed, transient_keys } = changes;
        let Prepared { delta, added_hash, removed: removed_hashes } = prepared;
        self.covering_change = None;
        self.value.observe(&delta.entries, &removed);
        let mut keys: BTreeSet<T::Key> = delta.entries.iter().map(|it| it.key.clone()).collect();
        keys.extend(removed.into_iter().map(|entry| entry.key));
        keys.extend(transient_keys);

        self.fingerprint = self.fingerprint.wrapping_add(added_hash);
        for entry in &removed_hashes {
            self.fingerprint = self.fingerprint.wrapping_sub(entry.hash);
        }
        self.persist_change(delta);
        self.collector.note_change(&self.value, keys.iter(), &new);
        for change in self.value.describe(keys) {
            self.outputs.deliver_when_durable(change);
            self.log.last_visible_write = self.log.last_record;
        }
        for peer in self.peers.values_mut() {
            peer.add_own(&new);
            // The change may be the repair, and only a report shows that the copies are equal.
            if peer.comparison.is_diverged() {
                peer.schedule_report(self.now + self.config.sync_interval);
            }
        }
        let fresh_until = self.now + self.config.ack_timeout;
        let change = recent::Change { new, dots, removed: removed_hashes, fresh_until };
        self.recent.push(change, self.config.max_buffered_bytes);
        self.plan_collection();
        self.compact_log();
    }

    /// Checks that each entry of `delta` fits into a record. The whole delta has `length` bytes.
    pub(super) fn check_sizes(&self, delta: &Delta<T>, length: usize) -> Result<(), WriteError> {
        let limit = self.config.max_entry_bytes;
        if length <= limit {
            return Ok(());
        }
        match delta.entries.iter().map(Delta::<T>::bytes_of_entry).find(|bytes| *bytes > limit) {
            Some(bytes) => Err(WriteError::TooLarge { bytes, max: limit }),
            None => Ok(()),
        }
    }

    /// Prepares a local write. Refuses entries that are too large, or that decode to something
    /// else, because the log and the peers would differ from this node.
    fn prepare_own(
        &self,
        changes: &Changes<T::Key, T::Payload>,
    ) -> Result<Prepared<T>, WriteError> {
        let prepared = self.prepare(changes);
        let may_spend = self.is_log_confirmed || self.peers.is_empty();
        if !may_spend && spent::<T>(&prepared.delta.entries) > spent::<T>(&changes.removed) {
            return Err(WriteError::Unconfirmed);
        }

        let mut bytes = BytesMut::new();
        prepared.delta.encode(&mut bytes);
        self.check_sizes(&prepared.delta, bytes.len())?;
        let mut bytes = bytes.freeze();
        match Delta::<T>::decode(&mut bytes) {
            Ok(read) if bytes.is_empty() && read == prepared.delta => Ok(prepared),
            Ok(_) | Err(_) => Err(WriteError::Unreadable),
        }
    }
}

/// Returns the rights that the writers of `entries` have used or given away.
fn spent<T: Crdt>(entries: &[Entry<T::Key, T::Payload>]) -> u128 {
    entries.iter().map(|entry| T::spent(&entry.payload)).fold(0, u128::saturating_add)
}
