//! Keyspaces and tables, as a CRDT: both sides of a network partition may change the schema.
//!
//! Each name has a generation, which every `CREATE` and `DROP` raises. The greater generation wins
//! a merge. The id of a table has its generation and a hash of its layout. So a table that is
//! created again has no old rows, and equal tables from two sides become one with all their rows.

mod replication;
mod table;
mod table_id;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::DecodeError;
use serde::{Deserialize, Serialize};

use crate::error::{Error, Result, invalid};
use crate::packed::{pack, unpack};

pub(crate) use replication::{DATA_CENTER, Replication};
pub(crate) use table::{Column, Layout, Options, Place, TTL_SECONDS_MAX, Table};
pub(crate) use table_id::{Origin, TableId};

#[derive(Clone, Default, Deserialize, PartialEq, Serialize)]
pub(crate) struct Schema {
    keyspaces: BTreeMap<String, Keyspace>,
}

#[derive(Clone, Default, Deserialize, PartialEq, Serialize)]
struct Keyspace {
    replication: Versioned<Replication>,
    tables: BTreeMap<String, Versioned<Arc<Layout>>>,
}

/// The greater one wins a merge, so the order of the fields matters.
#[derive(Clone, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
struct Versioned<T> {
    generation: u32,
    /// The nodes that were up at the change. Of two definitions, that of the larger side stays.
    witnesses: usize,
    /// `None` after a `DROP`.
    definition: Option<T>,
}

#[derive(Clone, Deserialize, Serialize)]
pub(crate) struct Change {
    pub(crate) keyspace: String,
    pub(crate) target: Target,
    /// `IF EXISTS` or `IF NOT EXISTS`.
    pub(crate) is_optional: bool,
}

/// An object with its new definition, or with `None` for a `DROP`.
#[derive(Clone, Deserialize, Serialize)]
pub(crate) enum Target {
    Keyspace(Option<Replication>),
    Table(String, Option<Arc<Layout>>),
}

/// A change, as drivers are told about it.
#[derive(Clone)]
pub(crate) struct Notice {
    pub(crate) is_created: bool,
    pub(crate) keyspace: String,
    pub(crate) table: Option<String>,
}

impl Schema {
    /// Reads the result of [`to_stored`](Self::to_stored).
    pub(crate) fn from_stored(bytes: &[u8]) -> Result<Self, DecodeError> {
        let corrupt = DecodeError::Mismatch { field: "schema" };
        match bytes.split_first().ok_or(corrupt)? {
            (&VERSION, packed) => unpack(packed).ok_or(corrupt),
            (&found, _) => Err(DecodeError::UnknownKind { field: "version of the schema", found }),
        }
    }

    /// Returns whether the change had an effect.
    pub(crate) fn apply(&mut self, change: &Change, witnesses: usize) -> Result<bool> {
        let Notice { is_created, keyspace: name, table } = change.notice();
        let keyspace = self.keyspaces.get(&name).filter(|it| it.replication.definition.is_some());
        let exists = match (keyspace, &table) {
            (None, Some(_)) if is_created => return Err(unknown_keyspace(&name)),
            (None, _) => false,
            (Some(_), None) => true,
            (Some(keyspace), Some(table)) => {
                keyspace.tables.get(table).is_some_and(|it| it.definition.is_some())
            }
        };
        if exists == is_created {
            return match table {
                _ if change.is_optional => Ok(false),
                _ if exists => {
                    Err(Error::Exists { keyspace: name, table: table.unwrap_or_default() })
                }
                Some(table) => Err(unknown_table(&table)),
                None => Err(unknown_keyspace(&name)),
            };
        }
        let keyspace = self.keyspaces.entry(name).or_default();
        match change.target.clone() {
            Target::Keyspace(replication) => {
                keyspace.replication.set(replication, witnesses);
                keyspace.tables.clear();
            }
            Target::Table(name, layout) => {
                keyspace.tables.entry(name).or_default().set(layout, witnesses);
            }
        }
        Ok(true)
    }

    pub(crate) fn merge(&mut self, other: Self) {
        for (name, theirs) in other.keyspaces {
            let ours = self.keyspaces.entry(name).or_default();
            if theirs.replication.generation > ours.replication.generation {
                *ours = theirs;
            } else if theirs.replication.generation == ours.replication.generation {
                ours.replication.merge(theirs.replication);
                for (name, table) in theirs.tables {
                    ours.tables.entry(name).or_default().merge(table);
                }
            }
        }
    }

    /// Returns the version in one byte, and the packed schema.
    pub(crate) fn to_stored(&self) -> Bytes {
        [&[VERSION][..], &pack(self)].concat().into()
    }

    /// Returns whether this schema has the table, or a change that has replaced it.
    pub(crate) fn has_seen(&self, id: TableId) -> bool {
        self.keyspaces.iter().any(|(name, Keyspace { replication, tables })| {
            id.keyspace.is_known_to(name, replication.generation)
                && (id.keyspace.generation < replication.generation
                    || tables.iter().any(|(name, it)| id.table.is_known_to(name, it.generation)))
        })
    }

    pub(crate) fn keyspaces(&self) -> impl Iterator<Item = (&String, Replication)> {
        self.keyspaces.iter().filter_map(|(name, it)| Some((name, it.replication.definition?)))
    }

    pub(crate) fn tables(&self) -> Vec<Table> {
        let mut tables = Vec::new();
        for (keyspace_name, replication) in self.keyspaces() {
            let keyspace = &self.keyspaces[keyspace_name];
            let factor = replication.factor();
            for (name, table) in &keyspace.tables {
                let Some(layout) = &table.definition else { continue };
                let columns = [&layout.partition_key, &layout.clustering_key, &layout.regular];
                tables.push(Table {
                    id: TableId::new(
                        Origin::new(keyspace_name, keyspace.replication.generation),
                        Origin::new(name, table.generation),
                        &pack(&(keyspace_name, name, factor, columns)),
                    ),
                    keyspace: keyspace_name.clone(),
                    name: name.clone(),
                    factor,
                    layout: Arc::clone(layout),
                });
            }
        }
        tables
    }
}

impl Change {
    pub(crate) fn notice(&self) -> Notice {
        let keyspace = self.keyspace.clone();
        match &self.target {
            Target::Keyspace(it) => Notice { is_created: it.is_some(), keyspace, table: None },
            Target::Table(name, it) => {
                Notice { is_created: it.is_some(), keyspace, table: Some(name.clone()) }
            }
        }
    }
}

impl<T: Ord> Versioned<T> {
    fn set(&mut self, definition: Option<T>, witnesses: usize) {
        *self = Self { generation: self.generation.saturating_add(1), witnesses, definition };
    }

    fn merge(&mut self, other: Self) {
        if other > *self {
            *self = other;
        }
    }
}

impl<T> Default for Versioned<T> {
    fn default() -> Self {
        Self { generation: 0, witnesses: 0, definition: None }
    }
}

pub(crate) fn unknown_keyspace(name: &str) -> Error {
    invalid(format!("Keyspace '{name}' does not exist"))
}

/// Some drivers look for these words when they ask for `peers_v2`.
pub(crate) fn unknown_table(name: &str) -> Error {
    invalid(format!("unconfigured table {name}"))
}

const VERSION: u8 = 1;
