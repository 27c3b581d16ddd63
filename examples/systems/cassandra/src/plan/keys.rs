//! Turns a `WHERE` into partition keys and ranges of clustering keys.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::operand::{Markers, Operand};
use crate::cql::{Choices, Condition, Operator, Relation};
use crate::error::{Result, check_limit, invalid, unsupported};
use crate::schema::{Column, Layout, Place};
use crate::value::Value;
use crate::value::sortable::{self, end_of};

pub(crate) struct Keys {
    layout: Arc<Layout>,
    /// The values for each column of the partition key. Empty for a scan.
    partition: Vec<Choices<Operand>>,
    /// The values for the first clustering columns.
    prefix: Vec<Choices<Operand>>,
    /// At most one lower and one upper bound for the next clustering column.
    bounds: Vec<Bound>,
}

pub(super) struct Bound {
    pub(super) operator: Operator,
    pub(super) operand: Operand,
}

impl Keys {
    pub(super) fn new(
        layout: &Arc<Layout>,
        relations: Vec<Relation>,
        markers: &mut Markers,
    ) -> Result<Self> {
        let mut keys = Self {
            layout: Arc::clone(layout),
            partition: Vec::new(),
            prefix: Vec::new(),
            bounds: Vec::new(),
        };
        let mut by_column: BTreeMap<_, Vec<Condition>> = BTreeMap::new();
        for Relation { column, condition } in relations {
            by_column.entry(layout.find(&column)?).or_default().push(condition);
        }
        for ((place, column), conditions) in by_column {
            check_compatible(column, &conditions)?;
            for condition in conditions {
                keys.restrict(place, column, condition, markers)?;
            }
        }
        if !keys.is_scan() {
            keys.require_partitions()?;
        }
        Ok(keys)
    }

    pub(crate) const fn is_scan(&self) -> bool {
        self.partition.is_empty()
    }

    pub(super) fn require_partitions(&self) -> Result<()> {
        require_none(self.layout.partition_key.get(self.partition.len()))
    }

    pub(crate) fn require_rows(&self) -> Result<()> {
        require_none(self.layout.clustering_key.get(self.prefix.len()))
    }

    /// Returns whether the clustering column with this index has a single value.
    pub(super) fn is_fixed(&self, index: usize) -> bool {
        self.prefix.get(index).and_then(single).is_some()
    }

    pub(super) fn routing_markers(&self) -> Option<Vec<usize>> {
        let marker = |choices| match single(choices)? {
            Operand::Marker(index) => Some(*index),
            _ => None,
        };
        self.partition.iter().map(marker).collect()
    }

    /// Returns the routing keys, in the order of their values.
    pub(crate) fn partitions(&self, values: &[Value]) -> Result<Vec<Bytes>> {
        let extend = |key: &[u8], _: &Column, it: &Bytes| self.layout.extend_routing_key(key, it);
        let keys = product(&self.layout.partition_key, &self.partition, values, extend)?;
        if keys.iter().any(Bytes::is_empty) {
            return Err(invalid("the partition key is empty"));
        }
        Ok(keys)
    }

    /// Returns ascending, disjoint ranges. That of a single row starts with its key.
    pub(crate) fn ranges(&self, values: &[Value]) -> Result<Vec<Range<Bytes>>> {
        let columns = &self.layout.clustering_key;
        let extend = |key: &[u8], column: &Column, it: &Bytes| sortable::extend(key, column, it);
        let mut ranges = Vec::new();
        let mut bytes = 0;
        for prefix in product(columns, &self.prefix, values, extend)? {
            let mut range = prefix.clone()..end_of(&prefix);
            for Bound { operator, operand } in &self.bounds {
                let column = &columns[self.prefix.len()];
                let key = extend(&prefix, column, &key_value(operand.evaluate(values)?, column)?);
                let is_start = operator.is_greater != column.is_descending;
                match (is_start, operator.is_inclusive) {
                    (true, true) => range.start = key,
                    (true, false) => range.start = end_of(&key),
                    (false, true) => range.end = end_of(&key),
                    (false, false) => range.end = key,
                }
            }
            bytes += range.start.len().max(range.end.len());
            check_limit("bytes in the keys of a statement", bytes, ALL_KEYS_BYTES_MAX)?;
            ranges.push(range);
        }
        Ok(ranges)
    }

