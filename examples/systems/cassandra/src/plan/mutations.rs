//! Gathers the writes of one request by partition, and checks that they fit together.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::assignment::{ENTRY_BYTES, RowChange};
use super::check::Check;
use super::conditions::Receipt;
use super::{Conditions, Write};
use crate::cql::{Action, BatchKind, Guard};
use crate::error::{Result, check_limit, invalid};
use crate::mutation::{Edit, Mutation};
use crate::partition::{Cell, Deletion};
use crate::schema::TableId;
use crate::value::Value;

pub(crate) struct Mutations {
    /// `None` for a single statement.
    batch: Option<BatchKind>,
    timing: Timing,
    /// The second since 1970 from which TTLs count.
    now: u64,
    /// By table and routing key.
    partitions: BTreeMap<(TableId, Bytes), Gathered>,
    conditions: Conditions,
    checks: usize,
    /// `None` before the first statement.
    has_counters: Option<bool>,
    /// An estimate of the memory. `IN` multiplies the size of a request.
    bytes: usize,
}

#[derive(Clone, Copy)]
pub(crate) enum Timing {
    /// The timestamp of statements without their own.
    At(i64),
    /// Required if any statement has a condition. Paxos adds its timestamp to those of the cells.
    Conditional,
}

pub(crate) enum Writes {
    Plain { mutations: Vec<Mutation>, is_logged: bool },
    Conditional { mutation: Mutation, conditions: Conditions, receipt: Receipt },
}

struct Gathered {
    mutation: Mutation,
    /// By clustering key. They are merged once, since a batch may add to one row many times.
    cells: BTreeMap<Bytes, Vec<Cell>>,
}

impl Mutations {
    pub(crate) fn new(batch: Option<BatchKind>, timing: Timing, now: u64) -> Self {
        Self {
            batch,
            timing,
            now,
            partitions: BTreeMap::new(),
            conditions: Conditions::default(),
            checks: 0,
            has_counters: None,
            bytes: 0,
        }
    }

    pub(crate) fn add(&mut self, write: &Write, values: &[Value]) -> Result<()> {
        self.note_counters(write.table.layout.has_counters())?;
        let timestamp = match (self.timing, write.timestamp.number("timestamp", values)?) {
            (Timing::At(default), own) => own.unwrap_or(default),
            (Timing::Conditional, None) => 0,
            (Timing::Conditional, Some(_)) => return Err(Write::timestamp_with_conditions()),
        };
        let change = write.row_change(values, timestamp, self.now)?;
        let ranges = write.keys.ranges(values)?;
        let routing_keys = write.keys.partitions(values)?;
        if let Some(guard) = &write.guard {
            let ([_], [row]) = (&routing_keys[..], &ranges[..]) else {
                return Err(invalid("a statement with a condition must name exactly one row"));
            };
            self.add_guard(row.start.clone(), guard, values)?;
        }

        // Each edit repeats the key of its row.
        let keys = change.edits.len() + 2;
        let range_bytes =
            ranges.iter().map(|it| change.bytes + keys * it.start.len().max(it.end.len()));
        let partition_bytes = range_bytes.fold(ENTRY_BYTES, usize::saturating_add);
        let bytes = routing_keys.iter().map(|key| partition_bytes.saturating_add(key.len()));
        self.charge(bytes.fold(0, usize::saturating_add))?;

        for routing_key in routing_keys {
            self.add_rows(write, routing_key, &ranges, &change);
        }
        Ok(())
    }

    pub(crate) fn finish(self) -> Result<Writes> {
        let mut mutations = Vec::new();
        for Gathered { mut mutation, cells } in self.partitions.into_values() {
            for (row, cells) in cells {
                mutation.cells.write(row, cells);
            }
            // Increments travel apart from cells, and would race with a deletion in their batch.
            mutation.edits.retain(|edit| {
                !edit.is_increment() || mutation.cells.deleted_at(&edit.row, edit.column).is_none()
            });
            mutations.push(mutation);
        }

        let conditions = self.conditions;
        if conditions.guards.is_empty() {
            let is_logged = self.batch == Some(BatchKind::Logged);
            return Ok(Writes::Plain { mutations, is_logged });
        }

        let Ok([mutation]) = <[Mutation; 1]>::try_from(mutations) else {
            return Err(invalid("a batch with conditions must stay in one partition of one table"));
        };
        let table = Arc::clone(&mutation.table);
        let receipt = conditions.receipt(table, mutation.routing_key.clone(), self.batch.is_some());
        Ok(Writes::Conditional { mutation, conditions, receipt })
    }

    fn note_counters(&mut self, has_counters: bool) -> Result<()> {
        let earlier = self.has_counters.replace(has_counters);
        match self.batch {
            // A replay of the batch log would count twice.
            Some(BatchKind::Logged) if has_counters => {
                Err(invalid("a logged batch cannot change counters; use a counter batch"))
            }
            Some(BatchKind::Counter) if !has_counters => {
                Err(invalid("a counter batch can only change counters"))
            }
            _ if earlier == Some(!has_counters) => {
                Err(invalid("a batch cannot change both counters and other columns"))
            }
            _ => Ok(()),
        }
    }

    fn add_guard(&mut self, row: Bytes, guard: &Guard<Check>, values: &[Value]) -> Result<()> {
        let bound = match guard {
            Guard::Exists => Guard::Exists,
            Guard::NotExists => Guard::NotExists,
            Guard::Checks(checks) => {
                self.checks += checks.len();
                check_limit("conditions on columns", self.checks, CHECKS_MAX)?;
                let mut bound = Vec::new();
                for check in checks {
                    let check = check.bind(values)?;
                    self.charge(check.bytes())?;
                    bound.push(check);
                }
                Guard::Checks(bound)
            }
        };
        self.conditions.guards.push((row, bound));
        Ok(())
    }

    fn add_rows(
        &mut self,
        write: &Write,
        routing_key: Bytes,
        ranges: &[Range<Bytes>],
        change: &RowChange,
    ) {
        let entry = self.partitions.entry((write.table.id, routing_key.clone()));
        let Gathered { mutation, cells } = entry.or_insert_with(|| Gathered {
            mutation: Mutation::new(Arc::clone(&write.table), routing_key),
            cells: BTreeMap::new(),
        });
        // An `ALTER` may fall between two statements, and the result needs all their columns.
        if write.table.layout.regular.len() > mutation.table.layout.regular.len() {
            mutation.table = Arc::clone(&write.table);
        }

        let timestamp = change.timestamp;
        for range in ranges {
            if write.action == Action::DeleteRows {
                mutation.cells.delete(range.clone(), Deletion { timestamp, made_at: self.now });
                continue;
            }

            cells.entry(range.start.clone()).or_default().extend_from_slice(&change.cells);
            for (column, kind) in change.edits.iter().cloned() {
                let row = range.start.clone();
                mutation.edits.push(Edit { row, column, timestamp, ends_at: change.expiry, kind });
            }
        }
    }

    fn charge(&mut self, bytes: usize) -> Result<()> {
        self.bytes = self.bytes.saturating_add(bytes);
        check_bytes(self.bytes)
    }
}

pub(super) fn check_bytes(bytes: usize) -> Result<()> {
    check_limit("bytes in the writes of a request", bytes, BYTES_MAX)
}

const BYTES_MAX: usize = 16 << 20;

/// In one request. Each one may read a whole collection.
const CHECKS_MAX: usize = 1024;
