//! Foreign keys, and the keys that they refer to.

use bytes::Bytes;

use super::Table;
use crate::error::{Error, Result};
use crate::value::Value;

/// Belongs to the child, which is the table that refers to another one or to itself.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct ForeignKey {
    pub(crate) name: String,
    pub(crate) columns: Vec<usize>,
    pub(crate) parent: String,
    /// In some order, these are the primary key or a unique index of the parent.
    pub(crate) parent_columns: Vec<usize>,
}

impl Table {
    /// Returns the values of `columns`. With a null among them, they refer to nothing.
    pub(crate) fn reference(&self, row: &[Value], columns: &[usize]) -> Option<Vec<Value>> {
        let values = columns.iter().map(|column| self.comparable(row, *column));
        values.map(|value| Some(value).filter(|it| !it.is_null())).collect()
    }

    /// Returns the key that exists exactly if a row has `values` in the unique `columns`.
    pub(crate) fn referenced_key(&self, columns: &[usize], values: &[Value]) -> Result<Bytes> {
        let mut row = vec![Value::Null; self.columns.len()];
        for (column, value) in columns.iter().zip(values) {
            *row.get_mut(*column).ok_or_else(corrupted)? = value.clone();
        }
        if is_permutation(&self.key, columns) {
            return self.key_of(&row);
        }
        let mut indexes = self.indexes.iter();
        let index = indexes.find(|it| it.is_unique() && is_permutation(&it.columns, columns));
        self.entry_of(index.ok_or_else(corrupted)?, &row, &[])
    }

    /// Returns whether a foreign key may refer to `columns`.
    pub(crate) fn has_unique_key(&self, columns: &[usize]) -> bool {
        let indexes = self.indexes.iter().filter(|index| index.is_unique());
        let mut keys = indexes.map(|index| &index.columns).chain([&self.key]);
        keys.any(|key| is_permutation(key, columns))
    }

    pub(crate) fn foreign_keys_to<'a>(&'a self, parent: &Self) -> Vec<&'a ForeignKey> {
        self.foreign_keys.iter().filter(|key| key.parent == parent.name).collect()
    }
}

/// `distinct` has no column twice.
fn is_permutation(columns: &[usize], distinct: &[usize]) -> bool {
    columns.len() == distinct.len() && distinct.iter().all(|column| columns.contains(column))
}

fn corrupted() -> Error {
    Error::corrupted("foreign key")
}
