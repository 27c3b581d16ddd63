//! The replicated state: keys with their history, and leases.

mod key;
mod leases;
mod restore;
mod write;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use quorate::StateMachine;
use quorate_clocks::{Revision, RevisionEntry, RevisionStore};
use serde::{Deserialize, Serialize};

use self::key::Key;
use self::leases::Granted;
pub(crate) use self::leases::{STEP, TTL_MIN, Ticket, lock_key};
pub(crate) use self::restore::micros_of;
use crate::keys::copy;
use crate::{Applied, Change, Command, Compare, Done, KeyValue, Keys, LeaseId, Refused, Txn};

/// The replicated state machine of each member. [`Node::read`](quorate::Node::read) and the other
/// reads of a node pass it to a closure.
///
/// An empty store has revision 1. Each command that changes a key takes the next one. The store has
/// no clock: leases end by commands.
///
/// Source: Joshi, "Patterns of Distributed Systems" (2023), Consistent Core. Revisions and
/// transactions follow etcd.
///
/// # Invariants
///
/// - The history has all changes from `first_revision` on, and the state before them.
/// - A key with a lease is among the keys of that lease, and in a queue if it is that of a lock.
///
/// # Examples
///
/// A store also works without a node, for example in a test:
///
/// ```
/// use quorate_coordination::quorate::StateMachine as _;
/// use quorate_coordination::{Command, Keys, Revision, Store, Txn};
///
/// let mut store = Store::default();
/// store.apply(Command::Txn(Txn::new().put("color", "red")))?;
/// store.apply(Command::Txn(Txn::new().put("color", "blue")))?;
/// assert_eq!(store.revision(), Revision(3));
///
/// // The history still has the first value.
/// let earlier = store.list(&Keys::from("color"), Revision(2))?;
/// assert_eq!(earlier[0].value, "red");
/// # Ok::<(), quorate_coordination::Refused>(())
/// ```
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub struct Store {
    /// The keys with their history. Values are shared, because requests wait while a snapshot
    /// clones this field.
    keys: RevisionStore<Key, Arc<Value>>,
    /// The length of the present keys and values.
    bytes: u64,
    /// The cost in bytes of each revision in the history, oldest first. The revision 1 of an empty
    /// store has no changes, and no entry here.
    costs: VecDeque<u64>,
    /// The sum of `costs`.
    history_bytes: u64,
    leases: BTreeMap<LeaseId, Granted>,
    /// The last sequence number that a lease has got.
    last_number: u64,
    /// An index of the keys of locks. A search in `keys` would also scan the deleted ones.
    queues: BTreeSet<Ticket>,
}

/// The bytes of a value, and its lease. Snapshots store it as a pair, so its fields have no names.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
struct Value(Bytes, Option<LeaseId>);

impl Value {
    const fn bytes(&self) -> &Bytes {
        &self.0
    }

    const fn lease(&self) -> Option<LeaseId> {
        self.1
    }
}

impl Store {
    /// Returns the present entry of `key`.
    #[must_use]
    pub fn get(&self, key: &[u8]) -> Option<KeyValue> {
        let keys = (Bound::Included(key), Bound::Included(key));
        let (key, entry) = self.keys.range_at::<[u8]>(keys, self.revision()).ok()?.next()?;
        Some(key_value(key, entry))
    }

