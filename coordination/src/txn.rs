//! Transactions: conditions, and the operations that run if they are true. They are stored, so the
//! names of all fields and variants never change.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::ops::Not;

use bytes::Bytes;
use quorate_clocks::Revision;
use serde::{Deserialize, Serialize};

use crate::keys::copy;
use crate::{KeyValue, Keys, LeaseId, Lock, Refused};

/// Operations that run together, in one revision, if all conditions are true.
///
/// Conditions see the store before the transaction. An operation sees those before it.
///
/// # Examples
///
/// ```
/// use std::cmp::Ordering::Equal;
///
/// use quorate_coordination::quorate::StateMachine as _;
/// use quorate_coordination::{Command, Compare, Store, Txn};
///
/// // Become the owner of a shard that has none, or learn who has it.
/// let claim = Txn::new()
///     .when(Compare::version("owners/7", Equal, 0))
///     .put("owners/7", "n2")
///     .otherwise(Txn::new().get("owners/7"));
///
/// // A service passes it to `ConsistentCore::txn`. Only the first claim succeeds.
/// let mut store = Store::default();
/// assert!(store.apply(Command::Txn(claim.clone()))?.succeeded);
/// assert!(!store.apply(Command::Txn(claim))?.succeeded);
/// # Ok::<(), quorate_coordination::Refused>(())
/// ```
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[must_use = "a transaction does nothing before it is passed to `txn`"]
pub struct Txn {
    first: Branch,
    otherwise: Vec<Branch>,
}

/// A condition on one key. For a missing key, the version, both revisions and the lease are 0.
///
/// Each constructor says how the key must compare with a given value. `!` gives the other cases:
/// `!Compare::version("k", Equal, 0)` is "not equal", and so true if `k` exists.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct Compare {
    key: Bytes,
    with: Operand,
    accepts: Accepts,
}

/// The results of a comparison for which a condition is true.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(from = "StoredAccepts", into = "StoredAccepts")]
struct Accepts {
    less: bool,
    equal: bool,
    greater: bool,
}

/// The stored form of [`Accepts`]: its fields in order, without names.
type StoredAccepts = (bool, bool, bool);

/// Operations that run if all conditions in `when` are true.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct Branch {
    pub(crate) when: Vec<Compare>,
    pub(crate) then: Vec<Operation>,
}

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) enum Operation {
    Get(Keys),
    Put {
        key: Bytes,
        value: Bytes,
        lease: Option<LeaseId>,
    },
    Delete(Keys),
    GetAt {
        keys: Keys,
        at: Revision,
    },
    /// Keeps the lease and, for `None`, the value.
    SetValue {
        key: Bytes,
        value: Option<Bytes>,
    },
    /// Keeps the value.
    SetLease {
        key: Bytes,
        lease: Option<LeaseId>,
    },
}

/// The field of a key that a condition compares, and the value that it is compared with.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
enum Operand {
    Version(u64),
    Created(Revision),
    Modified(Revision),
    Value(Bytes),
    Lease(Option<LeaseId>),
    SignedLease(i64),
}

impl Txn {
    /// Makes a transaction without conditions and operations.
    pub fn new() -> Self {
        Self::default()
    }

    /// Makes a transaction that succeeds only while `lock` is held. The store decides this, so it
    /// is also safe in a process that was suspended.
    ///
    /// A lost lock is a false condition, and no error: check [`succeeded`](crate::Applied). The
    /// transaction in [`otherwise`](Self::otherwise) then runs, so guard its writes by `under`,
    /// too.
    pub fn under(lock: &Lock) -> Self {
        let created = Compare::created(&lock.key, Ordering::Equal, Revision(lock.token().0));
        let leased = Compare::lease(&lock.key, Ordering::Equal, Some(lock.lease.id()));
        Self::new().when(created).when(leased)
    }

    /// Adds a condition.
    pub fn when(mut self, condition: Compare) -> Self {
        self.first.when.push(condition);
        self
    }

    /// Adds a read. All reads of a transaction together may return 1 MiB by default, where an entry
    /// counts as at least 16 bytes. Up to 128 reads and deletions may be of ranges.
    pub fn get(self, keys: impl Into<Keys>) -> Self {
        self.then(Operation::Get(keys.into()))
    }

