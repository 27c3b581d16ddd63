//! The conditions of a lightweight transaction, and its result.

use std::collections::BTreeSet;
use std::iter::once;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::check::BoundCheck;
use super::select::Values;
use crate::cql::Guard;
use crate::error::Result;
use crate::partition::Row;
use crate::protocol::{Field, Rows};
use crate::schema::{Column, Layout, Place, Table};
use crate::value::Type;

/// The conditions of one request. They have their types, so a replica needs no schema for them.
#[derive(Clone, Default, Deserialize, Serialize)]
pub(crate) struct Conditions {
    /// By clustering key, in the order of the statements.
    pub(super) guards: Vec<(Bytes, Guard<BoundCheck>)>,
}

/// The form of the result: `[applied]`, and after a failure the values that were found.
pub(crate) struct Receipt {
    table: Arc<Table>,
    routing_key: Bytes,
    columns: Vec<(Place, Column)>,
}

impl Conditions {
    /// Returns the clustering keys of the rows that the conditions read, in ascending order.
    pub(crate) fn rows(&self) -> Vec<Bytes> {
        let keys: BTreeSet<_> = self.guards.iter().map(|(key, _)| key.clone()).collect();
        keys.into_iter().collect()
    }

    /// `rows` are live and ascending, and may include others.
    pub(crate) fn hold(&self, rows: &[Row]) -> Result<bool> {
        for (key, guard) in &self.guards {
            let row = rows.binary_search_by(|row| row.key.cmp(key)).ok().map(|index| &rows[index]);
            let holds = match guard {
                Guard::Exists => row.is_some(),
                Guard::NotExists => row.is_none(),
                Guard::Checks(checks) => all_hold(checks, row)?,
            };
            if !holds {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub(super) fn receipt(&self, table: Arc<Table>, routing_key: Bytes, is_batch: bool) -> Receipt {
        Receipt { columns: self.shown_columns(&table.layout, is_batch), table, routing_key }
    }

    fn shown_columns(&self, layout: &Layout, is_batch: bool) -> Vec<(Place, Column)> {
        let all = || layout.columns().map(|(place, column)| (place, column.clone()));
        let mut columns = Vec::new();
        if is_batch {
            // The primary key tells the rows apart.
            columns.extend(all().take_while(|(place, _)| !matches!(place, Place::Regular(_))));
        }

        for (_, guard) in &self.guards {
            let Guard::Checks(checks) = guard else { return all().collect() };
            for BoundCheck { subject, .. } in checks {
                let place = Place::Regular(subject.index.into());
                if columns.iter().all(|(shown, _)| *shown != place) {
                    columns.push((place, subject.column.clone()));
                }
            }
        }
        columns
    }
}

impl Receipt {
    /// `found` are the rows of the conditions, before the write.
    pub(crate) fn fill(&self, is_applied: bool, found: &[Row]) -> Result<Rows> {
        let applied = Column::new("[applied]", Type::Boolean);
        let flag = Some(Bytes::from(vec![u8::from(is_applied)]));
        let field = |column: &Column| Field {
            table: Some(Arc::clone(&self.table)),
            name: column.name.clone(),
            kind: column.kind.clone(),
        };
        if is_applied || found.is_empty() {
            let mut result = Rows::new([field(&applied)].into());
            result.push([flag])?;
            return Ok(result);
        }

        let columns = once(&applied).chain(self.columns.iter().map(|(_, column)| column));
        let mut result = Rows::new(columns.map(field).collect());
        for row in found {
            let values = Values::new(&self.table.layout, &self.routing_key, row)?;
            let mut shown = vec![flag.clone()];
            for (place, _) in &self.columns {
                shown.push(values.at(*place)?);
            }
            result.push(shown)?;
        }
        Ok(result)
    }
}

fn all_hold(checks: &[BoundCheck], row: Option<&Row>) -> Result<bool> {
    for check in checks {
        if !check.holds(row)? {
            return Ok(false);
        }
    }
    Ok(true)
}
