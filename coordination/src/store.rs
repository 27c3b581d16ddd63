//! The replicated state: keys with their history, and leases.
//!
//! Source: Joshi, "Patterns of Distributed Systems" (2023), Consistent Core. Revisions and
//! transactions follow etcd.

mod key;
mod leases;
mod restore;
mod write;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use quorate::StateMachine;
use quorate_clocks::{Revision, RevisionEntry, RevisionStore};
use serde::{Deserialize, Serialize};

use self::key::Key;
use self::leases::Granted;
pub(crate) use self::leases::{STEP, TTL_MIN, Ticket, lock_key};
use crate::keys::copy;
use crate::{Applied, Change, Command, Done, KeyValue, Keys, LeaseId, Refused};

/// The state of each member. [`Node::read`](quorate::Node::read) and its relatives lend it to
/// closures.
///
/// An empty store has revision 1. Each command that changes a key takes the next one. The store has
/// no clock: leases end by commands.
///
/// # Invariants
///
/// - The history has all changes from `first_revision` on, and the state before them.
/// - A key with a lease is among the keys of that lease, and in a queue if it is that of a lock.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub struct Store {
    /// Requests wait while a snapshot clones this, so it has only pointers to keys and values.
    keys: RevisionStore<Key, Arc<Value>>,
    /// The length of the present keys and values.
    bytes: u64,
    /// The cost of each kept revision after the first of an empty store, oldest first, and their
    /// sum.
    costs: VecDeque<u64>,
    history_bytes: u64,
    leases: BTreeMap<LeaseId, Granted>,
    /// The number of the last grant or renewal.
    last_number: u64,
    /// The keys of locks. A search among all keys would also pass the deleted ones in the history.
    queues: BTreeSet<Ticket>,
}

/// The bytes of a value, and its lease.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
struct Value(Bytes, Option<LeaseId>);

impl Store {
    /// Returns the present entry of `key`.
    #[must_use]
    pub fn get(&self, key: &[u8]) -> Option<KeyValue> {
        let keys = (std::ops::Bound::Included(key), std::ops::Bound::Included(key));
        let (key, entry) = self.keys.range_at::<[u8]>(keys, self.revision()).ok()?.next()?;
        Some(key_value(key, entry))
    }

    /// Returns the entries of `keys` at the revision `at`, in the order of their keys.
    ///
    /// # Errors
    ///
    /// [`Refused`] if the revision is compacted or in the future, or `keys` is the empty key.
    pub fn list(&self, keys: &Keys, at: Revision) -> Result<Vec<KeyValue>, Refused> {
        keys.check()?;
        self.check_kept(at)?;
        let entries = self.keys.range_at::<[u8]>(keys.bounds(), at).map_err(|_| self.future())?;
        Ok(entries.map(|(key, entry)| key_value(key, entry)).collect())
    }

    /// Returns the changes of `keys` in the revision `first` and all later ones, in order. `first`
    /// may be the next revision. Takes time in proportion to the changes of all keys since `first`.
    ///
    /// # Errors
    ///
    /// [`Refused`] if the revision is compacted or after the next one, or `keys` is the empty key.
    pub fn changes(&self, keys: &Keys, first: Revision) -> Result<Vec<Change>, Refused> {
        self.changes_until(keys, first, self.revision())
    }

    /// Returns the newest revision.
    #[must_use]
    pub const fn revision(&self) -> Revision {
        self.keys.current()
    }

    /// Returns the oldest revision that can be read.
    #[must_use]
    pub const fn first_revision(&self) -> Revision {
        // One more revision is kept, so that each change has the entry before it.
        Revision(self.keys.low_water_mark().0 + 1)
    }

    /// Returns the length of the present keys and values.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn changes_until(
        &self,
        keys: &Keys,
        first: Revision,
        last: Revision,
    ) -> Result<Vec<Change>, Refused> {
        keys.check()?;
        // No change has the revision 0, so none is missing.
        let first = first.max(Revision(1));
        self.check_kept(first)?;
        let changes = self.keys.changes(first).map_err(|_| self.future())?;
        let changes = changes
            .take_while(|it| it.revision <= last)
            .filter(|it| keys.contains(it.key.as_ref()));
        let changes = changes.map(|quorate_clocks::Change { revision, key, entry, .. }| {
            let before = self.keys.get_at(key, Revision(revision.0 - 1)).ok().flatten();
            let [now, before] = [entry, before].map(|it| it.map(|entry| key_value(key, entry)));
            Change { revision, key: copy(key), now, before }
        });
        Ok(changes.collect())
    }

    /// Returns each key that has changed after `revision`, or `None` if the history is too short.
    pub(crate) fn keys_after(
        &self,
        revision: Revision,
    ) -> Option<impl Iterator<Item = (Revision, &[u8])>> {
        let changes = self.keys.changes(Revision(revision.0 + 1)).ok()?;
        Some(changes.map(|change| (change.revision, change.key.as_ref())))
    }

    fn compact(&mut self, first: Revision) -> Result<(), Refused> {
        if first <= self.first_revision() {
            return Err(Refused::Compacted { first: self.first_revision() });
        }
        let later = self.revision().0.checked_sub(first.0).ok_or_else(|| self.future())?;
        while later + 1 < self.costs.len() as u64 {
            self.history_bytes -= self.costs.pop_front().unwrap_or_default();
        }
        self.keys.compact(Revision(first.0 - 1)).expect("the revision is kept, and not the oldest");
        Ok(())
    }

    fn check_kept(&self, revision: Revision) -> Result<(), Refused> {
        let first = self.first_revision();
        if revision < first { Err(Refused::Compacted { first }) } else { Ok(()) }
    }

    const fn future(&self) -> Refused {
        Refused::Future { last: self.revision() }
    }
}

impl StateMachine for Store {
    type Command = Command;
    type Answer = Result<Applied, Refused>;

    fn apply(&mut self, command: Command) -> Self::Answer {
        let mut succeeded = true;
        let results = match command {
            Command::Txn(txn) => {
                let branches = txn.into_branches();
                branches.iter().try_for_each(crate::txn::Branch::check)?;
                let mut branches = branches.into_iter().enumerate();
                let taken =
                    branches.find(|(_, it)| it.when.iter().all(|it| it.holds(|key| self.get(key))));
                succeeded = matches!(taken, Some((0, _)));
                self.write(taken.map(|(_, branch)| branch.then).unwrap_or_default())?
            }
            Command::Compact { first } => self.compact(first).map(|()| Vec::new())?,
            Command::Grant { id, ttl, entry } => {
                vec![Done::Lease(Some(self.grant(id, ttl, entry)?))]
            }
            Command::Renew(ids) => ids.into_iter().map(|id| Done::Lease(self.renew(id))).collect(),
            Command::Revoke(id) => self.revoke(id).map(|()| vec![Done::Lease(None)])?,
            Command::Expire(due) => {
                due.into_iter().map(|(id, number)| Done::Lease(self.expire(id, number))).collect()
            }
        };
        Ok(Applied { succeeded, revision: self.revision(), results })
    }

    /// Ends all leases and the history, and raises the revision to `time` in microseconds.
    fn after_restore(&mut self, time: SystemTime) {
        self.leave_lost_revisions(time);
    }
}

fn key_value(key: impl AsRef<[u8]>, entry: RevisionEntry<'_, Arc<Value>>) -> KeyValue {
    let RevisionEntry { value, create_revision, mod_revision, version, .. } = entry;
    let (key, Value(value, lease)) = (copy(key), Value::clone(value));
    KeyValue { key, value, create_revision, mod_revision, version, lease }
}
