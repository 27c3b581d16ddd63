//! Runs `INSERT`, `UPDATE` and `DELETE`, checks the constraints of each row, and keeps the indexes.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::scan::{Found, Scan};
use super::select::{hold, project};
use super::{References, ResultSet};
use crate::error::{Code, Result};
use crate::expr::{Expr, satisfies};
use crate::plan::{Arbiters, Change, Draw, Insertion, Resolution, Setter};
use crate::table::index::{entry_value, missing_row};
use crate::table::{Index, Table};
use crate::transaction::{FETCH_KEYS_MAX, Transaction};
use crate::value::{Value, check_size, row_bytes};

/// The writes of one statement to one table, which ends with [`finish`](Self::finish).
pub(crate) struct Writer<'a> {
    pub(super) transaction: &'a mut Transaction,
    table: &'a Table,
    /// The keys that an upsert has written. It may not change them a second time.
    written: BTreeSet<Bytes>,
    pub(crate) references: References,
}

impl<'a> Writer<'a> {
    pub(crate) fn new(transaction: &'a mut Transaction, table: &'a Table) -> Result<Self> {
        transaction.pin_definition(&table.name)?;
        let references = References::new(table, &transaction.node.memory);
        Ok(Self { transaction, table, written: BTreeSet::new(), references })
    }

    /// Checks the foreign keys. Until now, rows could refer to later rows of the statement.
    pub(crate) async fn finish(self) -> Result<()> {
        if self.references.is_empty() {
            return Ok(());
        }
        Box::pin(self.references.check(self.transaction, self.table)).await
    }

    /// Inserts at most [`FETCH_KEYS_MAX`] rows, whose keys must be new.
    pub(crate) async fn insert_batch(&mut self, rows: Vec<Vec<Value>>) -> Result<()> {
        self.fetch_keys_of(&rows).await?;
        for row in rows {
            self.transaction.spend(row.len() + WRITE_EFFORT).await;
            self.insert(row, &Resolution::Fail, &Arbiters::KEY).await?;
        }
        Ok(())
    }

    /// Fills the serial `column` of `rows` from its sequence.
    pub(crate) async fn number(&self, rows: Vec<&mut Vec<Value>>, column: usize) -> Result<()> {
        if rows.is_empty() {
            return Ok(());
        }
        // The future is large, and most statements do not need it.
        let drawing = self.transaction.node.draw(&self.table.columns[column], rows.len());
        for (row, number) in rows.into_iter().zip(Box::pin(drawing).await?..) {
            row[column] = Value::Integer(number);
        }
        Ok(())
    }

    /// Returns the number of rows that were inserted or updated.
    pub(super) async fn insert_all(
        &mut self,
        insertion: &Insertion,
        weight: usize,
        result: &mut ResultSet,
    ) -> Result<usize> {
        let Insertion { resolution, arbiters, returning, .. } = insertion;
        // Without these clauses, the weight is that of the values, which are already computed.
        let evaluates = matches!(resolution, Resolution::Update { .. }) || !returning.is_empty();
        let effort = WRITE_EFFORT + if evaluates { weight } else { self.table.columns.len() };
        let mut count = 0;
        for (number, batch) in insertion.rows.chunks(FETCH_KEYS_MAX).enumerate() {
            let mut rows: Vec<_> = batch.iter().map(|values| insertion.complete(values)).collect();
            let first = number * FETCH_KEYS_MAX;
            for Draw { column, rows: drawing } in &*insertion.draws {
                let places = rows.iter_mut().zip(first..);
                let places = places.filter(|(_, place)| drawing.binary_search(place).is_ok());
                self.number(places.map(|(row, _)| row).collect(), *column).await?;
            }
            self.fetch_keys_of(&rows).await?;
            for row in rows {
                self.transaction.spend(effort).await;
                if let Some(row) = self.insert(row, resolution, arbiters).await? {
                    count += 1;
                    report(&row, returning, result)?;
                }
            }
        }
        Ok(count)
    }

