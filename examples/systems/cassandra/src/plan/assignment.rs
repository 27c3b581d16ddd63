//! The change of one column, and the cells that it writes.

use bytes::{Buf as _, Bytes};

use super::operand::{Markers, Operand};
use crate::cql::{Edit, Term};
use crate::error::{Result, invalid};
use crate::mutation::EditKind;
use crate::partition::Cell;
use crate::schema::Column;
use crate::value::{Type, Value, collection, sortable};

pub(super) struct Assignment {
    /// The number of the column in its cells.
    number: u64,
    column: Column,
    edit: Edit<Operand>,
}

/// The changes that one statement makes in each of its rows.
pub(super) struct RowChange {
    pub(super) timestamp: i64,
    /// The second since 1970.
    now: u64,
    pub(super) expiry: Option<u64>,
    pub(super) cells: Vec<Cell>,
    /// The changes of lists and counters, by the number of their column.
    pub(super) edits: Vec<(u64, EditKind)>,
    /// An estimate of the memory.
    pub(super) bytes: usize,
}

impl Assignment {
    /// `index` is that of `column` among the regular columns.
    pub(super) fn new(
        index: usize,
        column: &Column,
        edit: Edit<Term>,
        markers: &mut Markers,
    ) -> Result<Self> {
        let Column { name, kind, .. } = column;
        let edit = match (edit, kind) {
            (Edit::Delete, _) => Edit::Delete,
            (Edit::Set(_), Type::Counter) => {
                return Err(invalid(format!("a counter cannot be set; use {name} = {name} + 1")));
            }
            (Edit::Set(term), _) => Edit::Set(markers.operand(term, column)?),
            (Edit::Add(term), Type::Counter | Type::List(_) | Type::Set(_) | Type::Map(..)) => {
                Edit::Add(markers.operand(term, column)?)
            }
            (Edit::Subtract(term), Type::Counter | Type::List(_) | Type::Set(_)) => {
                Edit::Subtract(markers.operand(term, column)?)
            }
            (Edit::Subtract(term), Type::Map(key, _)) => {
                let keys = Column::new(name, Type::Set(key.clone()));
                Edit::Subtract(markers.derived(term, &keys, column)?)
            }
            (Edit::Prepend(term), Type::List(_)) => Edit::Prepend(markers.operand(term, column)?),
            (Edit::SetElement { key, value }, Type::List(_) | Type::Map(..)) => Edit::SetElement {
                key: markers.derived(key, &column.subscript()?, column)?,
                value: markers.derived(value, &column.element()?, column)?,
            },
            (Edit::DeleteElement(key), Type::List(_) | Type::Set(_) | Type::Map(..)) => {
                Edit::DeleteElement(markers.derived(key, &column.subscript()?, column)?)
            }
            _ => {
                return Err(invalid(format!("this operation does not apply to the {kind} {name}")));
            }
        };
        Ok(Self { number: Cell::column_at(index), column: column.clone(), edit })
    }

    pub(super) fn apply(&self, values: &[Value], change: &mut RowChange) -> Result<()> {
        match &self.edit {
            Edit::Delete => change.put(self.number, Bytes::new(), Value::Null),
            Edit::Set(operand) => self.set(operand.evaluate(values)?, change)?,
            Edit::Add(operand) | Edit::Subtract(operand) if self.column.kind == Type::Counter => {
                if let Some(amount) = operand.number("change of a counter", values)? {
                    self.count(amount, change)?;
                }
            }
            Edit::Add(operand) => self.add(items(&operand.evaluate(values)?), change),
            Edit::Subtract(operand) => self.remove(items(&operand.evaluate(values)?), change),
            Edit::Prepend(operand) => {
                change.edit_list(self.number, items(&operand.evaluate(values)?), EditKind::Prepend);
            }
            Edit::SetElement { key, value } => {
                self.set_element(key.evaluate(values)?, value.evaluate(values)?, change)?;
            }
            Edit::DeleteElement(key) => {
                self.set_element(key.evaluate(values)?, Value::Null, change)?;
            }
        }
        Ok(())
    }

    fn set(&self, value: Value, change: &mut RowChange) -> Result<()> {
        if !self.column.kind.is_multi_cell() {
            change.put(self.number, Bytes::new(), value);
        } else if value != Value::Unset {
            change.clear(self.number)?;
            self.add(items(&value), change);
        }
        Ok(())
    }

