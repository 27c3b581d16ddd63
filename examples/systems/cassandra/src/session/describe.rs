//! `DESCRIBE`: the schema as the statements that would create it.

use crate::catalog::{Catalog, is_system, keyspace_or};
use crate::cql::{Describe, Name, quote};
use crate::error::Result;
use crate::node::Node;
use crate::protocol::{Field, Rows};
use crate::schema::{Column, Layout, Replication, Table};
use crate::value::{Type, text};

enum Object<'a> {
    Keyspace(&'a str, Replication),
    Table(&'a Table),
}

/// `current` is the keyspace of the connection.
pub(super) fn run(node: &Node, what: &Describe, current: Option<&str>) -> Result<Rows> {
    let catalog = node.catalog()?;
    let mut objects = all_objects(&catalog);
    match what {
        Describe::Cluster => {
            let mut rows = text_rows(&["cluster", "partitioner", "snitch"]);
            let values = [&node.options.cluster_name, "Murmur3Partitioner", "SimpleSnitch"];
            rows.push(values.map(|value| Some(text(value))))?;
            return Ok(rows);
        }
        Describe::Absent => objects.clear(),
        Describe::Keyspaces => objects.retain(|it| !it.is_table()),
        Describe::Tables => {
            objects.retain(|it| it.is_table() && current.is_none_or(|name| it.keyspace() == name));
        }
        Describe::Schema => objects.retain(|it| !is_system(it.keyspace())),
        Describe::Keyspace { name, with_tables } => {
            let name = keyspace_or(name.as_deref(), current)?;
            catalog.keyspace(name)?;
            objects.retain(|it| it.keyspace() == name && (*with_tables || !it.is_table()));
        }
        Describe::KeyspaceOrTable(Name { keyspace: None, name })
            if current.is_none() || catalog.keyspaces.contains_key(name) =>
        {
            catalog.keyspace(name)?;
            objects.retain(|it| it.keyspace() == name);
        }
        Describe::KeyspaceOrTable(name) | Describe::Table(name) => {
            objects = vec![Object::Table(catalog.table(name, current)?)];
        }
    }
    let is_list = matches!(what, Describe::Absent | Describe::Keyspaces | Describe::Tables);
    let columns = if is_list { &COLUMNS[..3] } else { &COLUMNS };
    let mut rows = text_rows(columns);
    for object in objects {
        rows.push(object.row().into_iter().take(columns.len()).map(|it| Some(it.into())))?;
    }
    Ok(rows)
}

fn all_objects(catalog: &Catalog) -> Vec<Object<'_>> {
    let mut objects = Vec::new();
    for (name, keyspace) in &catalog.keyspaces {
        objects.push(Object::Keyspace(name, keyspace.replication));
        objects.extend(keyspace.tables.values().map(|table| Object::Table(table)));
    }
    objects
}

fn text_rows(names: &[&str]) -> Rows {
    let field = |name: &&str| Field { table: None, name: (*name).to_owned(), kind: Type::Text };
    Rows::new(names.iter().map(field).collect())
}

impl Object<'_> {
    const fn is_table(&self) -> bool {
        matches!(self, Self::Table(_))
    }

    fn keyspace(&self) -> &str {
        match self {
            Self::Keyspace(name, _) => name,
            Self::Table(table) => &table.keyspace,
        }
    }

    fn row(&self) -> [String; 4] {
        let keyspace = quote(self.keyspace());
        match *self {
            Self::Keyspace(name, replication) => {
                [keyspace, "keyspace".into(), quote(name), create_keyspace(name, replication)]
            }
            Self::Table(it) => [keyspace, "table".into(), quote(&it.name), create_table(it)],
        }
    }
}

fn create_keyspace(name: &str, replication: Replication) -> String {
    let options = replication.options().into_iter().map(|(key, value)| {
        let without_package = value.rsplit('.').next().unwrap_or_default();
        format!("'{key}': '{without_package}'")
    });
    format!(
        "CREATE KEYSPACE {} WITH replication = {{{}}} AND durable_writes = true;",
        quote(name),
        join(options)
    )
}

fn create_table(table: &Table) -> String {
    let Layout { partition_key, clustering_key, options, .. } = &*table.layout;
    let name = |column: &Column| quote(&column.name);
    let mut lines: Vec<String> =
        table.layout.columns().map(|(_, it)| format!("{} {}", name(it), it.kind)).collect();
    let mut key = join(partition_key.iter().map(name));
    if partition_key.len() > 1 {
        key = format!("({key})");
    }
    let mut settings = Vec::new();
    if !clustering_key.is_empty() {
        key = format!("{key}, {}", join(clustering_key.iter().map(name)));
        let direction = |column: &Column| if column.is_descending { "DESC" } else { "ASC" };
        let order = clustering_key.iter().map(|it| format!("{} {}", name(it), direction(it)));
        settings.push(format!("CLUSTERING ORDER BY ({})", join(order)));
    }
    if partition_key.len() + clustering_key.len() == 1 {
        lines[0] += " PRIMARY KEY";
    } else {
        lines.push(format!("PRIMARY KEY ({key})"));
    }
    settings.push(format!("comment = '{}'", options.comment.replace('\'', "''")));
    settings.push(format!("default_time_to_live = {}", options.default_time_to_live));
    settings.push(format!("gc_grace_seconds = {}", options.gc_grace_seconds));
    format!(
        "CREATE TABLE {}.{} (\n    {}\n) WITH {};",
        quote(&table.keyspace),
        quote(&table.name),
        lines.join(",\n    "),
        settings.join("\n    AND ")
    )
}

fn join(parts: impl Iterator<Item = String>) -> String {
    parts.collect::<Vec<_>>().join(", ")
}

const COLUMNS: [&str; 4] = ["keyspace_name", "type", "name", "create_statement"];
