//! The columns of the system tables.

use std::sync::Arc;

use crate::schema::{Column, Layout, Options, Table, TableId};
use crate::value::Type;

pub(crate) fn is_system(keyspace: &str) -> bool {
    matches!(keyspace, "system" | "system_schema" | "system_virtual_schema")
}

pub(super) fn tables() -> Vec<Table> {
    let node = "data_center host_id rack release_version rpc_address schema_version tokens";
    let local = "broadcast_address cluster_name cql_version listen_address \
        native_protocol_version partitioner";
    let of_schema = |name, clustering_key: &str, regular| {
        table("system_schema", name, &format!("keyspace_name {clustering_key}"), regular)
    };
    let mut tables = vec![
        table("system", "local", "key", &format!("{node} {local}")),
        table("system", "peers", "peer", &format!("{node} preferred_ip")),
        table("system", "endpoints", "keyspace_name key", "replicas token"),
        of_schema("keyspaces", "", "durable_writes replication"),
        of_schema("tables", "table_name", "comment default_time_to_live flags gc_grace_seconds id"),
        of_schema("columns", "table_name column_name", "clustering_order kind position type"),
        of_schema("types", "type_name", "field_names field_types"),
        of_schema("functions", "function_name", "argument_names argument_types body return_type"),
        of_schema("aggregates", "aggregate_name", "argument_types return_type"),
        of_schema("triggers", "table_name trigger_name", "options"),
        of_schema("indexes", "table_name index_name", "kind options"),
        of_schema("views", "view_name", "base_table_name"),
    ];
    for (table, id) in tables.iter_mut().zip(TableId::FIRST_SYSTEM.0..) {
        table.id = TableId(id);
    }
    tables
}

/// The first column of `primary_key` is the partition key.
fn table(keyspace: &str, name: &str, primary_key: &str, regular: &str) -> Table {
    let columns = |names: &str| -> Vec<Column> {
        names.split_whitespace().map(|it| Column::new(it, column_type(name, it))).collect()
    };
    let mut partition_key = columns(primary_key);
    let clustering_key = partition_key.split_off(1);
    let mut regular = columns(regular);
    regular.sort();
    let layout = Layout { partition_key, clustering_key, regular, options: Options::default() };
    Table {
        id: TableId::FIRST_SYSTEM,
        keyspace: keyspace.to_owned(),
        name: name.to_owned(),
        factor: 1,
        layout: Arc::new(layout),
    }
}

fn column_type(table: &str, column: &str) -> Type {
    match column {
        "key" if table == "endpoints" => Type::Blob,
        "host_id" | "id" | "schema_version" => Type::Uuid,
        "broadcast_address" | "listen_address" | "peer" | "preferred_ip" | "rpc_address" => {
            Type::Inet
        }
        "default_time_to_live" | "gc_grace_seconds" | "position" => Type::Int,
        "token" => Type::Bigint,
        "durable_writes" => Type::Boolean,
        "flags" | "tokens" => Type::Set(Type::Text.into()).frozen(),
        "options" | "replication" => Type::Map(Type::Text.into(), Type::Text.into()).frozen(),
        "replicas" => Type::List(Type::Inet.into()).frozen(),
        "argument_names" | "argument_types" | "field_names" | "field_types" => {
            Type::List(Type::Text.into()).frozen()
        }
        _ => Type::Text,
    }
}
