//! Keyspaces and tables, and the statements that change them.

mod replication;
mod table;
mod table_id;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::error::{Error, Result, invalid};

pub(crate) use replication::{DATA_CENTER, Replication};
pub(crate) use table::{Column, Layout, Options, Place, TTL_SECONDS_MAX, Table};
pub(crate) use table_id::TableId;

#[derive(Clone, Default, Deserialize, PartialEq, Serialize)]
pub(crate) struct Schema {
    keyspaces: BTreeMap<String, Keyspace>,
    last_table_id: u32,
    /// The [fingerprints](Table::fingerprint) of the columns at the upgrade from 0.1.1.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) migrated_columns: BTreeSet<i64>,
}

#[derive(Clone, Deserialize, PartialEq, Serialize)]
struct Keyspace {
    replication: Replication,
    tables: BTreeMap<String, Definition>,
}

#[derive(Clone, Deserialize, PartialEq, Serialize)]
struct Definition {
    id: TableId,
    layout: Arc<Layout>,
}

#[derive(Clone)]
pub(crate) struct Change {
    pub(crate) keyspace: String,
    pub(crate) target: Target,
    /// `IF EXISTS` or `IF NOT EXISTS`, for the keyspace or the table.
    pub(crate) is_optional: bool,
}

#[derive(Clone)]
pub(crate) enum Target {
    /// `CREATE` with the definition, or `DROP`.
    Keyspace(Option<Replication>),
    /// `CREATE` with the definition, or `DROP`.
    Table(String, Option<Arc<Layout>>),
    AlterKeyspace(Replication),
    AddColumns {
        table: String,
        columns: Vec<Column>,
        if_not_exists: bool,
    },
    Truncate(String),
}

/// A change, as drivers are told about it.
#[derive(Clone)]
pub(crate) struct Notice {
    pub(crate) effect: Effect,
    pub(crate) keyspace: String,
    pub(crate) table: Option<String>,
}

#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum Effect {
    Created,
    Updated,
    Dropped,
}

impl Schema {
    /// Returns whether the change had an effect.
    pub(crate) fn apply(&mut self, change: &Change) -> Result<bool> {
        if !self.is_applicable(change)? {
            return Ok(false);
        }

        let name = &change.keyspace;
        match &change.target {
            Target::Keyspace(Some(replication)) => {
                let keyspace = Keyspace { replication: *replication, tables: BTreeMap::new() };
                self.keyspaces.insert(name.clone(), keyspace);
            }
            Target::Keyspace(None) => {
                self.keyspaces.remove(name);
            }
            Target::AlterKeyspace(replication) => self.keyspace(name)?.replication = *replication,
            Target::Table(table, Some(layout)) => {
                let definition = Definition { id: self.take_id()?, layout: Arc::clone(layout) };
                self.keyspace(name)?.tables.insert(table.clone(), definition);
            }
            Target::Table(table, None) => {
                self.keyspace(name)?.tables.remove(table);
            }
            Target::AddColumns { table, columns, if_not_exists } => {
                let definition = self.definition(name, table)?;
                let layout = definition.layout.add(columns, *if_not_exists)?;
                if layout == *definition.layout {
                    return Ok(false);
                }
                definition.layout = Arc::new(layout);
            }
            Target::Truncate(table) => self.definition(name, table)?.id = self.take_id()?,
        }
        Ok(true)
    }

    pub(crate) fn keyspaces(&self) -> impl Iterator<Item = (&String, Replication)> {
        self.keyspaces.iter().map(|(name, it)| (name, it.replication))
    }

    pub(crate) fn tables(&self) -> impl Iterator<Item = Table> {
        self.keyspaces.iter().flat_map(|(keyspace, Keyspace { replication, tables })| {
            tables.iter().map(|(name, definition)| Table {
                id: definition.id,
                keyspace: keyspace.clone(),
                name: name.clone(),
                factor: replication.factor(),
                layout: Arc::clone(&definition.layout),
            })
        })
    }

    /// Returns whether `id` was given to a table, which may be dropped by now.
    pub(crate) const fn has_assigned(&self, id: TableId) -> bool {
        id.0 <= self.last_table_id
    }

    /// Checks that the object of `change` exists, or for a `CREATE` that it does not.
    fn is_applicable(&self, change: &Change) -> Result<bool> {
        let is_created = change.effect() == Effect::Created;
        let exists = match (self.keyspaces.get(&change.keyspace), change.table()) {
            (None, Some(_)) if is_created => return Err(unknown_keyspace(&change.keyspace)),
            (None, _) => false,
            (Some(_), None) => true,
            (Some(keyspace), Some(table)) => keyspace.tables.contains_key(table),
        };

        match change.table() {
            _ if exists != is_created => Ok(true),
            _ if change.is_optional => Ok(false),
            table if exists => Err(Error::Exists {
                keyspace: change.keyspace.clone(),
                table: table.cloned().unwrap_or_default(),
            }),
            Some(table) => Err(unknown_table(table)),
            None => Err(unknown_keyspace(&change.keyspace)),
        }
    }

    fn take_id(&mut self) -> Result<TableId> {
        let id = TableId(self.last_table_id.saturating_add(1));
        if id >= TableId::FIRST_SYSTEM {
            return Err(invalid("the cluster has used all its table ids"));
        }
        self.last_table_id = id.0;
        Ok(id)
    }

    fn keyspace(&mut self, name: &str) -> Result<&mut Keyspace> {
        self.keyspaces.get_mut(name).ok_or_else(|| unknown_keyspace(name))
    }

    fn definition(&mut self, keyspace: &str, table: &str) -> Result<&mut Definition> {
        self.keyspace(keyspace)?.tables.get_mut(table).ok_or_else(|| unknown_table(table))
    }
}

impl Change {
    /// Returns `None` for `TRUNCATE`, which is no schema change for drivers.
    pub(crate) fn notice(&self) -> Option<Notice> {
        if matches!(self.target, Target::Truncate(_)) {
            return None;
        }
        let keyspace = self.keyspace.clone();
        Some(Notice { effect: self.effect(), keyspace, table: self.table().cloned() })
    }

    const fn effect(&self) -> Effect {
        match self.target {
            Target::Keyspace(Some(_)) | Target::Table(_, Some(_)) => Effect::Created,
            Target::Keyspace(None) | Target::Table(_, None) => Effect::Dropped,
            Target::AlterKeyspace(_) | Target::AddColumns { .. } | Target::Truncate(_) => {
                Effect::Updated
            }
        }
    }

    const fn table(&self) -> Option<&String> {
        match &self.target {
            Target::Keyspace(_) | Target::AlterKeyspace(_) => None,
            Target::Table(table, _)
            | Target::AddColumns { table, .. }
            | Target::Truncate(table) => Some(table),
        }
    }
}

pub(crate) fn unknown_keyspace(name: &str) -> Error {
    invalid(format!("Keyspace '{name}' does not exist"))
}

/// Some drivers look for these words when they ask for `peers_v2`.
pub(crate) fn unknown_table(name: &str) -> Error {
    invalid(format!("unconfigured table {name}"))
}