    /// Adds a read of the revision `at`, which must be in the history.
    pub fn get_at(self, keys: impl Into<Keys>, at: Revision) -> Self {
        self.then(Operation::GetAt { keys: keys.into(), at })
    }

    /// Adds a write. If the key has a lease, it no longer has one.
    pub fn put(self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        self.then(Operation::Put { key: copy(key), value: copy(value), lease: None })
    }

    /// Adds the write of a key that is deleted when `lease` ends.
    pub fn put_leased(
        self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        lease: LeaseId,
    ) -> Self {
        self.then(Operation::Put { key: copy(key), value: copy(value), lease: Some(lease) })
    }

    /// Adds a write that keeps the lease of the key. Like the next two, it refuses the transaction
    /// as [`Refused::NoKey`] if the key does not exist.
    #[doc(alias = "ignore_lease")]
    pub fn set_value(self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        self.then(Operation::SetValue { key: copy(key), value: Some(copy(value)) })
    }

    /// Adds a write that keeps the value of the key, and gives it another lease or none.
    #[doc(alias = "ignore_value")]
    pub fn set_lease(self, key: impl AsRef<[u8]>, lease: Option<LeaseId>) -> Self {
        self.then(Operation::SetLease { key: copy(key), lease })
    }

    /// Adds a write that keeps both. The key gets a new revision, which its watches see.
    pub fn touch(self, key: impl AsRef<[u8]>) -> Self {
        self.then(Operation::SetValue { key: copy(key), value: None })
    }

    /// Adds a deletion.
    pub fn delete(self, keys: impl Into<Keys>) -> Self {
        self.then(Operation::Delete(keys.into()))
    }

    /// Runs `other` instead, with its own conditions, if a condition of this transaction is false.
    /// The transaction has then not [`succeeded`](crate::Applied::succeeded).
    pub fn otherwise(mut self, other: Self) -> Self {
        self.otherwise.extend(other.into_branches());
        self
    }

    /// Returns the branches in the order in which they are tried.
    pub(crate) fn into_branches(self) -> Vec<Branch> {
        std::iter::once(self.first).chain(self.otherwise).collect()
    }

    /// Returns whether a branch has a part that version 0.1.0 does not know.
    pub(crate) fn needs_version_2(&self) -> bool {
        self.first.needs_version_2() || self.otherwise.iter().any(Branch::needs_version_2)
    }

    fn then(mut self, operation: Operation) -> Self {
        self.first.then.push(operation);
        self
    }
}

impl Compare {
    /// Compares the number of writes since the key was created.
    pub fn version(key: impl AsRef<[u8]>, is: Ordering, version: u64) -> Self {
        Self::new(key, is, Operand::Version(version))
    }

    /// Compares the revision that has created the key.
    pub fn created(key: impl AsRef<[u8]>, is: Ordering, revision: Revision) -> Self {
        Self::new(key, is, Operand::Created(revision))
    }

    /// Compares the revision of the last write of the key.
    pub fn modified(key: impl AsRef<[u8]>, is: Ordering, revision: Revision) -> Self {
        Self::new(key, is, Operand::Modified(revision))
    }

    /// Compares the value. For a missing key, the condition is false, also after `!`.
    pub fn value(key: impl AsRef<[u8]>, is: Ordering, value: impl AsRef<[u8]>) -> Self {
        Self::new(key, is, Operand::Value(copy(value)))
    }

    /// Compares the lease of the key.
    pub fn lease(key: impl AsRef<[u8]>, is: Ordering, lease: Option<LeaseId>) -> Self {
        Self::new(key, is, Operand::Lease(lease))
    }

    /// Like [`lease`](Self::lease), with the ids ordered as signed numbers, as etcd has them.
    pub fn signed_lease(key: impl AsRef<[u8]>, is: Ordering, id: i64) -> Self {
        Self::new(key, is, Operand::SignedLease(id))
    }

    fn new(key: impl AsRef<[u8]>, is: Ordering, with: Operand) -> Self {
        let accepts = Accepts { less: is.is_lt(), equal: is.is_eq(), greater: is.is_gt() };
        Self { key: copy(key), with, accepts }
    }