    /// Returns the entries of `keys` at the revision `at`, in the order of their keys.
    ///
    /// # Errors
    ///
    /// [`Refused`] if the revision is compacted or in the future, or `keys` is the empty key.
    pub fn list(&self, keys: &Keys, at: Revision) -> Result<Vec<KeyValue>, Refused> {
        Ok(self.entries_at(keys, at)?.collect())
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

    /// Like [`list`](Self::list), for a caller that may need only the first entries.
    pub(crate) fn entries_at<'a>(
        &'a self,
        keys: &'a Keys,
        at: Revision,
    ) -> Result<impl Iterator<Item = KeyValue> + 'a, Refused> {
        keys.check()?;
        self.check_kept(at)?;
        let entries = self.keys.range_at::<[u8]>(keys.bounds(), at).map_err(|_| self.future())?;
        Ok(entries.map(|(key, entry)| key_value(key, entry)))
    }

    /// Returns the changes of `keys` in the revisions `first` to `last`.
    pub(crate) fn changes_until(
        &self,
        keys: &Keys,
        first: Revision,
        last: Revision,
    ) -> Result<Vec<Change>, Refused> {
        Ok(self.changes_between(keys, first, last, 0)?.collect())
    }

    /// Like `changes_until`, without the first `skipped` changes, for a caller that may stop early.
    pub(crate) fn changes_between<'a>(
        &'a self,
        keys: &'a Keys,
        first: Revision,
        last: Revision,
        skipped: usize,
    ) -> Result<impl Iterator<Item = Change> + 'a, Refused> {
        keys.check()?;
        // No change has the revision 0, so a request from 0 is complete from 1 on.
        let first = first.max(Revision(1));
        self.check_kept(first)?;
        let history = self.keys.changes(first).map_err(|_| self.future())?;
        let history = history.take_while(move |change| change.revision <= last);
        let matching = history.filter(|change| keys.contains(change.key.as_ref()));
        Ok(matching.skip(skipped).map(|quorate_clocks::Change { revision, key, entry, .. }| {
            let previous = self.keys.get_at(key, Revision(revision.0 - 1)).ok().flatten();
            Change {
                revision,
                key: copy(key),
                now: entry.map(|entry| key_value(key, entry)),
                before: previous.map(|entry| key_value(key, entry)),
            }
        }))
    }

    /// Returns each key that has changed after `revision`, or `None` if the history is too short.
    pub(crate) fn keys_after(
        &self,
        revision: Revision,
    ) -> Option<impl Iterator<Item = (Revision, &[u8])>> {
        let changes = self.keys.changes(Revision(revision.0 + 1)).ok()?;
        Some(changes.map(|change| (change.revision, change.key.as_ref())))
    }

    /// Runs the first branch of `txn` whose conditions are all true.
    fn apply_txn(&mut self, txn: Txn) -> Result<Applied, Refused> {
        let mut branches = txn.into_branches();
        // An invalid branch refuses the transaction, even if that branch would not run.
        for branch in &branches {
            branch.check()?;
        }
        let taken = branches.iter().position(|branch| self.are_true(&branch.when));
        let operations = match taken {
            Some(position) => branches.swap_remove(position).then,
            None => Vec::new(),
        };
        let results = self.write(operations)?;
        Ok(Applied { succeeded: taken == Some(0), revision: self.revision(), results })
    }

    fn are_true(&self, conditions: &[Compare]) -> bool {
        conditions.iter().all(|condition| condition.holds(|key| self.get(key)))
    }

    /// Drops the history before the revision `first`.
    fn compact(&mut self, first: Revision) -> Result<(), Refused> {
        if first <= self.first_revision() {
            return Err(Refused::Compacted { first: self.first_revision() });
        }
        if first > self.revision() {
            return Err(self.future());
        }
        let kept_revisions = self.revision().0 - first.0 + 1;
        while self.costs.len() as u64 > kept_revisions {
            self.history_bytes -= self.costs.pop_front().unwrap_or_default();
        }
        // The state before `first` stays too, so that the changes in `first` have their old entry.
        self.keys.compact(Revision(first.0 - 1)).expect("the revision is kept, and not the oldest");
        Ok(())
    }

    fn check_kept(&self, revision: Revision) -> Result<(), Refused> {
        let first = self.first_revision();
        if revision < first { Err(Refused::Compacted { first }) } else { Ok(()) }
    }

    /// Returns the refusal of a revision that this store does not have yet.
    const fn future(&self) -> Refused {
        Refused::Future { last: self.revision() }
    }
}

impl StateMachine for Store {
    type Command = Command;
    type Answer = Result<Applied, Refused>;

    fn apply(&mut self, command: Command) -> Self::Answer {
        let results = match command {
            Command::Txn(txn) => return self.apply_txn(txn),
            Command::Compact { first } => {
                self.compact(first)?;
                Vec::new()
            }
            Command::Grant { id, ttl, entry } => {
                let id = self.grant(id, ttl, entry)?;
                vec![Done::Lease(Some(id))]
            }
            Command::Renew(ids) => {
                let mut results = Vec::with_capacity(ids.len());
                for id in ids {
                    results.push(Done::Lease(self.renew(id)));
                }
                results
            }
            Command::Revoke(id) => {
                self.revoke(id)?;
                vec![Done::Lease(None)]
            }
            Command::Expire(due) => {
                let mut results = Vec::with_capacity(due.len());
                for (id, number) in due {
                    results.push(Done::Lease(self.expire(id, number)));
                }
                results
            }
        };
        Ok(Applied { succeeded: true, revision: self.revision(), results })
    }

    /// Ends all leases and the history, and raises the revision to `time` in microseconds.
    ///
    /// `recover_alone` may have lost the newest revisions. Former holders may have fencing tokens
    /// from these revisions, and watches may have seen them. No member knows how many there were. A
    /// cluster makes fewer than a million revisions a second, so the time in microseconds is
    /// greater than all of them.
    fn after_restore(&mut self, time: SystemTime) {
        self.skip_lost_revisions(time);
    }
}

/// Converts a stored entry to its public form.
fn key_value(key: impl AsRef<[u8]>, entry: RevisionEntry<'_, Arc<Value>>) -> KeyValue {
    let RevisionEntry { value, create_revision, mod_revision, version, .. } = entry;
    KeyValue {
        key: copy(key),
        value: value.bytes().clone(),
        create_revision,
        mod_revision,
        version,
        lease: value.lease(),
    }
}
