//! The rows of the system tables, from which drivers learn the ring and the schema.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_core::NodeId;
use quorate_partitioning::hash::CassandraMurmur3;

use crate::catalog::{Catalog, Keyspace};
use crate::error::{Result, invalid};
use crate::metadata::{Metadata, Phase};
use crate::node::Node;
use crate::packed::pack;
use crate::partition::{Cell, Partition};
use crate::plan::Select;
use crate::protocol::CQL_VERSION;
use crate::protocol::notation::collection;
use crate::ring::place;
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
    let metadata = node.metadata()?;
    let peers = metadata.members_that(Phase::is_in_ring).into_iter().filter(|id| *id != node.id);
    let records: Vec<Record> = match select.table.name.as_str() {
        "local" => member(node, &metadata, &catalog, node.id).into_iter().collect(),
        "peers" => peers.filter_map(|id| member(node, &metadata, &catalog, id)).collect(),
        "endpoints" => endpoints(&metadata, &catalog, select, values)?,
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
                let path = Bytes::new();
                cells.push(Cell { column, path, timestamp: 0, value: Some(value), ends_at: None });
            }
        }
    }
    partitions.entry(routing_key).or_default().write(row_key, cells);
}

/// Has the columns of both `local` and `peers`.
fn member(node: &Node, metadata: &Metadata, catalog: &Catalog, id: NodeId) -> Option<Record> {
    let member = metadata.members.get(&id)?;
    let address = inet(if id == node.id { node.address } else { member.addresses.clients }.ip());
    let tokens: BTreeSet<Bytes> = metadata.ring.tokens(member.slot).map(text).collect();

    // Drivers wait until all versions agree. A node that is down fetches the schema when it starts.
    let version = node.read_card(id, |card| card.schema_version).flatten();
    let version = version.filter(|_| node.is_up(id)).unwrap_or(catalog.version).to_bytes();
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
        ("tokens", collection(tokens.into_iter().map(|token| [token]))),
    ]))
}

/// Stands in for `nodetool getendpoints`: each possible routing key has a row.
fn endpoints(
    metadata: &Metadata,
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
    let placement = metadata.ranges(factor)?;
    let records = keys.map(|key| {
        let token = CassandraMurmur3::token(&key);
        let position = Bytes::copy_from_slice(&place(token).to_be_bytes());
        let replicas = placement.range(..=position).next_back().into_iter().flat_map(|(_, it)| it);
        let addresses = replicas.map(|id| metadata.members[id].addresses.clients);
        Record::from([
            ("keyspace_name", name.clone()),
            ("token", bigint(token)),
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
    let flags: &[_] =
        if table.layout.has_counters() { &["compound", "counter"] } else { &["compound"] };
    Record::from([
        ("keyspace_name", text(&table.keyspace)),
        ("table_name", text(&table.name)),
        ("comment", text(&options.comment)),
        ("default_time_to_live", int(options.default_time_to_live)),
        ("flags", collection(flags.iter().map(|flag| [text(flag)]))),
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
