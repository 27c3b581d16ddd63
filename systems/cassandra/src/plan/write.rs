//! The plan of an `INSERT`, `UPDATE` or `DELETE`, and the cells that it writes.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::check_writable;
use super::keys::Keys;
use super::operand::{Markers, Operand};
use crate::cql::{self, Action, Choices, Condition, Relation};
use crate::error::{Result, check_limit, invalid, unsupported};
use crate::partition::{Cell, Deletion, PARTITION_BYTES_MAX, Partition};
use crate::schema::{Place, TTL_SECONDS_MAX, Table};
use crate::value::{Type, Value};

pub(crate) struct Write {
    pub(super) keys: Keys,
    table: Arc<Table>,
    deletes_rows: bool,
    /// By the column of their cell.
    assignments: BTreeMap<u64, Operand>,
    timestamp: Operand,
    ttl: Operand,
}

/// The writes of one request, gathered by partition.
pub(crate) struct Mutations {
    /// For statements without their own.
    timestamp: i64,
    /// The second since 1970 from which TTLs count.
    now: u64,
    /// By the key in the store.
    partitions: BTreeMap<Bytes, Mutation<Partition>>,
    /// An estimate of the memory. `IN` multiplies the size of a request.
    bytes: usize,
}

/// The changes of one partition, which are atomic.
pub(crate) struct Mutation<T = Bytes> {
    pub(crate) table: Arc<Table>,
    pub(crate) routing_key: Bytes,
    pub(crate) cells: T,
}

impl Write {
    pub(super) fn new(table: Arc<Table>, write: cql::Write, markers: &mut Markers) -> Result<Self> {
        check_writable(&table.keyspace)?;
        markers.table = Some(Arc::clone(&table));
        let mut relations = write.relations;
        let mut assignments = BTreeMap::new();
        if write.action == Action::Insert {
            assignments.insert(Cell::ROW_MARKER, Operand::Constant(Value::Set(Bytes::new())));
        }
        for assignment in write.assignments {
            let name = assignment.column;
            match table.layout.find(&name)? {
                (Place::Regular(index), column) => {
                    let operand = markers.operand(assignment.term, column)?;
                    let earlier = assignments.insert(Cell::column_at(index), operand);
                    if earlier.is_some() {
                        return Err(invalid(format!("the column {name} is set twice")));
                    }
                }
                _ if write.action == Action::Insert => {
                    let condition = Condition::Among(Choices::Listed(vec![assignment.term]));
                    relations.push(Relation { column: name, condition });
                }
                _ => return Err(invalid(format!("the key column {name} cannot be changed"))),
            }
        }
        let keys = Keys::new(&table.layout, relations, markers)?;
        keys.require_partitions()?;
        let deletes_rows = write.action == Action::DeleteRows;
        if !deletes_rows {
            keys.require_rows()?;
        }
        let timestamp = markers.option(write.using.timestamp, "[timestamp]", Type::Bigint)?;
        let ttl = markers.option(write.using.ttl, "[ttl]", Type::Int)?;
        Ok(Self { keys, table, deletes_rows, assignments, timestamp, ttl })
    }

    fn cells(&self, values: &[Value], timestamp: i64, now: u64) -> Result<Vec<Cell>> {
        let expiry = self.ttl_seconds(values)?.map(|seconds| now + seconds);
        let mut cells = Vec::new();
        for (&column, operand) in &self.assignments {
            let value = match operand.evaluate(values) {
                Value::Set(bytes) => Some(bytes),
                Value::Null => None,
                Value::Unset => continue,
            };
            let ends_at = if value.is_some() { expiry } else { Some(now) };
            cells.push(Cell { column, timestamp, value, ends_at });
        }
        Ok(cells)
    }

    /// Both null and 0 turn the default of the table off.
    fn ttl_seconds(&self, values: &[Value]) -> Result<Option<u64>> {
        if self.ttl.evaluate(values) == Value::Null {
            return Ok(None);
        }
        let default = self.table.layout.options.default_time_to_live.into();
        let ttl = self.ttl.number("TTL", values)?.unwrap_or(default);
        if !(0..=TTL_SECONDS_MAX.into()).contains(&ttl) {
            return Err(invalid(format!("the TTL {ttl} is not from 0 to {TTL_SECONDS_MAX}")));
        }
        Ok((ttl > 0).then_some(ttl.unsigned_abs()))
    }
}

impl Mutations {
    pub(crate) const fn new(timestamp: i64, now: u64) -> Self {
        Self { timestamp, now, partitions: BTreeMap::new(), bytes: 0 }
    }

    pub(crate) fn add(&mut self, write: &Write, values: &[Value]) -> Result<()> {
        let timestamp = write.timestamp.number("timestamp", values)?.unwrap_or(self.timestamp);
        let cells = write.cells(values, timestamp, self.now)?;
        let cell_bytes = |cell: &Cell| ENTRY_BYTES + cell.value.as_ref().map_or(0, Bytes::len);
        let row_bytes = ENTRY_BYTES + cells.iter().map(cell_bytes).sum::<usize>();
        let ranges = write.keys.ranges(values)?;
        let range_bytes = ranges.iter().map(|it| row_bytes + it.start.len() + it.end.len());
        let partition_bytes = range_bytes.fold(ENTRY_BYTES, usize::saturating_add);
        let routing_keys = write.keys.partitions(values)?;
        for key in &routing_keys {
            self.bytes = self.bytes.saturating_add(partition_bytes).saturating_add(key.len());
        }
        check_limit("bytes in the writes of a request", self.bytes, BYTES_MAX)?;

        for routing_key in routing_keys {
            let entry = self.partitions.entry(write.table.id.store_key(&routing_key));
            let table = Arc::clone(&write.table);
            let mutation = entry.or_insert_with(|| Mutation {
                table,
                routing_key,
                cells: Partition::default(),
            });
            for range in &ranges {
                if write.deletes_rows {
                    mutation.cells.delete(range.clone(), Deletion { timestamp, made_at: self.now });
                } else {
                    mutation.cells.write(range.start.clone(), cells.clone());
                }
            }
        }
        Ok(())
    }

    /// Encodes the cells. `is_logged` demands that all of them are written, or none.
    pub(crate) fn finish(self, is_logged: bool) -> Result<Vec<Mutation>> {
        if is_logged && self.partitions.len() > 1 {
            return Err(unsupported("logged batches over several partitions; use an unlogged one"));
        }
        let mut encoded = Vec::new();
        for Mutation { table, routing_key, cells } in self.partitions.into_values() {
            if !cells.is_empty() {
                let cells = cells.to_bytes();
                check_limit("bytes in a partition", cells.len(), PARTITION_BYTES_MAX)?;
                encoded.push(Mutation { table, routing_key, cells });
            }
        }
        Ok(encoded)
    }
}

/// About the memory of a cell or a row, beside its bytes.
const ENTRY_BYTES: usize = 64;
const BYTES_MAX: usize = 16 << 20;
