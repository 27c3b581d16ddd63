//! Checks a statement against the schema. A plan can then run many times, with other values.

mod keys;
mod operand;
mod position;
mod select;
mod write;

use std::collections::BTreeMap;
use std::sync::Arc;

use self::operand::{Markers, Operand};
use crate::catalog::{Catalog, is_system, keyspace_or};
use crate::cql::{self, Definition, Describe, Name, Statement};
use crate::error::{Result, invalid};
use crate::protocol::{Field, Invocation};
use crate::schema::{Change, Layout, Replication, Table, Target};
use crate::value::{Type, Value};

pub(crate) use position::{Position, foreign_state};
pub(crate) use select::Select;
pub(crate) use write::{Mutation, Mutations, Write};

pub(crate) struct Plan {
    pub(crate) action: Action,
    pub(crate) markers: Vec<Field>,
    /// The plan is valid while the catalog has these tables.
    tables: Vec<Arc<Table>>,
}

pub(crate) enum Action {
    Use(String),
    Describe(Describe),
    Change(Change),
    Select(Select),
    Write(Write),
    Batch { is_logged: bool, timestamp: Operand, writes: Vec<Write> },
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
            Statement::Batch { is_logged, timestamp, writes: statements } => {
                let mut writes = Vec::new();
                for write in statements {
                    writes.push(Write::new(resolve(&write.table)?, write, &mut markers)?);
                }
                let timestamp = markers.option(timestamp, "[timestamp]", Type::Bigint)?;
                Action::Batch { is_logged, timestamp, writes }
            }
        };
        Ok(Self { action, markers: markers.into_fields(), tables })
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
        for (marker, value) in self.markers.iter().zip(&values) {
            if let Value::Set(bytes) = value {
                operand::check(bytes, &marker.name, &marker.kind)?;
            }
        }
        Ok(values)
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
