//! The id of a table, with which its keys in the store begin.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// Each `CREATE TABLE` and `TRUNCATE` takes a new id, so that old rows cannot return.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub(crate) struct TableId(pub(crate) u32);

impl TableId {
    pub(crate) fn of_key(key: &[u8]) -> Option<Self> {
        key.first_chunk().map(|bytes| Self(u32::from_be_bytes(*bytes)))
    }

    pub(crate) fn prefix(self) -> Bytes {
        Bytes::copy_from_slice(&self.0.to_be_bytes())
    }

    /// The log of batches, which is placed like a table.
    pub(crate) const BATCHES: Self = Self(0);
    /// System tables have the ids from this one on, and no keys.
    pub(crate) const FIRST_SYSTEM: Self = Self(0xFFFF_FF00);
    pub(crate) const BYTES: usize = size_of::<u32>();
}
