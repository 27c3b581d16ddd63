//! A table: its columns and options, and the keys of its partitions.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::take_bytes;
use quorate_partitioning::hash::CassandraMurmur3;
use serde::{Deserialize, Serialize};

use super::TableId;
use crate::cql::{Property, TableDefinition};
use crate::error::{Error, Result, check_limit, invalid, unsupported};
use crate::packed::pack;
use crate::value::Type;

#[derive(PartialEq)]
pub(crate) struct Table {
    pub(crate) id: TableId,
    pub(crate) keyspace: String,
    pub(crate) name: String,
    /// The replication factor. It may be above the number of nodes.
    pub(crate) factor: usize,
    pub(crate) layout: Arc<Layout>,
}

#[derive(Clone, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub(crate) struct Layout {
    pub(crate) partition_key: Vec<Column>,
    pub(crate) clustering_key: Vec<Column>,
    /// Cells refer to these by index, so added columns come last. The first ones are sorted.
    pub(crate) regular: Vec<Column>,
    pub(crate) options: Options,
}

#[derive(Clone, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub(crate) struct Column {
    pub(crate) name: String,
    pub(crate) kind: Type,
    pub(crate) is_descending: bool,
}

#[derive(Clone, Default, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub(crate) struct Options {
    pub(crate) comment: String,
    /// In seconds; 0 for none.
    pub(crate) default_time_to_live: i32,
    pub(crate) gc_grace_seconds: i32,
}

/// The list of a [`Layout`] that has a column, and the index in it.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Place {
    Partition(usize),
    Clustering(usize),
    Regular(usize),
}

impl Table {
    /// Returns a hash of the full name and the type of `column`. It outlives the table's id.
    pub(crate) fn fingerprint(&self, column: &Column) -> i64 {
        CassandraMurmur3::token(&pack(&(&self.keyspace, &self.name, &column.name, &column.kind)))
    }
}

impl Layout {
    pub(crate) fn new(definition: TableDefinition) -> Result<Self> {
        check_limit("columns", definition.columns.len(), Self::COLUMNS_MAX)?;
        if definition.partition_key.is_empty() {
            return Err(invalid("the table has no PRIMARY KEY"));
        }
        let mut columns = BTreeMap::new();
        for column in definition.columns {
            if let Some(twin) = columns.insert(column.name.clone(), column) {
                return Err(invalid(format!("the column {} is defined twice", twin.name)));
            }
        }
        let mut take = |names: &[String]| -> Result<Vec<Column>> {
            let wrong = |name| invalid(format!("the key column {name} is undefined or repeated"));
            names.iter().map(|name| columns.remove(name).ok_or_else(|| wrong(name))).collect()
        };
        let partition_key = take(&definition.partition_key)?;
        let mut clustering_key = take(&definition.clustering_key)?;
        for (index, ordering) in definition.order.iter().enumerate() {
            let column = clustering_key.get_mut(index).filter(|it| it.name == ordering.column);
            let problem = "CLUSTERING ORDER must name the clustering columns in their order";
            column.ok_or_else(|| invalid(problem))?.is_descending = ordering.is_descending;
        }
        let regular = columns.into_values().collect();
        let options = Options::new(definition.properties)?;
        let layout = Self { partition_key, clustering_key, regular, options };
        layout.check_keys()?;
        layout.check_counters(layout.has_counters())?;
        Ok(layout)
    }

    /// Returns the layout after `ALTER TABLE .. ADD`.
    pub(crate) fn add(&self, columns: &[Column], if_not_exists: bool) -> Result<Self> {
        check_limit("columns", columns.len(), Self::COLUMNS_MAX)?;
        let mut layout = self.clone();
        for column in columns {
            if layout.find(&column.name).is_err() {
                layout.regular.push(column.clone());
            } else if !if_not_exists {
                return Err(invalid(format!("the column {} already exists", column.name)));
            }
        }

        check_limit("columns", layout.places().count(), Self::COLUMNS_MAX)?;
        layout.check_counters(self.has_counters())?;
        Ok(layout)
    }

    pub(crate) fn has_counters(&self) -> bool {
        self.regular.iter().any(|column| column.kind == Type::Counter)
    }

    /// Returns the columns in the order of `SELECT *`: the primary key, and the others by name.
    pub(crate) fn columns(&self) -> impl Iterator<Item = (Place, &Column)> {
        let mut columns: Vec<_> = self.places().collect();
        let keys = self.partition_key.len() + self.clustering_key.len();
        columns[keys..].sort_by_key(|(_, column)| &column.name);
        columns.into_iter()
    }

