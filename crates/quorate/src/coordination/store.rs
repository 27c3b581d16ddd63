//! The state machine that every member replicates: a key-value store with a history, plus leases.
//!
//! This file has the reads, and dispatches the commands. `branches` chooses the operations of a
//! transaction, and `write` runs them. `history` stores the versions of each key, `changes` serves
//! watches, and `leases` ties keys to leases. Locks need no state of their own: each holder or
//! waiter is a leased key.

mod branches;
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
use quorate_clocks::Revision;
use serde::{Deserialize, Serialize};

use self::deque::Deque;
use self::history::History;
pub(crate) use self::leases::{TTL_MIN, Ticket, lock_key};
pub(crate) use self::restore::micros_of;
pub use self::restore::restore_with_leases;
use self::stored::Stored;
use crate::StateMachine;
use crate::coordination::{
    Applied, Command, Done, Due, KeyValue, KeyValueRef, Keys, LeaseId, Leases, Limits, Refused,
};
pub(crate) use restore::restore_node_with_leases;

/// The replicated state of each member. [`Node::read`](crate::Node::read) and the other reads of
/// a node pass it to a closure.
///
/// The store numbers its states with *revisions*. An empty store is at revision 1, and each command
/// that changes a key creates the next one. Before the first write of a new cluster, the revision
/// jumps to the time in microseconds, so that it exceeds those of all earlier clusters.
///
/// Recent revisions stay readable in the *history* until *compaction* drops them. Deleted keys stay
/// there too, and slow down scans of their range. A compaction delays requests in proportion to the
/// changes that it drops.
///
/// A clone shares the keys and values, and takes only microseconds, so snapshots do not delay
/// requests. Do the same for a long scan: return a clone from the closure, and scan it on another
/// thread.
///
/// Source: Joshi, "Patterns of Distributed Systems" (2023), Consistent Core. Revisions and
/// transactions follow etcd.
///
/// # Invariants
///
/// - The store reads no clock, and no command makes it panic.
/// - The history has every change since `first_revision`, and the state just before it.
/// - Each leased key is listed under its lease. The key of a lock is also in that lock's queue.
/// - A lease ends only when it is revoked, or by an `Expire` that names its latest renewal.
///
/// # Examples
///
/// A store also works without a node, for example in a test:
///
/// ```
/// use quorate::StateMachine as _;
/// use quorate::coordination::{Command, Keys, Revision, Store, Txn};
///
/// let mut store = Store::default();
/// store.apply(Command::Txn(Txn::new().put("color", "red")))?;
/// store.apply(Command::Txn(Txn::new().put("color", "blue")))?;
/// assert_eq!(store.revision(), Revision(3));
///
/// // The history still has the first value.
/// let earlier = store.list(&Keys::from("color"), Revision(2))?;
/// assert_eq!(earlier[0].value, "red");
/// # Ok::<(), quorate::coordination::Refused>(())
/// ```
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(from = "Stored", into = "Stored")]
pub struct Store {
    /// All versions of all keys that have not been compacted.
    keys: History,
    /// The total size of the current keys and values.
    bytes: u64,
    /// How many bytes each revision adds to the history, oldest first. Revision 1 is the empty
    /// store, and has no entry.
    costs: Deque<u64>,
    /// The sum of `costs`.
    history_bytes: u64,
    /// The live leases, each with the keys to delete when it ends.
    leases: Leases<LeaseId, OrdSet<Bytes>>,
    /// The holder and the waiters of each lock, in order of arrival. Without this index, finding
    /// them in `keys` would also scan the deleted keys of earlier holders.
    queues: OrdSet<Ticket>,
    limits: Limits,
    /// Small named values for the metadata of an application. They have no revisions or watches.
    notes: OrdMap<String, Bytes>,
    /// The revision of the last `Command::Trim`.
    trimmed: Option<Revision>,
    /// Tells the next `after_restore` to keep the leases. Set by `restore_with_leases`.
    keeps_leases: bool,
    /// The revision to which the empty store of a new cluster has jumped.
    began_at: Option<Revision>,
}

impl Store {
    /// Returns the current entry of `key`.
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

    /// Like [`list`](Self::list), but borrows the entries. Use it to count keys, or to read a page.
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

