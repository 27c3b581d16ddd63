//! The rows of the system tables, from which drivers learn the ring and the schema.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::NodeId;
use quorate_partitioning::CassandraMurmur3;

use crate::catalog::{Catalog, Keyspace};
use crate::error::{Result, invalid};
use crate::node::Node;
use crate::packed::pack;
use crate::partition::{Cell, Partition};
use crate::plan::Select;
use crate::protocol::CQL_VERSION;
use crate::protocol::notation::collection;
use crate::schema::{Column, DATA_CENTER, Layout, Place, Table};
use crate::uuid::Uuid;
use crate::value::{Value, bigint, inet, int, sortable, text};

/// Values by the name of their column. Missing ones are null.
type Record = BTreeMap<&'static str, Bytes>;

/// Returns the table of `select` as partitions, so that it is queried like any other.
pub(super) fn collect(
    node: &Node,
    select: &Select,
    values: &[Value],
) -> Result<BTreeMap<Bytes, Partition>> {
    let catalog = node.catalog()?;
    let tables = catalog.tables.values();
    let peers = node.ring.nodes().filter(|id| *id != node.id);
    let records: Vec<Record> = match select.table.name.as_str() {
        "local" => member(node, &catalog, node.id).into_iter().collect(),
        "peers" => peers.filter_map(|id| member(node, &catalog, id)).collect(),
        "endpoints" => endpoints(node, &catalog, select, values)?,
        "keyspaces" => catalog.keyspaces.iter().map(|(name, it)| keyspace(name, it)).collect(),
        "tables" => tables.map(|it| table(it)).collect(),
        "columns" => tables
            .flat_map(|table| table.layout.columns().map(|(place, it)| column(table, place, it)))
            .collect(),
        _ => Vec::new(),
    };
    let mut partitions = BTreeMap::new();
    for record in &records {
        insert(&mut partitions, &select.table.layout, record);
    }
    Ok(partitions)
}

fn insert(partitions: &mut BTreeMap<Bytes, Partition>, layout: &Layout, record: &Record) {
    let mut routing_key = Bytes::new();
    let mut row_key = Bytes::new();
    let mut cells = Vec::new();
    for (place, column) in layout.columns() {
        let Some(value) = record.get(column.name.as_str()).cloned() else { continue };
        match place {
            Place::Partition(_) => routing_key = value,
            Place::Clustering(_) => row_key = sortable::extend(&row_key, column, &value),
            Place::Regular(index) => {
                let column = Cell::column_at(index);
                cells.push(Cell { column, timestamp: 0, value: Some(value), ends_at: None });
            }
        }
    }
    partitions.entry(routing_key).or_default().write(row_key, cells);
}

/// Has the columns of both `local` and `peers`.
fn member(node: &Node, catalog: &Catalog, id: NodeId) -> Option<Record> {
    let address = inet(node.address_of(id)?.ip());
    // Drivers wait until all versions agree. A node that is down fetches the schema when it starts.
    let version = node.schema_version_of(id).unwrap_or_else(|| catalog.version.to_bytes());
    Some(Record::from([
        ("key", text("local")),
        ("peer", address.clone()),
        ("broadcast_address", address.clone()),
        ("listen_address", address.clone()),
        ("rpc_address", address),
        ("cluster_name", text(&node.options.cluster_name)),
        ("cql_version", text(CQL_VERSION)),
        ("data_center", text(DATA_CENTER)),
        ("host_id", Uuid::digest(&pack(&(&node.options.cluster_name, id))).to_bytes()),
        ("native_protocol_version", text("4")),
        ("partitioner", text("org.apache.cassandra.dht.Murmur3Partitioner")),
        ("rack", text("rack1")),
        ("release_version", text("4.0.0")),
        ("schema_version", version),
        ("tokens", collection([[text(node.ring.token_of(id))]])),
    ]))
}

/// Stands in for `nodetool getendpoints`: each possible routing key has a row.
fn endpoints(
    node: &Node,
    catalog: &Catalog,
    select: &Select,
    values: &[Value],
) -> Result<Vec<Record>> {
    select.keys.require_rows()?;
    let [name] = &select.keys.partitions(values)?[..] else {
        return Err(invalid("system.endpoints needs exactly one keyspace_name"));
    };
    let factor = catalog.keyspace(&String::from_utf8_lossy(name))?.replication.factor();
    let ranges = select.keys.ranges(values)?;
    let columns = &select.table.layout.clustering_key;
    let keys = ranges.iter().filter_map(|range| sortable::split(&range.start, columns)).flatten();
    let records = keys.map(|key| {
        let replicas = node.ring.replicas(node.ring.store_of(&key, factor));
        let addresses = replicas.into_iter().filter_map(|id| node.address_of(id));
        Record::from([
            ("keyspace_name", name.clone()),
            ("token", bigint(CassandraMurmur3::token(&key))),
            ("key", key),
            ("replicas", collection(addresses.map(|address| [inet(address.ip())]))),
        ])
    });
    Ok(records.collect())
}

fn keyspace(name: &str, keyspace: &Keyspace) -> Record {
    let options = keyspace.replication.options().into_iter();
    Record::from([
        ("keyspace_name", text(name)),
        ("durable_writes", Bytes::from_static(&[1])),
        ("replication", collection(options.map(|(key, value)| [text(key), text(value)]))),
    ])
}

fn table(table: &Table) -> Record {
    let options = &table.layout.options;
    Record::from([
        ("keyspace_name", text(&table.keyspace)),
        ("table_name", text(&table.name)),
        ("comment", text(&options.comment)),
        ("default_time_to_live", int(options.default_time_to_live)),
        ("flags", collection([[text("compound")]])),
        ("gc_grace_seconds", int(options.gc_grace_seconds)),
        ("id", Uuid::digest(&pack(&table.id)).to_bytes()),
    ])
}

fn column(table: &Table, place: Place, column: &Column) -> Record {
    let (kind, position) = match place {
        Place::Partition(index) => ("partition_key", index.try_into().ok()),
        Place::Clustering(index) => ("clustering", index.try_into().ok()),
        Place::Regular(_) => ("regular", None),
    };
    let order = match place {
        Place::Clustering(_) if column.is_descending => "desc",
        Place::Clustering(_) => "asc",
        _ => "none",
    };
    Record::from([
        ("keyspace_name", text(&table.keyspace)),
        ("table_name", text(&table.name)),
        ("column_name", text(&column.name)),
        ("clustering_order", text(order)),
        ("kind", text(kind)),
        ("position", int(position.unwrap_or(-1))),
        ("type", text(&column.kind)),
    ])
}
