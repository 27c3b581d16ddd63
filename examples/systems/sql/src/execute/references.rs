//! Checks foreign keys at the end of a statement.
//!
//! A new child and the removal of its parent write different keys, so snapshot isolation would
//! commit both. Each check therefore pins all that it reads.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use super::scan::Scan;
use super::select::hold;
use crate::error::{Code, Error, Result};
use crate::memory::{Memory, Reservation};
use crate::plan::{Search, comparable_column};
use crate::table::{ForeignKey, Table};
use crate::transaction::{FETCH_KEYS_MAX, Transaction};
use crate::value::{Value, row_bytes};

/// The changes of one statement that could break a foreign key.
pub(crate) struct References {
    /// For each foreign key of the table, the values that its parent must have.
    needed: Vec<BTreeSet<Vec<Value>>>,
    /// Former rows that children may refer to, with only the columns of keys.
    removed: Vec<Vec<Value>>,
    bytes: usize,
    memory: Reservation,
}

impl References {
    pub(crate) fn new(table: &Table, memory: &Memory) -> Self {
        let needed = vec![BTreeSet::new(); table.foreign_keys.len()];
        Self { needed, removed: Vec::new(), bytes: 0, memory: memory.empty_reservation() }
    }

    /// Records that a row of `table` was inserted, updated or deleted.
    pub(super) fn record(
        &mut self,
        table: &Table,
        old: Option<&[Value]>,
        new: Option<&[Value]>,
    ) -> Result<()> {
        for (key, needed) in table.foreign_keys.iter().zip(&mut self.needed) {
            let [before, after] = [old, new].map(|row| table.reference(row?, &key.columns));
            if let Some(values) =
                after.filter(|it| before.as_ref() != Some(it) && !needed.contains(it))
            {
                self.bytes += row_bytes(&values);
                needed.insert(values);
            }
        }

        if let Some(old) = old.filter(|_| !table.children.is_empty()) {
            let old = keys_of(table, old);
            if new.is_none_or(|new| keys_of(table, new) != old) {
                self.bytes += row_bytes(&old);
                self.removed.push(old);
            }
        }
        hold(&mut self.memory, self.bytes)
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    pub(super) async fn check(&self, transaction: &mut Transaction, table: &Table) -> Result<()> {
        for (key, needed) in table.foreign_keys.iter().zip(&self.needed) {
            if !needed.is_empty() {
                check_parents(transaction, table, key, needed).await?;
            }
        }
        if self.removed.is_empty() {
            return Ok(());
        }
        for name in &table.children {
            let child = pinned_table(transaction, name).await?;
            for key in child.foreign_keys_to(table) {
                let gone = self.gone(transaction, table, key).await?;
                check_children(transaction, &child, key, &gone).await?;
            }
        }
        Ok(())
    }

    /// Returns the removed values that no other row of `parent` has taken, in ascending order.
    async fn gone(
        &self,
        transaction: &mut Transaction,
        parent: &Table,
        key: &ForeignKey,
    ) -> Result<Vec<Vec<Value>>> {
        let mut gone = Vec::new();
        for row in &self.removed {
            transaction.spend(row.len()).await;
            let Some(values) = parent.reference(row, &key.parent_columns) else { continue };
            if transaction
                .get(&parent.referenced_key(&key.parent_columns, &values)?)
                .await?
                .is_none()
            {
                gone.push(values);
            }
        }
        gone.sort();
        Ok(gone)
    }
}

fn keys_of(table: &Table, row: &[Value]) -> Vec<Value> {
    let kept = |column| if table.is_in_a_key(column) { row[column].clone() } else { Value::Null };
    (0..row.len()).map(kept).collect()
}

async fn check_parents(
    transaction: &mut Transaction,
    child: &Table,
    key: &ForeignKey,
    needed: &BTreeSet<Vec<Value>>,
) -> Result<()> {
    let parent = pinned_table(transaction, &key.parent).await?;
    let needed: Vec<&Vec<Value>> = needed.iter().collect();
    for batch in needed.chunks(FETCH_KEYS_MAX) {
        let places = batch.iter().map(|values| parent.referenced_key(&key.parent_columns, values));
        let places = places.collect::<Result<Vec<Bytes>>>()?;
        transaction.fetch(places.clone()).await?;
        for place in places {
            transaction.pin(&place)?;
            if transaction.get(&place).await?.is_none() {
                return Err(violation(
                    child,
                    key,
                    &format!("{} is missing", parent.describe_key(&place)),
                ));
            }
        }
    }
    Ok(())
}

/// Without a key or an index that begins with the first column, this scans the whole child.
async fn check_children(
    transaction: &mut Transaction,
    child: &Arc<Table>,
    key: &ForeignKey,
    gone: &[Vec<Value>],
) -> Result<()> {
    if gone.is_empty() {
        return Ok(());
    }
    let first_values = gone.iter().map(|values| values[0].clone());
    let first_column = comparable_column(child, key.columns[0]);
    let search = Search::new(child, Vec::new()).among(&first_column, first_values);

    let mut scan = Scan::pinning(&search);
    while let Some(found) = scan.next(transaction).await? {
        if child
            .reference(&found.row, &key.columns)
            .is_some_and(|it| gone.binary_search(&it).is_ok())
        {
            let cause = format!("{} would lose its parent", child.describe_key(&found.key));
            return Err(violation(child, key, &cause));
        }
    }
    Ok(())
}

/// With another definition, concurrent writers could use keys that the check does not pin.
async fn pinned_table(transaction: &mut Transaction, name: &str) -> Result<Arc<Table>> {
    transaction.pin_definition(name)?;
    transaction.table(name).await
}

fn violation(child: &Table, key: &ForeignKey, cause: &str) -> Error {
    Code::ForeignKeyViolation.error(format!(
        "the statement violates foreign key constraint \"{}\" on table \"{}\": {cause}",
        key.name, child.name
    ))
}
