//! The plan of an `INSERT`, `UPDATE` or `DELETE`.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::assignment::{Assignment, RowChange};
use super::check::Check;
use super::check_writable;
use super::keys::Keys;
use super::mutations::check_bytes;
use super::operand::{Markers, Operand};
use crate::cql::{self, Action, Choices, Condition, Edit, Guard, Relation};
use crate::error::{Error, Result, invalid};
use crate::partition::Cell;
use crate::schema::{Place, TTL_SECONDS_MAX, Table};
use crate::value::{Type, Value};

pub(crate) struct Write {
    pub(super) keys: Keys,
    pub(super) table: Arc<Table>,
    pub(super) action: Action,
    pub(super) guard: Option<Guard<Check>>,
    pub(super) timestamp: Operand,
    assignments: Vec<Assignment>,
    ttl: Operand,
}

impl Write {
    pub(super) fn new(table: Arc<Table>, write: cql::Write, markers: &mut Markers) -> Result<Self> {
        check_writable(&table.keyspace)?;
        check_repetitions(&write.assignments)?;
        if table.layout.has_counters() {
            check_counting(&write)?;
        }
        markers.table = Some(Arc::clone(&table));
        let cql::Write { action, mut relations, using, .. } = write;

        let mut assignments = Vec::new();
        for cql::Assignment { column: name, edit } in write.assignments {
            match (table.layout.find(&name)?, edit) {
                ((Place::Regular(index), column), edit) => {
                    assignments.push(Assignment::new(index, column, edit, markers)?);
                }
                (_, Edit::Set(term)) if action == Action::Insert => {
                    let condition = Condition::Among(Choices::Listed(vec![term]));
                    relations.push(Relation { column: name, condition });
                }
                _ => return Err(invalid(format!("the key column {name} cannot be changed"))),
            }
        }

        let keys = Keys::new(&table.layout, relations, markers)?;
        keys.require_partitions()?;
        if action != Action::DeleteRows || write.guard.is_some() {
            keys.require_rows()?;
        }

        let guard = match write.guard {
            None => None,
            Some(Guard::Exists) => Some(Guard::Exists),
            Some(Guard::NotExists) => Some(Guard::NotExists),
            Some(Guard::Checks(checks)) => {
                let checks = checks.into_iter().map(|it| Check::new(&table.layout, it, markers));
                Some(Guard::Checks(checks.collect::<Result<_>>()?))
            }
        };

        let has_timestamp = using.timestamp.is_some();
        let timestamp = markers.option(using.timestamp, "[timestamp]", Type::Bigint)?;
        let ttl = markers.option(using.ttl, "[ttl]", Type::Int)?;
        let write = Self { keys, table, action, guard, timestamp, assignments, ttl };
        if has_timestamp {
            write.check_takes_timestamp()?;
        }
        Ok(write)
    }

    pub(crate) const fn is_conditional(&self) -> bool {
        self.guard.is_some()
    }

    pub(super) fn check_takes_timestamp(&self) -> Result<()> {
        if self.is_conditional() {
            return Err(Self::timestamp_with_conditions());
        }
        if self.table.layout.has_counters() {
            return Err(invalid("counters take no timestamp"));
        }
        Ok(())
    }

    pub(super) fn timestamp_with_conditions() -> Error {
        invalid("a write with conditions takes no timestamp")
    }

    pub(super) fn row_change(
        &self,
        values: &[Value],
        timestamp: i64,
        now: u64,
    ) -> Result<RowChange> {
        let expiry = self.ttl_seconds(values)?.map(|seconds| now + seconds);
        let mut change = RowChange::new(timestamp, now, expiry);
        if self.action == Action::Insert {
            change.put(Cell::ROW_MARKER, Bytes::new(), Value::Set(Bytes::new()));
        }
        for assignment in &self.assignments {
            assignment.apply(values, &mut change)?;
            check_bytes(change.bytes)?;
        }
        Ok(change)
    }

    /// Both null and 0 turn the default of the table off.
    fn ttl_seconds(&self, values: &[Value]) -> Result<Option<u64>> {
        if self.ttl.evaluate(values)? == Value::Null {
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

/// A statement may change a column several times, unless it replaces the column.
fn check_repetitions(assignments: &[cql::Assignment]) -> Result<()> {
    let mut replaced = BTreeMap::new();
    for cql::Assignment { column, edit } in assignments {
        let is_replaced = matches!(edit, Edit::Set(_) | Edit::Delete);
        let earlier = replaced.insert(column, is_replaced);
        if earlier.is_some_and(|was_replaced| was_replaced || is_replaced) {
            return Err(invalid(format!("the column {column} is set twice")));
        }
    }
    Ok(())
}

fn check_counting(write: &cql::Write) -> Result<()> {
    if write.action == Action::Insert {
        return Err(invalid("counters take no INSERT; use UPDATE"));
    }
    if write.using.ttl.is_some() {
        return Err(invalid("counters take no TTL"));
    }
    if write.guard.is_some() {
        return Err(invalid("counters take no conditions"));
    }
    Ok(())
}
