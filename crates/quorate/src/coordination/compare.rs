//! The conditions of transactions. They are stored, so the names of all fields and variants never
//! change.

use std::cmp::Ordering;
use std::ops::Not;

use bytes::Bytes;
use quorate_clocks::Revision;
use serde::{Deserialize, Serialize};

use crate::coordination::{KeyValueRef, Keys, LeaseId};

/// A condition on one key, or on every key of a range. For a missing key, the version, both
/// revisions and the lease are 0. A range without keys counts as one missing key.
///
/// Each constructor says how a key must compare with a given value. `!` gives the other cases:
/// `!Compare::version("k", Equal, 0)` is "not equal", and so true if `k` exists. In a range, every
/// key must then be "not equal".
///
/// # Examples
///
/// ```
/// use std::cmp::Ordering::{Equal, Greater};
///
/// use quorate::StateMachine as _;
/// use quorate::coordination::{Command, Compare, Keys, Store, Txn};
///
/// let mut store = Store::default();
/// let jobs = Keys::prefix("jobs/");
/// let is_empty = Compare::version(&jobs, Equal, 0);
/// // This condition does not notice deletions.
/// let has_no_new_write = !Compare::modified(&jobs, Greater, store.revision());
/// assert!(store.are_true(&[is_empty, has_no_new_write.clone()]));
///
/// store.apply(Command::Txn(Txn::new().put("jobs/7", "resize")))?;
/// assert!(!store.are_true(&[has_no_new_write]));
/// # Ok::<(), quorate::coordination::Refused>(())
/// ```
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct Compare {
    /// The only key, or the first key of a range.
    key: Bytes,
    with: Operand,
    accepts: Accepts,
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
    /// Extends the condition to a range.
    InRange {
        end: Option<Bytes>,
        with: Box<Self>,
    },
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

impl Compare {
    /// Compares the number of writes since the key was created.
    pub fn version(keys: impl Into<Keys>, is: Ordering, version: u64) -> Self {
        Self::new(keys.into(), is, Operand::Version(version))
    }

    /// Compares the revision that has created the key.
    pub fn created(keys: impl Into<Keys>, is: Ordering, revision: Revision) -> Self {
        Self::new(keys.into(), is, Operand::Created(revision))
    }

    /// Compares the revision of the last write of the key.
    pub fn modified(keys: impl Into<Keys>, is: Ordering, revision: Revision) -> Self {
        Self::new(keys.into(), is, Operand::Modified(revision))
    }

    /// Compares the value. For a missing key, the condition is false, also after `!`.
    pub fn value(keys: impl Into<Keys>, is: Ordering, value: impl AsRef<[u8]>) -> Self {
        Self::new(keys.into(), is, Operand::Value(Bytes::copy_from_slice(value.as_ref())))
    }

    /// Compares the lease of the key.
    pub fn lease(keys: impl Into<Keys>, is: Ordering, lease: Option<LeaseId>) -> Self {
        Self::new(keys.into(), is, Operand::Lease(lease))
    }

    /// Like [`lease`](Self::lease), with the ids ordered as signed numbers, as etcd has them.
    pub fn signed_lease(keys: impl Into<Keys>, is: Ordering, id: i64) -> Self {
        Self::new(keys.into(), is, Operand::SignedLease(id))
    }

    fn new(keys: Keys, is: Ordering, mut with: Operand) -> Self {
        let is_range = !keys.is_one();
        let Keys { first, end } = keys;
        if is_range {
            with = Operand::InRange { end, with: Box::new(with) };
        }

        let accepts = Accepts { less: is.is_lt(), equal: is.is_eq(), greater: is.is_gt() };
        Self { key: first, with, accepts }
    }

    /// Returns the only key, or the first key of the range.
    pub(crate) fn key(&self) -> &[u8] {
        &self.key
    }

    /// Returns `None` for a condition on one key.
    pub(crate) fn range(&self) -> Option<Keys> {
        let Operand::InRange { end, .. } = &self.with else { return None };
        Some(Keys { first: self.key.clone(), end: end.clone() })
    }

    /// Returns whether the condition is true for one entry, or for a missing key.
    pub(crate) fn holds_for(&self, entry: Option<KeyValueRef<'_>>) -> bool {
        match self.with.compare(entry) {
            Some(Ordering::Less) => self.accepts.less,
            Some(Ordering::Equal) => self.accepts.equal,
            Some(Ordering::Greater) => self.accepts.greater,
            None => false,
        }
    }
}

impl Operand {
    /// Orders the field of `entry` against this operand. Returns `None` for the value of a missing
    /// key, whose numbers are all 0.
    fn compare(&self, entry: Option<KeyValueRef<'_>>) -> Option<Ordering> {
        let found_lease = lease_number(entry.and_then(|entry| entry.lease));
        Some(match self {
            Self::Version(version) => entry.map_or(0, |entry| entry.version).cmp(version),
            Self::Created(revision) => {
                entry.map_or(0, |entry| entry.create_revision.0).cmp(&revision.0)
            }
            Self::Modified(revision) => {
                entry.map_or(0, |entry| entry.mod_revision.0).cmp(&revision.0)
            }
            Self::Lease(lease) => found_lease.cmp(&lease_number(*lease)),
            Self::SignedLease(id) => found_lease.cast_signed().cmp(id),
            Self::Value(value) => entry?.value.cmp(value),
            Self::InRange { with, .. } => with.compare(entry)?,
        })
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

fn lease_number(lease: Option<LeaseId>) -> u64 {
    lease.map_or(0, |id| id.0)
}