    /// Returns whether the condition is true. `get` returns the entry of a key.
    pub(crate) fn holds(&self, get: impl FnOnce(&[u8]) -> Option<KeyValue>) -> bool {
        let entry = get(&self.key);
        let entry = entry.as_ref();
        // For a missing key, all numbers are 0.
        let ordering = match &self.with {
            Operand::Version(version) => entry.map_or(0, |entry| entry.version).cmp(version),
            Operand::Created(revision) => {
                entry.map_or(0, |entry| entry.create_revision.0).cmp(&revision.0)
            }
            Operand::Modified(revision) => {
                entry.map_or(0, |entry| entry.mod_revision.0).cmp(&revision.0)
            }
            Operand::Lease(lease) => {
                let found = entry.and_then(|entry| entry.lease);
                lease_number(found).cmp(&lease_number(*lease))
            }
            Operand::SignedLease(id) => {
                lease_number(entry.and_then(|entry| entry.lease)).cast_signed().cmp(id)
            }
            Operand::Value(value) => match entry {
                Some(entry) => entry.value.cmp(value),
                // A missing key has no value to compare.
                None => return false,
            },
        };
        match ordering {
            Ordering::Less => self.accepts.less,
            Ordering::Equal => self.accepts.equal,
            Ordering::Greater => self.accepts.greater,
        }
    }
}

impl Not for Compare {
    type Output = Self;

    fn not(self) -> Self {
        let Accepts { less, equal, greater } = self.accepts;
        Self { accepts: Accepts { less: !less, equal: !equal, greater: !greater }, ..self }
    }
}

impl From<StoredAccepts> for Accepts {
    fn from(stored: StoredAccepts) -> Self {
        let (less, equal, greater) = stored;
        Self { less, equal, greater }
    }
}

impl From<Accepts> for StoredAccepts {
    fn from(accepts: Accepts) -> Self {
        (accepts.less, accepts.equal, accepts.greater)
    }
}

impl Operation {
    /// Returns whether the operation reads or deletes a range, and not a single key.
    pub(crate) fn is_range(&self) -> bool {
        match self {
            Self::Get(keys) | Self::GetAt { keys, .. } | Self::Delete(keys) => !keys.is_one(),
            Self::Put { .. } | Self::SetValue { .. } | Self::SetLease { .. } => false,
        }
    }

    /// Returns the lease that the operation names.
    pub(crate) const fn lease(&self) -> Option<LeaseId> {
        match self {
            Self::Put { lease, .. } | Self::SetLease { lease, .. } => *lease,
            Self::Get(_) | Self::GetAt { .. } | Self::Delete(_) | Self::SetValue { .. } => None,
        }
    }
}

impl Branch {
    /// Refuses empty keys, and keys that are written twice. Deletions may overlap.
    pub(crate) fn check(&self) -> Result<(), Refused> {
        if self.when.iter().any(|condition| condition.key.is_empty()) {
            return Err(Refused::EmptyKey);
        }
        let mut written = BTreeSet::new();
        for operation in &self.then {
            match operation {
                Operation::Get(keys) | Operation::GetAt { keys, .. } | Operation::Delete(keys) => {
                    keys.check()?;
                }
                Operation::Put { key, .. }
                | Operation::SetValue { key, .. }
                | Operation::SetLease { key, .. } => {
                    if key.is_empty() {
                        return Err(Refused::EmptyKey);
                    }
                    let is_new = written.insert(&key[..]);
                    if !is_new {
                        return Err(Refused::Twice(key.clone()));
                    }
                }
            }
        }
        // A key that is both put and deleted counts as written twice, in either order.
        for operation in &self.then {
            if let Operation::Delete(keys) = operation
                && let Some(key) = written.range::<[u8], _>(keys.bounds()).next()
            {
                return Err(Refused::Twice(copy(key)));
            }
        }
        Ok(())
    }

    fn needs_version_2(&self) -> bool {
        let is_old = |it: &Operation| {
            matches!(it, Operation::Get(_) | Operation::Put { .. } | Operation::Delete(_))
        };
        self.when.iter().any(|it| matches!(it.with, Operand::SignedLease(_)))
            || !self.then.iter().all(is_old)
    }
}

fn lease_number(lease: Option<LeaseId>) -> u64 {
    lease.map_or(0, |id| id.0)
}
