//! The changes that a request makes to one partition, and the cells for edits of lists.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use quorate_partitioning::hash::CassandraMurmur3;
use serde::{Deserialize, Serialize};

use crate::error::{Result, check_limit, invalid};
use crate::key::{PartitionKey, ROW_KEY_BYTES_MAX};
use crate::packed::pack;
use crate::partition::{Cell, Partition, Row, VALUE_BYTES_MAX};
use crate::schema::Table;
use crate::uuid::random;
use crate::value::sortable;

pub(crate) struct Mutation {
    pub(crate) table: Arc<Table>,
    pub(crate) routing_key: Bytes,
    pub(crate) cells: Partition,
    pub(crate) edits: Vec<Edit>,
}

/// A change whose cells depend on the present row, or on the time of its execution.
#[derive(Clone, Deserialize, Serialize)]
pub(crate) struct Edit {
    pub(crate) row: Bytes,
    pub(crate) column: u64,
    pub(crate) timestamp: i64,
    /// The second since 1970 in which new elements expire.
    pub(crate) ends_at: Option<u64>,
    pub(crate) kind: EditKind,
}

#[derive(Clone, Deserialize, Serialize)]
pub(crate) enum EditKind {
    Increment(i64),
    Append(Vec<Bytes>),
    Prepend(Vec<Bytes>),
    /// Without a value, this deletes the element.
    SetAt {
        index: i32,
        value: Option<Bytes>,
    },
    /// Deletes all elements with one of these values.
    Discard(Vec<Bytes>),
}

/// Cells for one partition. They are written atomically, and writing them again changes nothing.
#[derive(Clone, Deserialize, Serialize)]
pub(crate) struct Update {
    pub(crate) key: PartitionKey,
    pub(crate) cells: Partition,
}

impl Mutation {
    pub(crate) fn new(table: Arc<Table>, routing_key: Bytes) -> Self {
        Self { table, routing_key, cells: Partition::default(), edits: Vec::new() }
    }
}

impl Edit {
    pub(crate) const fn is_increment(&self) -> bool {
        matches!(self.kind, EditKind::Increment(_))
    }

    pub(crate) const fn reads_list(&self) -> bool {
        matches!(self.kind, EditKind::SetAt { .. } | EditKind::Discard(_))
    }

    fn cells(&self, list: &[Cell], paths: &mut Paths, now: u64) -> Result<Vec<Cell>> {
        let cell = |path, value: Option<&Bytes>| Cell {
            column: self.column,
            path,
            timestamp: self.timestamp,
            value: value.cloned(),
            ends_at: if value.is_some() { self.ends_at } else { Some(now) },
        };
        Ok(match &self.kind {
            // Only a replica can make the cell of a counter.
            EditKind::Increment(_) => Vec::new(),
            EditKind::Append(values) => {
                values.iter().map(|value| cell(paths.after_all(), Some(value))).collect()
            }
            EditKind::Prepend(values) => {
                values.iter().rev().map(|value| cell(paths.before_all(), Some(value))).collect()
            }
            EditKind::SetAt { index, value } => {
                let Some(element) = usize::try_from(*index).ok().and_then(|it| list.get(it)) else {
                    let size = list.len();
                    return Err(invalid(format!("the index {index} is outside a list of {size}")));
                };
                vec![cell(element.path.clone(), value.as_ref())]
            }
            EditKind::Discard(values) => {
                let values: BTreeSet<_> = values.iter().map(Some).collect();
                let discarded = list.iter().filter(|it| values.contains(&it.value.as_ref()));
                discarded.map(|element| cell(element.path.clone(), None)).collect()
            }
        })
    }
}

impl Update {
    pub(crate) fn new(table: &Table, routing_key: Bytes, mut cells: Partition) -> Self {
        cells.narrow_deletions(|range| {
            range.start.len() <= ROW_KEY_BYTES_MAX
                && range.end == sortable::end_of(&range.start)
                && sortable::split(&range.start, &table.layout.clustering_key).is_some()
        });
        Self { key: PartitionKey::new(table.id, routing_key), cells }
    }

    /// Adds the cells for the edits of lists, and checks the size of the result.
    ///
    /// `rows` are the present rows, in ascending order. `micros` orders new elements, which the
    /// timestamp of a client does not, as in Cassandra.
    pub(crate) fn complete(
        &mut self,
        edits: &[Edit],
        rows: &[Row],
        micros: i64,
        now: u64,
    ) -> Result<()> {
        let mut fresh = Paths::new(micros, random());
        let mut repeatable = Paths::repeatable(edits);
        let mut written: BTreeMap<&Bytes, Vec<Cell>> = BTreeMap::new();
        let mut visited = 0;
        for edit in edits {
            let found = rows.binary_search_by(|row| row.key.cmp(&edit.row));
            let list = found.map_or(&[][..], |index| rows[index].column(edit.column));
            if matches!(edit.kind, EditKind::Discard(_)) {
                visited += list.len();
                check_limit("list elements to search", visited, SEARCHED_MAX)?;
            }

            let deleted_at = self.cells.deleted_at(&edit.row, edit.column);
            let overwrites = deleted_at == Some(edit.timestamp.saturating_sub(1));
            let paths = if overwrites { &mut repeatable } else { &mut fresh };
            written.entry(&edit.row).or_default().extend(edit.cells(list, paths, now)?);
        }

        for (row, cells) in written {
            self.cells.write(row.clone(), cells);
        }
        check_limit("bytes written to a partition", self.cells.to_bytes().len(), VALUE_BYTES_MAX)
    }
}

/// Paths for new elements of lists. They move away from the middle as time passes.
///
/// ```text
/// appended    bit 1 | 63 bits of microseconds | bit 0 | 63 random bits, counting up
/// prepended   the same with all bits inverted
/// ```
struct Paths {
    last: u128,
}

impl Paths {
    fn new(micros: i64, nonce: u64) -> Self {
        let time = micros.cast_unsigned() | (1 << 63);
        Self { last: (u128::from(time) << 64) | u128::from(nonce >> 1) }
    }

    /// Drivers repeat the overwrite of a list with the same timestamp, which must not double it.
    fn repeatable(edits: &[Edit]) -> Self {
        let content: Vec<_> = edits.iter().map(|edit| (edit.timestamp, &edit.kind)).collect();
        Self::new(0, CassandraMurmur3::token(&pack(&content)).cast_unsigned())
    }

    fn after_all(&mut self) -> Bytes {
        self.last += 1;
        Bytes::copy_from_slice(&self.last.to_be_bytes())
    }

    fn before_all(&mut self) -> Bytes {
        self.after_all().iter().map(|byte| !byte).collect()
    }
}

/// Each statement of a batch may search the same list, and make a tombstone for each element.
const SEARCHED_MAX: usize = 250_000;