    fn count(&self, amount: i64, change: &mut RowChange) -> Result<()> {
        let step =
            if let Edit::Subtract(_) = self.edit { amount.checked_neg() } else { Some(amount) };
        let step = step.ok_or_else(|| invalid(format!("{amount} is too small to subtract")))?;
        change.edit(self.number, EditKind::Increment(step), 0);
        Ok(())
    }

    fn add(&self, items: Vec<Bytes>, change: &mut RowChange) {
        let Some(key_type) = self.key_type() else {
            return change.edit_list(self.number, items, EditKind::Append);
        };
        for element in items.chunks(self.column.kind.item_types().len()) {
            // A set is a map with empty values.
            let value = element.get(1).cloned().unwrap_or_default();
            change.put(self.number, sortable::encode(key_type, &element[0]), Value::Set(value));
        }
    }

    fn remove(&self, items: Vec<Bytes>, change: &mut RowChange) {
        let Some(key_type) = self.key_type() else {
            return change.edit_list(self.number, items, EditKind::Discard);
        };
        for key in items {
            change.put(self.number, sortable::encode(key_type, &key), Value::Null);
        }
    }

    fn set_element(&self, key: Value, value: Value, change: &mut RowChange) -> Result<()> {
        let mut key = self.column.check_subscript(key)?;
        if let Some(key_type) = self.key_type() {
            change.put(self.number, sortable::encode(key_type, &key), value);
        } else if value != Value::Unset {
            let index = key.try_get_i32()?;
            let value = value.into_bytes();
            let bytes = value.as_ref().map_or(0, Bytes::len);
            change.edit(self.number, EditKind::SetAt { index, value }, bytes);
        }
        Ok(())
    }

    /// Returns the type of the paths in a set or a map. Those in a list are times.
    fn key_type(&self) -> Option<&Type> {
        match &self.column.kind {
            Type::Set(key) | Type::Map(key, _) => Some(key),
            _ => None,
        }
    }
}

impl RowChange {
    pub(super) const fn new(timestamp: i64, now: u64, expiry: Option<u64>) -> Self {
        Self { timestamp, now, expiry, cells: Vec::new(), edits: Vec::new(), bytes: ENTRY_BYTES }
    }

    pub(super) fn put(&mut self, column: u64, path: Bytes, value: Value) {
        let value = match value {
            Value::Set(bytes) => Some(bytes),
            Value::Null => None,
            Value::Unset => return,
        };
        let ends_at = if value.is_some() { self.expiry } else { Some(self.now) };
        self.push(Cell { column, path, timestamp: self.timestamp, value, ends_at });
    }

    /// Deletes the older elements of a collection. A tombstone with the timestamp of the statement
    /// would also delete the new ones.
    fn clear(&mut self, column: u64) -> Result<()> {
        let timestamp = self.timestamp.checked_sub(1);
        let timestamp = timestamp.ok_or_else(|| invalid("the timestamp is too small"))?;
        let ends_at = Some(self.now);
        self.push(Cell { column, path: Bytes::new(), timestamp, value: None, ends_at });
        Ok(())
    }

    fn push(&mut self, cell: Cell) {
        self.bytes += ENTRY_BYTES + cell.path.len() + cell.value.as_ref().map_or(0, Bytes::len);
        self.cells.push(cell);
    }

    fn edit_list(&mut self, column: u64, items: Vec<Bytes>, kind: fn(Vec<Bytes>) -> EditKind) {
        if !items.is_empty() {
            let bytes = items.iter().map(|item| ENTRY_BYTES + item.len()).sum();
            self.edit(column, kind(items), bytes);
        }
    }

    fn edit(&mut self, column: u64, kind: EditKind, bytes: usize) {
        self.bytes += ENTRY_BYTES + bytes;
        self.edits.push((column, kind));
    }
}

/// Null counts as an empty collection.
fn items(value: &Value) -> Vec<Bytes> {
    match value {
        Value::Set(bytes) => collection::items(bytes).collect(),
        Value::Null | Value::Unset => Vec::new(),
    }
}

/// About the memory of a cell or a row, beside its bytes.
pub(super) const ENTRY_BYTES: usize = 64;