    /// Returns how many keys a scan of `keys` would visit, counting no further than `max`. This
    /// includes deleted keys that are still in the history.
    #[must_use]
    pub fn scan_length(&self, keys: &Keys, max: usize) -> usize {
        if keys.is_one() { max.min(1) } else { self.keys.scan_length(keys, max) }
    }

    /// Returns the newest revision.
    #[must_use]
    pub const fn revision(&self) -> Revision {
        self.keys.current
    }

    /// Returns the oldest revision that can be read.
    #[must_use]
    pub const fn first_revision(&self) -> Revision {
        // The revision `compacted` is kept only so that watches can report the previous values for
        // the changes after it.
        Revision(self.keys.compacted.0 + 1)
    }

    /// Returns the total size of the current keys and values.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the current limits.
    #[must_use]
    pub const fn limits(&self) -> Limits {
        self.limits
    }

    /// Returns the revision of the last [`Command::Trim`].
    #[must_use]
    pub const fn trimmed(&self) -> Option<Revision> {
        self.trimmed
    }

    /// Like `compact`, but also accepts a revision that the store has already dropped to stay
    /// within its limits. Only an earlier trim can make `first` too old.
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
            return Err(self.future_revision_error());
        }

        let kept_revisions = self.revision().0 - first.0 + 1;
        while self.costs.len() as u64 > kept_revisions {
            self.history_bytes -= self.costs.pop_front().unwrap_or_default();
        }

        // Keep the state just before `first` too: see `first_revision`.
        self.keys.compact(Revision(first.0 - 1));
        Ok(())
    }

    /// Fails if `revision` has been compacted, or does not exist yet.
    fn check_readable(&self, revision: Revision) -> Result<(), Refused> {
        self.check_kept(revision)?;
        if revision > self.revision() { Err(self.future_revision_error()) } else { Ok(()) }
    }

    /// Fails if `revision` has been compacted.
    fn check_kept(&self, revision: Revision) -> Result<(), Refused> {
        let first = self.first_revision();
        if revision < first { Err(Refused::Compacted { first }) } else { Ok(()) }
    }

    /// Returns the error for a revision that does not exist yet.
    const fn future_revision_error(&self) -> Refused {
        Refused::Future { last: self.revision() }
    }
}

impl StateMachine for Store {
    type Command = Command;
    type Answer = Result<Applied, Refused>;

    const NEEDS_START_TIME: bool = true;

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
            // A compare-and-set: the limits have changed since the caller read them.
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
            // Each result has the id of the renewed lease, or `None` if that lease has ended.
            Command::Renew(ids) => {
                let mut results = Vec::with_capacity(ids.len());
                for id in ids {
                    let is_renewed = self.leases.renew(&id);
                    results.push(Done::Lease(is_renewed.then_some(id)));
                }
                results
            }
            Command::Revoke(id) => {
                self.revoke(id)?;
                vec![Done::Lease(None)]
            }
            // A lease's number changes with each renewal, so a lease that was renewed after this
            // command was proposed is left alone.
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

    /// Gives a new lease a random id, unless the caller chose one. This runs once, before the
    /// command is replicated. A counter would reuse ids if the cluster were bootstrapped again.
    fn draw_random_ids(command: &mut Command, mut random: impl FnMut() -> u64) {
        let Command::Grant { id, .. } = command else { return };

        // As in etcd, the id 0 asks the store to choose one.
        if matches!(id, None | Some(LeaseId(0))) {
            // The clients of etcd expect a positive `i64`.
            *id = Some(LeaseId(random() >> 1));
        }
    }

    /// Drops the history, and raises the revision to `time` in microseconds. Also ends all leases,
    /// except after [`restore_with_leases`].
    ///
    /// A restore or a recovery may have lost an unknown number of revisions. These must not be
    /// reused, because lock holders may have them as fencing tokens, and watches may have seen
    /// them. A cluster creates fewer than a million revisions per second, so the time in
    /// microseconds is greater than all of them.
    fn after_restore(&mut self, time: SystemTime) {
        self.skip_lost_revisions(time);
    }

    /// Raises the revision of an unused store, because this cluster may replace an earlier one.
    fn after_time_change(&mut self, time: SystemTime) {
        self.skip_earlier_clusters(time);
    }
}