    pub(crate) fn find(&self, name: &str) -> Result<(Place, &Column)> {
        let found = self.places().find(|(_, column)| column.name == name);
        found.ok_or_else(|| invalid(format!("Undefined column name {name}")))
    }

    /// Returns the bytes that drivers hash, after one more column of the partition key.
    pub(crate) fn extend_routing_key(&self, prefix: &[u8], value: &Bytes) -> Bytes {
        if self.partition_key.len() == 1 {
            return value.clone();
        }
        let mut key = BytesMut::from(prefix);
        // The planner refuses a longer key.
        key.put_u16(value.len().try_into().unwrap_or(u16::MAX));
        key.put_slice(value);
        key.put_u8(0);
        key.freeze()
    }

    pub(crate) fn split_routing_key(&self, mut key: Bytes) -> Option<Vec<Bytes>> {
        if self.partition_key.len() == 1 {
            return Some(vec![key]);
        }
        let mut values = Vec::new();
        for _ in &self.partition_key {
            let length = key.try_get_u16().ok()?;
            values.push(take_bytes(&mut key, length.into()).ok()?);
            key.try_get_u8().ok()?;
        }
        Some(values)
    }

    fn places(&self) -> impl Iterator<Item = (Place, &Column)> {
        let partition = (0..).map(Place::Partition).zip(&self.partition_key);
        let clustering = (0..).map(Place::Clustering).zip(&self.clustering_key);
        partition.chain(clustering).chain((0..).map(Place::Regular).zip(&self.regular))
    }

    fn check_keys(&self) -> Result<()> {
        for Column { name, kind, .. } in self.partition_key.iter().chain(&self.clustering_key) {
            if *kind == Type::Counter {
                return Err(invalid(format!("the key column {name} cannot be a counter")));
            }
            if kind.is_multi_cell() {
                return Err(invalid(format!("the key column {name} must be frozen<{kind}>")));
            }
        }
        Ok(())
    }

    fn check_counters(&self, has_counters: bool) -> Result<()> {
        if self.regular.iter().any(|column| (column.kind == Type::Counter) != has_counters) {
            return Err(invalid("counters need a table that has only counters and its key"));
        }
        if has_counters && self.options.default_time_to_live > 0 {
            return Err(invalid("counters take no TTL"));
        }
        Ok(())
    }

    pub(crate) const COLUMNS_MAX: usize = 1024;
}

impl Column {
    pub(crate) fn new(name: &str, kind: Type) -> Self {
        Self { name: name.to_owned(), kind, is_descending: false }
    }
}

impl Options {
    fn new(properties: BTreeMap<String, Property>) -> Result<Self> {
        let mut options = Self { gc_grace_seconds: GRACE_SECONDS, ..Self::default() };
        for (name, property) in properties {
            let seconds = |text: String| {
                let number = text.parse().ok().filter(|it| (0..=TTL_SECONDS_MAX).contains(it));
                let problem = format!("{name} must be from 0 to {TTL_SECONDS_MAX}");
                number.ok_or(Error::Configuration(problem))
            };
            match (name.as_str(), property) {
                ("comment", Property::Single(text)) => options.comment = text,
                ("default_time_to_live", Property::Single(text)) => {
                    options.default_time_to_live = seconds(text)?;
                }
                ("gc_grace_seconds", Property::Single(text)) => {
                    options.gc_grace_seconds = seconds(text)?;
                }
                ("cdc", Property::Single(text)) if text == "false" => {}
                (name, _) if TUNING.contains(&name) => {}
                _ => return Err(unsupported(format!("the table option {name}"))),
            }
        }
        Ok(options)
    }
}

/// 20 years, as in Cassandra.
pub(crate) const TTL_SECONDS_MAX: i32 = 630_720_000;

/// Only a write that arrives this late needs the tombstone. A replica that is down does not.
const GRACE_SECONDS: i32 = 3600;

/// These options tune Cassandra's files and caches. They are ignored, since no result needs them.
const TUNING: &[&str] = &[
    "additional_write_policy",
    "allow_auto_snapshot",
    "bloom_filter_fp_chance",
    "caching",
    "compaction",
    "compression",
    "crc_check_chance",
    "dclocal_read_repair_chance",
    "extensions",
    "incremental_backups",
    "max_index_interval",
    "memtable",
    "memtable_flush_period_in_ms",
    "min_index_interval",
    "read_repair",
    "read_repair_chance",
    "speculative_retry",
];
