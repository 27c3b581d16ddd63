//! Checks a statement against the schema. A plan can then run many times, with other values.

mod assignment;
mod check;
mod column;
mod conditions;
mod keys;
mod mutations;
mod operand;
mod position;
mod select;
mod write;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use self::operand::{Markers, Operand};
use crate::catalog::{Catalog, is_system, keyspace_or};
use crate::cql::{self, BatchKind, Definition, Describe, Name, Statement};
use crate::error::{Result, check_limit, invalid};
use crate::protocol::{Field, Invocation};
use crate::schema::{Change, Layout, Replication, Table, Target};
use crate::value::{Type, Value};

pub(crate) use conditions::Conditions;
pub(crate) use mutations::{Mutations, Timing, Writes};
pub(crate) use position::{Position, foreign_state};
pub(crate) use select::Select;
pub(crate) use write::Write;

pub(crate) struct Plan {
    pub(crate) action: Action,
    pub(crate) markers: Vec<Field>,
    /// The fingerprints of the columns that decide the types of the markers.
    pub(crate) origins: BTreeSet<i64>,
    /// The plan is valid while the catalog has these tables.
    tables: Vec<Arc<Table>>,
}

pub(crate) enum Action {
    Use(String),
    Describe(Describe),
    Change(Change),
    Select(Select),
    Write(Write),
    Batch { kind: BatchKind, timestamp: Operand, writes: Vec<Write> },
}

impl Plan {
    /// `keyspace` is that of the connection.
    pub(crate) fn new(text: &str, catalog: &Catalog, keyspace: Option<&str>) -> Result<Self> {
        let mut markers = Markers::default();
        let mut tables = Vec::new();
        let mut resolve = |name: &Name| -> Result<Arc<Table>> {
            let table = catalog.table(name, keyspace)?;
            tables.push(Arc::clone(table));
            Ok(Arc::clone(table))
        };
        let action = match cql::parse(text)? {
            Statement::Use(name) => Action::Use(name),
            Statement::Describe(what) => Action::Describe(what),
            Statement::Define { definition, is_optional } => {
                Action::Change(change(definition, is_optional, keyspace)?)
            }
            Statement::Select(select) => {
                Action::Select(Select::new(resolve(&select.table)?, select, &mut markers)?)
            }
            Statement::Write(write) => {
                Action::Write(Write::new(resolve(&write.table)?, write, &mut markers)?)
            }
            Statement::Batch { kind, timestamp, writes: statements } => {
                let mut writes = Vec::new();
                for write in statements {
                    let write = Write::new(resolve(&write.table)?, write, &mut markers)?;
                    if timestamp.is_some() {
                        write.check_takes_timestamp()?;
                    }
                    writes.push(write);
                }
                let timestamp = markers.option(timestamp, "[timestamp]", Type::Bigint)?;
                Action::Batch { kind, timestamp, writes }
            }
        };

        let origins = std::mem::take(&mut markers.origins);
        Ok(Self { action, markers: markers.into_fields(), origins, tables })
    }

    /// Returns one value for each marker, checked against its type.
    pub(crate) fn bind(&self, invocation: Invocation) -> Result<Vec<Value>> {
        let Invocation { mut values, names, .. } = invocation;
        if !names.is_empty() {
            let named: BTreeMap<_, _> = names.into_iter().zip(values).collect();
            values = self.markers.iter().filter_map(|it| named.get(&it.name).cloned()).collect();
        }
        if values.len() != self.markers.len() {
            let markers = self.markers.len();
            return Err(invalid(format!("{markers} bind markers have {} values", values.len())));
        }

        let mut total = 0;
        for (marker, value) in self.markers.iter().zip(&mut values) {
            if let Value::Set(bytes) = value {
                total += bytes.len();
                check_limit("bytes in the values of a statement", total, VALUES_BYTES_MAX)?;
                *bytes = operand::validate(bytes, marker)?;
            }
        }
        Ok(values)
    }

    pub(crate) fn is_conditional(&self) -> bool {
        match &self.action {
            Action::Write(write) => write.is_conditional(),
            Action::Batch { writes, .. } => writes.iter().any(Write::is_conditional),
            _ => false,
        }
    }

    pub(crate) fn is_valid_in(&self, catalog: &Catalog) -> bool {
        self.tables.iter().all(|table| catalog.has(table))
    }

    pub(crate) fn result_fields(&self) -> &[Field] {
        match &self.action {
            Action::Select(select) => &select.fields,
            _ => &[],
        }
    }

    /// Returns the markers from which a driver can compute the token.
    pub(crate) fn routing_markers(&self) -> Option<Vec<usize>> {
        match &self.action {
            Action::Select(select) => select.keys.routing_markers(),
            Action::Write(write) => write.keys.routing_markers(),
            _ => None,
        }
    }
}

fn change(definition: Definition, is_optional: bool, current: Option<&str>) -> Result<Change> {
    let (keyspace, target) = match definition {
        Definition::CreateKeyspace { name, properties } => {
            check_name(&name)?;
            (Some(name), Target::Keyspace(Some(Replication::new(properties)?)))
        }
        Definition::CreateTable(Name { keyspace, name }, table) => {
            check_name(&name)?;
            (keyspace, Target::Table(name, Some(Layout::new(table)?.into())))
        }
        Definition::DropKeyspace(name) => (Some(name), Target::Keyspace(None)),
        Definition::DropTable(Name { keyspace, name }) => (keyspace, Target::Table(name, None)),
        Definition::AlterKeyspace { name, properties } => {
            (Some(name), Target::AlterKeyspace(Replication::new(properties)?))
        }
        Definition::AddColumns { table, columns, if_not_exists } => {
            check_limit("columns", columns.len(), Layout::COLUMNS_MAX)?;
            (table.keyspace, Target::AddColumns { table: table.name, columns, if_not_exists })
        }
        Definition::Truncate(Name { keyspace, name }) => (keyspace, Target::Truncate(name)),
    };
    let keyspace = keyspace_or(keyspace.as_deref(), current)?.to_owned();
    check_writable(&keyspace)?;
    Ok(Change { keyspace, target, is_optional })
}

fn check_name(name: &str) -> Result<()> {
    let is_plain = name.chars().all(|it| it.is_ascii_alphanumeric() || it == '_');
    if !is_plain || name.len() > NAME_BYTES_MAX {
        let rule = format!("at most {NAME_BYTES_MAX} letters, digits and underscores");
        return Err(invalid(format!("the name {name} must consist of {rule}")));
    }
    Ok(())
}

fn check_writable(keyspace: &str) -> Result<()> {
    if is_system(keyspace) {
        return Err(invalid(format!("the keyspace {keyspace} is read-only")));
    }
    Ok(())
}

/// For keyspaces and tables, as in Cassandra.
const NAME_BYTES_MAX: usize = 48;

/// A named value counts once for each of its markers.
const VALUES_BYTES_MAX: usize = 16 << 20;
