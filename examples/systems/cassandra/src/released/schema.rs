//! The schema of 0.1.1, which is a CRDT, and the key prefixes that follow from it.
//!
//! ```text
//! key      origin of the keyspace | origin of the table | u64 digest | routing key
//! origin   u32 hash of the name | u32 generation
//! ```

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{BufMut as _, Bytes, BytesMut};
use serde::Deserialize;

use crate::error::{Result, invalid};
use crate::metadata::Migration;
use crate::packed::{pack, unpack};
use crate::schema::{Change, Layout, Replication, Schema, Table, Target};
use crate::uuid::Uuid;

#[derive(Deserialize)]
struct Stored {
    keyspaces: BTreeMap<String, Keyspace>,
}

#[derive(Deserialize)]
struct Keyspace {
    replication: Versioned<Replication>,
    tables: BTreeMap<String, Versioned<Arc<Layout>>>,
}

/// The greater one wins a merge, so the order of the fields matters.
#[derive(Deserialize, Eq, Ord, PartialEq, PartialOrd)]
struct Versioned<T> {
    generation: u32,
    witnesses: usize,
    /// `None` after a `DROP`.
    definition: Option<T>,
}

/// Merges the values of all nodes, as they would have done themselves.
pub(crate) fn convert_schema(values: &[Bytes]) -> Result<(Schema, Migration)> {
    let mut keyspaces: BTreeMap<String, Keyspace> = BTreeMap::new();
    for value in values {
        let stored = value.strip_prefix(&[VERSION]).and_then(unpack::<Stored>);
        let stored = stored.ok_or_else(|| invalid("the schema of 0.1.1 cannot be read"))?;
        for (name, mut keyspace) in stored.keyspaces {
            if let Some(known) = keyspaces.remove(&name) {
                keyspace = keyspace.merge(known);
            }
            keyspaces.insert(name, keyspace);
        }
    }

    let mut schema = Schema::default();
    for (name, keyspace) in keyspaces.iter().filter(|(_, it)| it.replication.definition.is_some()) {
        let change = |target| Change { keyspace: name.clone(), target, is_optional: true };
        schema.apply(&change(Target::Keyspace(keyspace.replication.definition)))?;
        for (name, table) in &keyspace.tables {
            schema.apply(&change(Target::Table(name.clone(), table.definition.clone())))?;
        }
    }

    for table in schema.tables().collect::<Vec<_>>() {
        let columns = table.layout.columns();
        schema.migrated_columns.extend(columns.map(|(_, column)| table.fingerprint(column)));
    }

    let migration =
        schema.tables().map(|it| (keyspaces[&it.keyspace].prefix(&it), it.id)).collect();
    Ok((schema, migration))
}

impl Keyspace {
    fn merge(mut self, other: Self) -> Self {
        if self.replication.generation != other.replication.generation {
            return std::cmp::max_by_key(self, other, |it| it.replication.generation);
        }

        self.replication = self.replication.max(other.replication);
        for (name, table) in other.tables {
            if self.tables.get(&name).is_none_or(|known| table > *known) {
                self.tables.insert(name, table);
            }
        }
        self
    }

    fn prefix(&self, table: &Table) -> Bytes {
        let Table { keyspace, name, factor, layout, .. } = table;
        let columns = [&layout.partition_key, &layout.clustering_key, &layout.regular];

        let mut prefix = BytesMut::new();
        prefix.put_slice(&Uuid::digest(keyspace.as_bytes()).0[..4]);
        prefix.put_u32(self.replication.generation);
        prefix.put_slice(&Uuid::digest(name.as_bytes()).0[..4]);
        prefix.put_u32(self.tables[name].generation);
        prefix.put_slice(&Uuid::digest(&pack(&(keyspace, name, factor, columns))).0[..8]);
        prefix.freeze()
    }
}

pub(crate) const PREFIX_BYTES: usize = 24;
const VERSION: u8 = 1;
