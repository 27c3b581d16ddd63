//! The replicated state: keys with their history, and leases.

mod chain;
mod changes;
mod deque;
mod history;
mod key;
mod leases;
mod notes;
mod restore;
mod stored;
mod write;

use std::time::SystemTime;

use bytes::Bytes;
use imbl::{OrdMap, OrdSet};
use quorate::StateMachine;
use quorate_clocks::Revision;
use serde::{Deserialize, Serialize};

use self::deque::Deque;
use self::history::History;
pub(crate) use self::leases::{TTL_MIN, Ticket, lock_key};
pub(crate) use self::restore::micros_of;
pub use self::restore::restore_with_leases;
use self::stored::Stored;
use crate::{
    Applied, Command, Compare, Done, Due, KeyValue, KeyValueRef, Keys, LeaseId, Leases, Limits,
    Refused, Txn,
};

/// The replicated state machine of each member. [`Node::read`](quorate::Node::read) and the other
/// reads of a node pass it to a closure.
///
/// An empty store has revision 1. Each command that changes a key takes the next one. The store has
/// no clock: leases end by commands.
///
/// A clone shares the keys and values, and takes microseconds. So a long scan need not delay other
/// requests: return a clone from the closure, and scan it on another thread.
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
#[serde(from = "Stored", into = "Stored")]
pub struct Store {
    keys: History,
    /// The length of the present keys and values.
    bytes: u64,
    /// The cost in bytes of each revision in the history, oldest first. The revision 1 of an empty
    /// store has no changes, and no entry here.
    costs: Deque<u64>,
    /// The sum of `costs`.
    history_bytes: u64,
    /// Each lease has the keys that are deleted when it ends.
    leases: Leases<LeaseId, OrdSet<Bytes>>,
    /// An index of the keys of locks. A search in `keys` would also scan the deleted ones.
    queues: OrdSet<Ticket>,
    limits: Limits,
    notes: OrdMap<String, Bytes>,
    trimmed: Option<Revision>,
    /// Whether the next restore keeps the leases.
    keeps_leases: bool,
}

impl Store {
    /// Returns the present entry of `key`.
    #[must_use]
    pub fn get(&self, key: &[u8]) -> Option<KeyValue> {
        self.keys.get(key, self.revision()).map(KeyValue::from)
    }

    /// Returns the entries of `keys` at the revision `at`, in the order of their keys.
    ///
    /// # Errors
    ///
    /// [`Refused`] if the revision is compacted or in the future, or `keys` is the empty key.
    pub fn list(&self, keys: &Keys, at: Revision) -> Result<Vec<KeyValue>, Refused> {
        Ok(self.entries(keys, at)?.map(KeyValue::from).collect())
    }

    /// Like [`list`](Self::list), without copies. Use it to count keys, or to take a page of them.
    ///
    /// # Errors
    ///
    /// The errors of [`list`](Self::list).
    pub fn entries<'a>(
        &'a self,
        keys: &'a Keys,
        at: Revision,
    ) -> Result<impl Iterator<Item = KeyValueRef<'a>>, Refused> {
        keys.check()?;
        self.check_readable(at)?;
        Ok(self.keys.range(keys, at))
    }

    /// Returns how many keys a scan of `keys` would pass, but at most `max`. Deleted keys count
    /// while they are in the history.
    #[must_use]
    pub fn scan_length(&self, keys: &Keys, max: usize) -> usize {
        if keys.is_one() { max.min(1) } else { self.keys.scan_length(keys, max) }
    }

    /// Returns whether all `conditions` are true at the newest revision.
    #[must_use]
    pub fn are_true(&self, conditions: &[Compare]) -> bool {
        conditions.iter().all(|condition| condition.holds(|key| self.get(key)))
    }

    /// Returns the newest revision.
    #[must_use]
    pub const fn revision(&self) -> Revision {
        self.keys.current
    }

    /// Returns the oldest revision that can be read.
    #[must_use]
    pub const fn first_revision(&self) -> Revision {
        // One more revision is kept, so that each change has the entry before it.
        Revision(self.keys.compacted.0 + 1)
    }

    /// Returns the length of the present keys and values.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the present limits.
    #[must_use]
    pub const fn limits(&self) -> Limits {
        self.limits
    }

    /// Returns the revision of the last [`Command::Trim`].
    #[must_use]
    pub const fn trimmed(&self) -> Option<Revision> {
        self.trimmed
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

    fn trim(&mut self, first: Revision) -> Result<(), Refused> {
        if self.trimmed.is_some_and(|trimmed| first <= trimmed) {
            return Err(Refused::Compacted { first: self.first_revision() });
        }
        if first > self.first_revision() {
            self.compact(first)?;
        }
        self.trimmed = Some(first);
        Ok(())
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
        self.keys.compact(Revision(first.0 - 1));
        Ok(())
    }

    fn check_readable(&self, revision: Revision) -> Result<(), Refused> {
        self.check_kept(revision)?;
        if revision > self.revision() { Err(self.future()) } else { Ok(()) }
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
            Command::Trim { first } => {
                self.trim(first)?;
                Vec::new()
            }
            Command::SetLimits { old, .. } if old != self.limits => {
                return Ok(Applied {
                    succeeded: false,
                    revision: self.revision(),
                    results: Vec::new(),
                });
            }
            Command::SetLimits { new, .. } => {
                self.limits = new;
                self.limit_history();
                Vec::new()
            }
            Command::SetNote { name, value } => {
                self.set_note(name, value)?;
                Vec::new()
            }
            Command::KeepLeases => {
                self.keeps_leases = true;
                Vec::new()
            }
            Command::Grant { id, ttl, entry } => {
                let id = self.grant(id, ttl, entry)?;
                vec![Done::Lease(Some(id))]
            }
            Command::Renew(ids) => {
                let mut results = Vec::with_capacity(ids.len());
                for id in ids {
                    results.push(Done::Lease(self.leases.renew(&id).then_some(id)));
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
                    results.push(Done::Lease(self.expire(&Due { id, number })));
                }
                results
            }
        };
        Ok(Applied { succeeded: true, revision: self.revision(), results })
    }

    fn needs_version_2(command: &Command) -> bool {
        // Exhaustive on purpose: a new command must not reach the members of 0.1.0 by default.
        match command {
            Command::Txn(txn) => txn.needs_version_2(),
            Command::Trim { .. }
            | Command::SetLimits { .. }
            | Command::SetNote { .. }
            | Command::KeepLeases => true,
            Command::Compact { .. }
            | Command::Grant { .. }
            | Command::Renew(_)
            | Command::Revoke(_)
            | Command::Expire(_) => false,
        }
    }

    fn draw_random_ids(command: &mut Command, mut random: impl FnMut() -> u64) {
        if let Command::Grant { id: id @ (None | Some(LeaseId(0))), .. } = command {
            // The clients of etcd expect a positive `i64`.
            *id = Some(LeaseId(random() >> 1));
        }
    }

    /// Ends the history, and raises the revision to `time` in microseconds. Also ends all leases,
    /// except after [`restore_with_leases`].
    ///
    /// `recover_alone` may have lost the newest revisions. Former holders may have fencing tokens
    /// from these revisions, and watches may have seen them. No member knows how many there were. A
    /// cluster makes fewer than a million revisions a second, so the time in microseconds is
    /// greater than all of them.
    fn after_restore(&mut self, time: SystemTime) {
        self.skip_lost_revisions(time);
    }
}
