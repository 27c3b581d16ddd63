//! The id of a table, with which the keys of its partitions begin.
//!
//! ```text
//! key in a store   origin of the keyspace | origin of the table | u64 digest | routing key
//! origin           u32 hash of the name | u32 generation
//! ```

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use serde::{Deserialize, Serialize};

use crate::uuid::Uuid;

/// The origins tell the rows of a dropped table from those of a table whose schema is lost.
#[derive(Clone, Copy, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub(crate) struct TableId {
    pub(super) keyspace: Origin,
    pub(super) table: Origin,
    digest: u64,
}

/// The `CREATE` that has made a keyspace or a table.
#[derive(Clone, Copy, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub(crate) struct Origin {
    name_hash: u32,
    pub(super) generation: u32,
}

impl TableId {
    /// `definition` has the full names, and all that decides how rows are stored.
    pub(crate) fn new(keyspace: Origin, table: Origin, definition: &[u8]) -> Self {
        Self { keyspace, table, digest: Uuid::digest(definition).0.as_slice().get_u64() }
    }

    /// Returns the id and the routing key in the key of a store.
    pub(crate) fn split_store_key(key: &Bytes) -> Option<(Self, Bytes)> {
        let mut rest = key.clone();
        let keyspace = Origin::take(&mut rest)?;
        let table = Origin::take(&mut rest)?;
        let digest = rest.try_get_u64().ok()?;
        Some((Self { keyspace, table, digest }, rest))
    }

    pub(crate) fn store_key(self, routing_key: &[u8]) -> Bytes {
        let mut key = BytesMut::with_capacity(size_of::<Self>() + routing_key.len());
        for origin in [self.keyspace, self.table] {
            key.put_u32(origin.name_hash);
            key.put_u32(origin.generation);
        }
        key.put_u64(self.digest);
        key.put_slice(routing_key);
        key.freeze()
    }
}

impl Origin {
    pub(crate) fn new(name: &str, generation: u32) -> Self {
        Self { name_hash: Uuid::digest(name.as_bytes()).0.as_slice().get_u32(), generation }
    }

    /// Returns whether this `CREATE` is in the past of `name`, which has reached `generation`.
    pub(super) fn is_known_to(self, name: &str, generation: u32) -> bool {
        self.generation <= generation && self == Self::new(name, self.generation)
    }

    fn take(input: &mut Bytes) -> Option<Self> {
        Some(Self { name_hash: input.try_get_u32().ok()?, generation: input.try_get_u32().ok()? })
    }
}
