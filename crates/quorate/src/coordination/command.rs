//! The commands of a store, and their answers. They are stored, so their names never change.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::Revision;
use serde::{Deserialize, Serialize};

use crate::coordination::keys::copy;
use crate::coordination::{Limits, Txn};

/// A change of a [`Store`](super::Store). Its answer is a `Result<Applied, Refused>`.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[non_exhaustive]
pub enum Command {
    /// Runs a transaction.
    Txn(Txn),
    /// Drops history. The store also does this by itself, at its [`Limits`].
    Compact {
        /// The oldest revision that stays readable. It must be after the present oldest one.
        first: Revision,
    },
    /// Creates a lease, which ends unless it is renewed. The result is its [`Done::Lease`].
    Grant {
        /// The id. With `None` or 0, the `Node` or `Client` that writes the command draws a random
        /// one, so that no other cluster has it.
        id: Option<LeaseId>,
        /// The time for which the lease lasts without a renewal. Less than 1 s counts as 1 s.
        ttl: Duration,
        /// The name of a lock, and a value. The lease then gets the key `name/<id in hexadecimal>`
        /// with that value, and so joins the queue of the lock.
        entry: Option<(Bytes, Bytes)>,
    },
    /// Gives leases their whole ttl again. Each has a [`Done::Lease`] as its result.
    Renew(Vec<LeaseId>),
    /// Ends a lease, and deletes all its keys in one revision.
    Revoke(LeaseId),
    /// Takes up to a minute from each lease that still has the given number, which changes with
    /// each renewal. Ends the leases that have no time left. Only the members write this command.
    Expire(Vec<(LeaseId, u64)>),
    /// Like `Compact`, and also accepts a revision that the store has dropped by itself. So its
    /// outcome does not depend on the limits.
    Trim {
        /// The oldest revision that is still needed. It must be after that of the last `Trim`.
        first: Revision,
    },
    /// Changes the limits of the store, unless another command has changed them meanwhile.
    /// [`Applied::succeeded`] tells which.
    SetLimits {
        /// The limits that the caller has read.
        old: Limits,
        /// The limits from now on.
        new: Limits,
    },
    /// Writes or removes a note, such as the name of a member. Notes are no keys: they take no
    /// revision, no list or watch shows them, and a full store accepts them.
    SetNote {
        /// The name. A store has up to 1,024 notes, of 4 KiB each with their names.
        name: String,
        /// The value, or `None` to remove the note.
        value: Option<Bytes>,
    },
    /// Lets the next restore keep the leases. Only `restore_with_leases` writes it.
    #[doc(hidden)]
    KeepLeases,
}

/// The answer to a command.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Applied {
    /// Whether the conditions of the command were true. Without conditions, `true`.
    pub succeeded: bool,
    /// The newest revision after the command.
    pub revision: Revision,
    /// The result of each operation that has run, in order.
    pub results: Vec<Done>,
}

/// The result of one operation.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[non_exhaustive]
pub enum Done {
    /// The entries that a `get` has found, in the order of their keys.
    Found(Vec<KeyValue>),
    /// A key was written.
    Put,
    /// This many keys were deleted.
    Deleted(usize),
    /// The lease after the operation, or `None` if it has ended.
    Lease(Option<LeaseId>),
    /// The outcome of a [nested](Txn::nest) transaction.
    Nested {
        /// Whether its conditions were true.
        succeeded: bool,
        /// The result of each of its operations that has run, in order.
        results: Vec<Self>,
    },
}

/// A key with its value.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[non_exhaustive]
pub struct KeyValue {
    /// The key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// The revision that has created the key. A write after a deletion creates it again.
    pub create_revision: Revision,
    /// The revision of this value.
    pub mod_revision: Revision,
    /// The number of writes since the key was created, from 1.
    pub version: u64,
    /// The lease with whose end the key is deleted.
    pub lease: Option<LeaseId>,
}

/// A [`KeyValue`] that borrows its key and its value.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct KeyValueRef<'a> {
    /// The key.
    pub key: &'a [u8],
    /// The value.
    pub value: &'a Bytes,
    /// The revision that has created the key.
    pub create_revision: Revision,
    /// The revision of this value.
    pub mod_revision: Revision,
    /// The number of writes since the key was created, from 1.
    pub version: u64,
    /// The lease with whose end the key is deleted.
    pub lease: Option<LeaseId>,
}

/// Identifies a lease. It is never 0, and is printed in hexadecimal.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize)]
pub struct LeaseId(pub u64);

impl From<KeyValueRef<'_>> for KeyValue {
    fn from(entry: KeyValueRef<'_>) -> Self {
        let KeyValueRef { key, value, create_revision, mod_revision, version, lease } = entry;
        Self { key: copy(key), value: value.clone(), create_revision, mod_revision, version, lease }
    }
}

impl<'a> From<&'a KeyValue> for KeyValueRef<'a> {
    fn from(entry: &'a KeyValue) -> Self {
        let KeyValue { ref key, ref value, create_revision, mod_revision, version, lease } = *entry;
        Self { key, value, create_revision, mod_revision, version, lease }
    }
}

/// Reads the form that `Display` writes.
impl std::str::FromStr for LeaseId {
    type Err = quorate_core::ParseIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let invalid = Self::Err::expected("hex digits, such as `1f`");
        u64::from_str_radix(text.trim(), 16).map(Self).or(Err(invalid))
    }
}

impl fmt::Display for LeaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.0)
    }
}