    /// The calls must follow the order of the primary key.
    fn restrict(
        &mut self,
        place: Place,
        column: &Column,
        condition: Condition,
        markers: &mut Markers,
    ) -> Result<()> {
        let next = if self.partition.len() < self.layout.partition_key.len() {
            Place::Partition(self.partition.len())
        } else {
            Place::Clustering(self.prefix.len())
        };
        let name = &column.name;
        match (place, condition) {
            (Place::Regular(_), _) => return Err(unsupported(format!("filtering by {name}"))),
            _ if place != next => {
                let advice = "give values for all key columns before it";
                return Err(unsupported(format!("filtering by {name}; {advice}")));
            }
            (Place::Partition(_), Condition::Compare(..)) => {
                return Err(unsupported(format!("filtering by a range of {name}")));
            }
            (Place::Partition(_), Condition::Among(terms)) => {
                self.partition.push(markers.choices(terms, column, column)?);
            }
            (Place::Clustering(_), Condition::Among(terms)) => {
                self.prefix.push(markers.choices(terms, column, column)?);
            }
            (Place::Clustering(_), Condition::Compare(operator, term)) => {
                self.bounds.push(Bound { operator, operand: markers.operand(term, column)? });
            }
        }
        Ok(())
    }
}

fn check_compatible(column: &Column, conditions: &[Condition]) -> Result<()> {
    match conditions {
        [_] => Ok(()),
        [Condition::Compare(first, _), Condition::Compare(second, _)]
            if first.is_greater != second.is_greater =>
        {
            Ok(())
        }
        _ => Err(invalid(format!("the column {} is restricted twice", column.name))),
    }
}

fn require_none(missing: Option<&Column>) -> Result<()> {
    match missing {
        Some(column) => Err(invalid(format!("the key column {} needs a value", column.name))),
        None => Ok(()),
    }
}

fn single(choices: &Choices<Operand>) -> Option<&Operand> {
    match choices {
        Choices::Listed(operands) if operands.len() == 1 => operands.first(),
        _ => None,
    }
}

/// Returns a key for each combination of the choices.
fn product(
    columns: &[Column],
    choices: &[Choices<Operand>],
    values: &[Value],
    extend: impl Fn(&[u8], &Column, &Bytes) -> Bytes,
) -> Result<Vec<Bytes>> {
    let mut keys = vec![Bytes::new()];
    for (column, choices) in columns.iter().zip(choices) {
        let chosen = evaluate(choices, column, values)?;
        check_limit("keys in a statement", keys.len() * chosen.len(), KEYS_MAX)?;
        let mut bytes = 0;
        for prefix in std::mem::take(&mut keys) {
            for value in &chosen {
                let key = extend(&prefix, column, value);
                check_limit("bytes in a key", key.len(), KEY_BYTES_MAX)?;
                bytes += key.len();
                check_limit("bytes in the keys of a statement", bytes, ALL_KEYS_BYTES_MAX)?;
                keys.push(key);
            }
        }
    }
    Ok(keys)
}

/// Returns the distinct values, in the order of the column.
fn evaluate(choices: &Choices<Operand>, column: &Column, values: &[Value]) -> Result<Vec<Bytes>> {
    let mut sorted = BTreeMap::new();
    for value in choices.evaluate(&column.name, values)? {
        let value = key_value(value, column)?;
        sorted.insert(sortable::extend(&[], column, &value), value);
    }
    Ok(sorted.into_values().collect())
}

pub(super) fn key_value(value: Value, column: &Column) -> Result<Bytes> {
    let Value::Set(bytes) = value else {
        return Err(invalid(format!("the key column {} is null or not set", column.name)));
    };
    check_limit("bytes in a key", bytes.len(), KEY_BYTES_MAX)?;
    Ok(bytes)
}

/// With the id of its table, a key must fit the 64 KiB of a store.
pub(super) const KEY_BYTES_MAX: usize = 65_000;

const KEYS_MAX: usize = 10_000;
const ALL_KEYS_BYTES_MAX: usize = 2 << 20;
