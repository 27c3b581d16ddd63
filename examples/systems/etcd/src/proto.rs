//! The messages of `etcd.proto`, and their relation to the types of the store.

use bytes::Bytes;
use quorate::coordination::{self as store, KeyValueRef, Keys, LeaseId, Revision};

pub use self::generated::*;

#[expect(missing_docs, reason = "generated")]
#[expect(clippy::exhaustive_enums, clippy::must_use_candidate, reason = "generated")]
#[expect(clippy::doc_markdown, reason = "generated")]
mod generated {
    include!(concat!(env!("OUT_DIR"), "/etcd.rs"));
}

/// Returns the keys that the fields `key` and `range_end` of a request name.
pub(crate) fn keys(key: &[u8], range_end: &[u8]) -> Keys {
    match range_end {
        [] => Keys::from(key),
        [0] => Keys::since(key),
        end => Keys::range(key, end),
    }
}

/// Returns the lease that a field names. Negative ids keep their bits.
pub(crate) fn lease(id: i64) -> Option<LeaseId> {
    (id != 0).then_some(LeaseId(id.cast_unsigned()))
}

/// Returns the revision that a field names, or `None` for the newest one.
pub(crate) fn revision(number: i64) -> Option<Revision> {
    (number > 0).then_some(Revision(number.cast_unsigned()))
}

/// Returns a count or a revision as the wire has it.
pub(crate) fn signed(number: impl TryInto<i64>) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}

impl KeyValue {
    fn with_key(key: Bytes, entry: KeyValueRef<'_>) -> Self {
        Self {
            key,
            create_revision: signed(entry.create_revision.0),
            mod_revision: signed(entry.mod_revision.0),
            version: signed(entry.version),
            value: entry.value.clone(),
            lease: entry.lease.map_or(0, |id| id.0.cast_signed()),
        }
    }
}

impl From<KeyValueRef<'_>> for KeyValue {
    fn from(entry: KeyValueRef<'_>) -> Self {
        Self::with_key(Bytes::copy_from_slice(entry.key), entry)
    }
}

impl From<store::KeyValue> for KeyValue {
    fn from(mut entry: store::KeyValue) -> Self {
        Self::with_key(std::mem::take(&mut entry.key), (&entry).into())
    }
}
