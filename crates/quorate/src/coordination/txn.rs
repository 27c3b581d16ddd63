//! Transactions: conditions, and the operations that run if they are true. They are stored, so the
//! names of all fields and variants never change.

mod check;

use bytes::Bytes;
use quorate_clocks::Revision;
use serde::{Deserialize, Serialize};

use crate::coordination::keys::copy;
use crate::coordination::store::Ticket;
use crate::coordination::{Compare, Keys, LeaseId, Lock};

/// Operations that run together, in one revision, if all conditions are true.
///
/// Conditions see the store before the transaction. An operation sees those before it.
///
/// # Examples
///
/// ```
/// use std::cmp::Ordering::Equal;
///
/// use quorate::StateMachine as _;
/// use quorate::coordination::{Command, Compare, Store, Txn};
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
/// # Ok::<(), quorate::coordination::Refused>(())
/// ```
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[must_use = "a transaction does nothing before it is passed to `txn`"]
pub struct Txn {
    first: Branch,
    otherwise: Vec<Branch>,
    /// The locks that must be held, also those of nested transactions and of other branches.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) locks: Vec<Ticket>,
}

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
    Nested(Box<Txn>),
}

impl Txn {
    /// Makes a transaction without conditions and operations.
    pub fn new() -> Self {
        Self::default()
    }

    /// Makes a transaction that runs only while `lock` is held. The store decides this, so it is
    /// also safe in a process that was suspended.
    ///
    /// If the lock is lost, the store refuses the transaction as
    /// [`LockLost`](super::Refused::LockLost), and no branch runs. The same holds for a transaction
    /// that contains this one.
    pub fn under(lock: &Lock) -> Self {
        Self { locks: vec![lock.ticket.clone()], ..Self::new() }
    }

    /// Adds a condition. Up to 128 conditions of all branches together may be on ranges.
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
    /// as [`NoKey`](super::Refused::NoKey) if the key does not exist.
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

    /// Adds `inner` as one operation, whose result is a [`Done::Nested`](super::Done::Nested). A
    /// false condition of `inner` skips only its own operations. Like all conditions, it sees the
    /// store before the outermost transaction.
    ///
    /// A transaction may contain 128 others, at all levels together. Operations that can run
    /// together must not write the same key, whatever their conditions.
    ///
    /// # Examples
    ///
    /// ```
    /// use std::cmp::Ordering::Equal;
    ///
    /// use quorate::StateMachine as _;
    /// use quorate::coordination::{Command, Compare, Store, Txn};
    ///
    /// let mut store = Store::default();
    /// store.apply(Command::Txn(Txn::new().put("color", "red")))?;
    ///
    /// // Fill in the settings that are missing, in one revision.
    /// let default = |key, value| Txn::new().when(Compare::version(key, Equal, 0)).put(key, value);
    /// let defaults = Txn::new().nest(default("color", "blue")).nest(default("size", "9"));
    /// store.apply(Command::Txn(defaults))?;
    ///
    /// assert_eq!(store.get(b"color").unwrap().value, "red");
    /// assert_eq!(store.get(b"size").unwrap().value, "9");
    /// # Ok::<(), quorate::coordination::Refused>(())
    /// ```
    pub fn nest(mut self, mut inner: Self) -> Self {
        self.locks.append(&mut inner.locks);
        self.then(Operation::Nested(Box::new(inner)))
    }

    /// Runs `other` instead, with its own conditions, if a condition of this transaction is false.
    /// The transaction has then not [`succeeded`](super::Applied::succeeded).
    pub fn otherwise(mut self, mut other: Self) -> Self {
        self.locks.append(&mut other.locks);
        self.otherwise.extend(other.into_branches());
        self
    }

    /// Returns the branches in the order in which they are tried.
    pub(crate) fn into_branches(self) -> Vec<Branch> {
        std::iter::once(self.first).chain(self.otherwise).collect()
    }

    fn branches(&self) -> impl Iterator<Item = &Branch> {
        std::iter::once(&self.first).chain(&self.otherwise)
    }

    fn then(mut self, operation: Operation) -> Self {
        self.first.then.push(operation);
        self
    }
}

impl Operation {
    /// Returns whether the operation reads or deletes a range, and not a single key.
    pub(crate) fn is_range(&self) -> bool {
        match self {
            Self::Get(keys) | Self::GetAt { keys, .. } | Self::Delete(keys) => !keys.is_one(),
            Self::Put { .. } | Self::SetValue { .. } | Self::SetLease { .. } | Self::Nested(_) => {
                false
            }
        }
    }

    /// Returns the lease that the operation names.
    pub(crate) const fn lease(&self) -> Option<LeaseId> {
        match self {
            Self::Put { lease, .. } | Self::SetLease { lease, .. } => *lease,
            Self::Get(_)
            | Self::GetAt { .. }
            | Self::Delete(_)
            | Self::SetValue { .. }
            | Self::Nested(_) => None,
        }
    }
}