    /// Returns the number of rows that were updated or deleted.
    pub(super) async fn change_all(
        &mut self,
        change: &Change,
        weight: usize,
        result: &mut ResultSet,
    ) -> Result<usize> {
        let mut setters = change.setters.iter().flatten();
        let moves_rows = setters.any(|setter| self.table.is_in_a_key(setter.column));
        let mut scan = Scan::new(&change.search, None, weight + WRITE_EFFORT);
        let mut count = 0;
        let mut held = Vec::new();
        let mut held_bytes = 0;
        let mut memory = self.transaction.node.memory.empty_reservation();
        while let Some(found) = scan.next(self.transaction).await? {
            count += 1;
            if moves_rows {
                // The scan would meet a row again under its new key or entry, so it must end first.
                held_bytes += found.key.len() + row_bytes(&found.row);
                hold(&mut memory, held_bytes)?;
                held.push(found);
            } else {
                self.change(found, change, result).await?;
            }
        }
        for batch in held.chunks_mut(FETCH_KEYS_MAX) {
            self.fetch_new_keys(batch, change).await?;
            for found in batch {
                self.transaction.spend(weight + WRITE_EFFORT).await;
                self.change(std::mem::take(found), change, result).await?;
            }
        }
        Ok(count)
    }

    /// Stores the entry of `index` for the row at `key`.
    pub(super) async fn add_entry(
        &mut self,
        index: &Index,
        key: &[u8],
        row: &[Value],
    ) -> Result<()> {
        let entry = self.table.entry_of(index, row, key)?;
        if index.constrains(row) {
            self.check_free(&entry).await?;
        }
        self.transaction.spend(WRITE_EFFORT).await;
        self.transaction.put(&entry, entry_value(key))
    }

    /// Returns the row that was written, if any.
    async fn insert(
        &mut self,
        row: Vec<Value>,
        on: &Resolution,
        arbiters: &Arbiters,
    ) -> Result<Option<Vec<Value>>> {
        let table = self.table;
        table.check_not_null(&row)?;
        let key = if table.key.is_empty() {
            self.transaction.hidden_key(table)
        } else {
            table.key_of(&row)?
        };

        let new = match (self.find_rival(&key, &row, arbiters).await?, on) {
            (None, _) => {
                if !arbiters.has_key && !table.key.is_empty() {
                    self.check_free(&key).await?;
                }
                self.add(&key, &row).await?;
                Found { key, row }
            }
            (Some(_), Resolution::Fail) => return Err(table.duplicate_key(&key)),
            (Some(_), Resolution::Skip) => return Ok(None),
            (Some(key), Resolution::Update { setters, conditions }) => {
                if self.written.contains(&key) {
                    let message = "ON CONFLICT DO UPDATE command cannot affect row a second time";
                    return Err(Code::CardinalityViolation.error(message));
                }
                let stored = self.transaction.get(&key).await?.ok_or_else(missing_row)?;
                let old = Found { row: table.decode_row(&key, &stored)?, key };
                let both = [old.row.clone(), row].concat();
                if !satisfies(&both, conditions)? {
                    return Ok(None);
                }
                let row = self.updated(&both, setters)?;
                Found { key: self.replace(&old, &row).await?, row }
            }
        };

        if matches!(on, Resolution::Update { .. }) {
            self.written.insert(new.key);
        }
        Ok(Some(new.row))
    }

    /// Returns the key of a stored row that equals `row` in one of the `arbiters`.
    async fn find_rival(
        &mut self,
        key: &Bytes,
        row: &[Value],
        arbiters: &Arbiters,
    ) -> Result<Option<Bytes>> {
        let table = self.table;
        if arbiters.has_key && !table.key.is_empty() && self.transaction.get(key).await?.is_some() {
            return Ok(Some(key.clone()));
        }
        for position in &arbiters.indexes {
            if let Some(entry) = table.unique_entry_of(&table.indexes[*position], row)?
                && let Some(value) = self.transaction.get(&entry).await?
            {
                return Ok(Some(table.row_key(&value)));
            }
        }
        Ok(None)
    }

    async fn change(&mut self, old: Found, change: &Change, result: &mut ResultSet) -> Result<()> {
        let Some(setters) = &change.setters else {
            self.remove(&old)?;
            return report(&old.row, &change.returning, result);
        };
        let row = self.updated(&old.row, setters)?;
        self.replace(&old, &row).await?;
        report(&row, &change.returning, result)
    }

