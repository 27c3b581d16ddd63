//! Secondary indexes, and their entries.
//!
//! An index has an id like a table, so its entries usually lie in other ranges than the rows. The
//! key of an entry has the indexed columns, each after a byte that is 1 for null and otherwise 0.
//! The value is the primary key of the row.
//!
//! Unless the index is unique and no column is null, the key ends with the primary key too. Two
//! transactions that store one unique value therefore write the same key, which is a conflict at
//! every level of isolation.

use bytes::Bytes;

use super::{Table, key};
use crate::error::{Code, Error, Result};
use crate::value::Value;

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Index {
    /// Never used again, and different from the ids of all tables.
    pub(crate) id: u32,
    pub(crate) name: String,
    /// Positions in the table.
    pub(crate) columns: Vec<usize>,
    pub(crate) kind: IndexKind,
}

/// The numbers are stored.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum IndexKind {
    Plain = 0,
    Unique = 1,
    /// `UNIQUE` in `CREATE TABLE`, which `DROP INDEX` cannot remove.
    Constraint = 2,
}

impl Index {
    pub(crate) fn is_unique(&self) -> bool {
        self.kind != IndexKind::Plain
    }

    /// Returns whether no other row may have the values of `row`. Nulls differ from each other.
    pub(crate) fn constrains(&self, row: &[Value]) -> bool {
        self.is_unique() && self.columns.iter().all(|column| !row[*column].is_null())
    }
}

impl Table {
    /// Returns the key of the entry for `row`, which is stored at `row_key`.
    pub(crate) fn entry_of(&self, index: &Index, row: &[Value], row_key: &[u8]) -> Result<Bytes> {
        let mut entry = key::rows(index.id);
        for column in &index.columns {
            if row[*column].is_null() {
                entry.push(NULL);
            } else {
                entry.push(PRESENT);
                key::put(&mut entry, &self.comparable(row, *column));
                check_length(&entry, index)?;
            }
        }
        if !index.constrains(row) {
            entry.extend(entry_value(row_key));
        }
        check_length(&entry, index)?;
        Ok(entry.into())
    }

    /// Returns the key of the entry that only `row` may have, if `index` constrains it.
    pub(crate) fn unique_entry_of(&self, index: &Index, row: &[Value]) -> Result<Option<Bytes>> {
        index.constrains(row).then(|| self.entry_of(index, row, &[])).transpose()
    }

    /// Returns the key of the row that the value of an entry refers to.
    pub(crate) fn row_key(&self, entry_value: &[u8]) -> Bytes {
        [&key::rows(self.id), entry_value].concat().into()
    }
}

pub(crate) fn entry_value(row_key: &[u8]) -> &[u8] {
    &row_key[key::PREFIX_BYTES..]
}

pub(crate) fn missing_row() -> Error {
    Code::DataCorrupted.error("an index has an entry for a row that does not exist")
}

fn check_length(entry: &[u8], index: &Index) -> Result<()> {
    if entry.len() > key::BYTES_MAX {
        let message =
            format!("an entry of \"{}\" has more than {} bytes", index.name, key::BYTES_MAX);
        return Err(Code::LimitExceeded.error(message));
    }
    Ok(())
}

pub(crate) const PRESENT: u8 = 0;
pub(super) const NULL: u8 = 1;
