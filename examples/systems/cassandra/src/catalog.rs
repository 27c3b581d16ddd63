//! One version of the schema together with the system tables, indexed for statements.

mod system;

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::cql::Name;
use crate::error::{Result, invalid};
use crate::packed::pack;
use crate::schema::{
    Effect, Notice, Replication, Schema, Table, TableId, unknown_keyspace, unknown_table,
};
use crate::uuid::Uuid;

pub(crate) use system::is_system;

pub(crate) struct Catalog {
    pub(crate) schema: Schema,
    pub(crate) version: Uuid,
    pub(crate) keyspaces: BTreeMap<String, Keyspace>,
    pub(crate) tables: BTreeMap<TableId, Arc<Table>>,
}

pub(crate) struct Keyspace {
    pub(crate) replication: Replication,
    pub(crate) tables: BTreeMap<String, Arc<Table>>,
}

impl Catalog {
    pub(crate) fn new(schema: Schema) -> Self {
        let empty = |replication| Keyspace { replication, tables: BTreeMap::new() };
        let mut keyspaces: BTreeMap<_, _> =
            schema.keyspaces().map(|(name, it)| (name.clone(), empty(it))).collect();
        let mut tables = BTreeMap::new();
        for table in schema.tables().chain(system::tables()).map(Arc::new) {
            let keyspace = keyspaces.entry(table.keyspace.clone());
            let keyspace = keyspace.or_insert_with(|| empty(Replication::Local));
            keyspace.tables.insert(table.name.clone(), Arc::clone(&table));
            tables.insert(table.id, table);
        }
        Self { version: Uuid::digest(&pack(&schema)), schema, keyspaces, tables }
    }

    pub(crate) fn keyspace(&self, name: &str) -> Result<&Keyspace> {
        self.keyspaces.get(name).ok_or_else(|| unknown_keyspace(name))
    }

    /// `current` is the keyspace of the connection.
    pub(crate) fn table(&self, name: &Name, current: Option<&str>) -> Result<&Arc<Table>> {
        let keyspace = self.keyspace(keyspace_or(name.keyspace.as_deref(), current)?)?;
        keyspace.tables.get(&name.name).ok_or_else(|| unknown_table(&name.name))
    }

    pub(crate) fn has(&self, table: &Arc<Table>) -> bool {
        self.tables.get(&table.id).is_some_and(|it| Arc::ptr_eq(it, table) || it == table)
    }

    /// Returns the events that take a driver from `old` to this version.
    pub(crate) fn changes_since(&self, old: &Self) -> Vec<Notice> {
        let mut notices = old.differences(self, Effect::Dropped);
        notices.retain(|notice| notice.effect == Effect::Dropped);
        // Tables are dropped before their keyspace.
        notices.reverse();
        notices.extend(self.differences(old, Effect::Created));
        notices
    }

    /// Lists the objects that `other` defines differently, or lacks.
    fn differences(&self, other: &Self, if_missing: Effect) -> Vec<Notice> {
        let mut notices = Vec::new();
        for (name, keyspace) in &self.keyspaces {
            let mut compare = |table: Option<&String>, is_equal: Option<bool>| {
                let effect = match is_equal {
                    Some(true) => return,
                    Some(false) => Effect::Updated,
                    None => if_missing,
                };
                notices.push(Notice { effect, keyspace: name.clone(), table: table.cloned() });
            };

            let theirs = other.keyspaces.get(name);
            compare(None, theirs.map(|it| it.replication == keyspace.replication));
            for (name, table) in &keyspace.tables {
                let their_table = theirs.and_then(|it| it.tables.get(name));
                compare(Some(name), their_table.map(|it| it.layout == table.layout));
            }
        }
        notices
    }
}

pub(crate) fn keyspace_or<'a>(named: Option<&'a str>, current: Option<&'a str>) -> Result<&'a str> {
    named.or(current).ok_or_else(|| invalid("no keyspace is chosen: USE one, or name it"))
}