    /// Stores a row whose key is free.
    async fn add(&mut self, key: &Bytes, row: &[Value]) -> Result<()> {
        self.transaction.put(key, &self.table.encode_row(row)?)?;
        for index in &self.table.indexes {
            self.add_entry(index, key, row).await?;
        }
        self.references.record(self.table, None, Some(row))
    }

    fn remove(&mut self, old: &Found) -> Result<()> {
        self.references.record(self.table, Some(&old.row), None)?;
        for index in &self.table.indexes {
            self.transaction.delete(&self.table.entry_of(index, &old.row, &old.key)?)?;
        }
        self.transaction.delete(&old.key)
    }

    /// Returns the new key. As in PostgreSQL, that key and each new unique value must be free at
    /// once, and not only at the end of the statement.
    async fn replace(&mut self, old: &Found, row: &[Value]) -> Result<Bytes> {
        let table = self.table;
        table.check_not_null(row)?;
        let key = if table.key.is_empty() { old.key.clone() } else { table.key_of(row)? };
        if key != old.key {
            self.check_free(&key).await?;
            self.transaction.delete(&old.key)?;
        }
        self.transaction.put(&key, &table.encode_row(row)?)?;

        for index in &table.indexes {
            let old_entry = table.entry_of(index, &old.row, &old.key)?;
            if key != old.key || table.entry_of(index, row, &key)? != old_entry {
                self.transaction.delete(&old_entry)?;
                self.add_entry(index, &key, row).await?;
            }
        }
        self.references.record(table, Some(&old.row), Some(row))?;
        Ok(key)
    }

    /// Fails if a row or an entry is stored at `key`.
    async fn check_free(&mut self, key: &Bytes) -> Result<()> {
        match self.transaction.get(key).await? {
            Some(_) => Err(self.table.duplicate_key(key)),
            None => Ok(()),
        }
    }

    async fn fetch_keys_of(&mut self, rows: &[Vec<Value>]) -> Result<()> {
        if self.transaction.is_new(self.table.id) {
            return Ok(());
        }
        let keys = rows.iter().flat_map(|row| unique_keys(self.table, row)).collect();
        self.transaction.fetch(keys).await
    }

    /// Errors are left to the turn of their row.
    async fn fetch_new_keys(&mut self, batch: &[Found], change: &Change) -> Result<()> {
        let setters = change.setters.as_deref().unwrap_or_default();
        let mut keys = Vec::new();
        for old in batch {
            let Ok(row) = self.updated(&old.row, setters) else { continue };
            let old_keys = unique_keys(self.table, &old.row);
            keys.extend(
                unique_keys(self.table, &row).into_iter().filter(|it| !old_keys.contains(it)),
            );
        }
        self.transaction.fetch(keys).await
    }

    /// Returns the row with which `input` begins, after the `setters`.
    fn updated(&self, input: &[Value], setters: &[Setter]) -> Result<Vec<Value>> {
        let mut row = input[..self.table.columns.len()].to_vec();
        let mut text_bytes = 0;
        for Setter { column, value } in setters {
            row[*column] = value.evaluate(input)?;
            text_bytes += row[*column].content_bytes().unwrap_or(0);
            check_size("row", text_bytes)?;
        }
        Ok(row)
    }
}

/// Returns the keys that must be free before `row` is stored: its own, and its unique entries.
pub(super) fn unique_keys(table: &Table, row: &[Value]) -> Vec<Bytes> {
    let entries = table.indexes.iter().filter_map(|it| table.unique_entry_of(it, row).ok()?);
    valid_key(table, row).into_iter().chain(entries).collect()
}

/// Returns the primary key of a row that may be inserted.
pub(super) fn valid_key(table: &Table, row: &[Value]) -> Option<Bytes> {
    let has_key = !table.key.is_empty() && table.check_not_null(row).is_ok();
    if has_key { table.key_of(row).ok() } else { None }
}

fn report(row: &[Value], returning: &[Expr], result: &mut ResultSet) -> Result<()> {
    if returning.is_empty() { Ok(()) } else { result.push(&project(returning, row)?) }
}

/// A write costs about as much as this number of expressions.
const WRITE_EFFORT: usize = 20;
