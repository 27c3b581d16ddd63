//! Creates and drops indexes, and chooses their names.

use std::sync::Arc;

use super::foreign_keys::serves_children;
use super::scan::Scan;
use super::{Outcome, Writer};
use crate::error::{Code, Error, Result};
use crate::plan::Search;
use crate::sql::{CreateIndex, Unique, truncated};
use crate::table::{Index, IndexKind, KEY_SUFFIX, Table};
use crate::transaction::Transaction;

/// Builds the index in the transaction of the statement, so it appears complete or not at all.
pub(super) async fn create_index(
    transaction: &mut Transaction,
    create: &CreateIndex,
    outcome: &mut Outcome,
) -> Result<()> {
    let CreateIndex { name, if_not_exists, is_unique, table, columns } = create;
    let old = transaction.table(table).await?;
    let columns = columns.iter().map(|name| old.position(name)).collect::<Result<Vec<_>>>()?;
    let name = match choose_name(transaction, &old, name.as_deref(), &columns, "idx").await {
        Err(error) if *if_not_exists && error.code == Code::DuplicateTable => {
            outcome.skip(error);
            return Ok(());
        }
        result => result?,
    };

    let kind = if *is_unique { IndexKind::Unique } else { IndexKind::Plain };
    let mut index = Index { id: 0, name, columns, kind };
    transaction.create_index(table, &mut index).await?;
    let mut new = Table::clone(&old);
    new.add_index(index.clone())?;
    let new = transaction.store_table(new)?;

    // A row that commits before the index would lack its entry, so it fails this transaction. A
    // writer that commits later has pinned the old definition, and fails itself.
    transaction.pin_rows(&new)?;
    let all_rows = Search::new(&new, Vec::new());
    let mut scan = Scan::new(&all_rows, None, 0);
    let mut writer = Writer::new(transaction, &new)?;
    while let Some(found) = scan.next(writer.transaction).await? {
        writer.add_entry(&index, &found.key, &found.row).await?;
    }
    Ok(())
}

pub(super) async fn drop_index(transaction: &mut Transaction, name: &str) -> Result<()> {
    let table = match find_relation(transaction, name).await? {
        Some(Relation::Index { table }) => transaction.table(&table).await?,
        Some(Relation::PrimaryKey) => return Err(is_required(name)),
        Some(Relation::Table) => {
            return Err(Code::WrongObjectType.error(format!("\"{name}\" is not an index")));
        }
        None => return Err(Code::UndefinedObject.error(format!("index \"{name}\" does not exist"))),
    };

    let mut table = Arc::unwrap_or_clone(table);
    let position = table.indexes.iter().position(|index| index.name == name);
    let index = table.indexes.remove(position.ok_or_else(|| Error::corrupted("index name"))?);
    if index.kind == IndexKind::Constraint || !serves_children(transaction, &table).await? {
        return Err(is_required(name));
    }
    transaction.drop_index(&index)?;
    transaction.store_table(table).map(drop)
}

/// Adds the index of a constraint to a table that is not stored yet.
pub(super) async fn add_unique(
    transaction: &mut Transaction,
    table: &mut Table,
    unique: &Unique,
) -> Result<()> {
    let columns = table.positions(&unique.columns)?;
    if table.key == columns || table.indexes.iter().any(|index| index.columns == columns) {
        return Ok(());
    }
    let name = choose_name(transaction, table, unique.name.as_deref(), &columns, "key").await?;
    table.add_index(Index { id: 0, name, columns, kind: IndexKind::Constraint })
}

/// Tables and indexes share their names.
pub(super) enum Relation {
    Table,
    PrimaryKey,
    Index { table: String },
}

/// The commit fails, at every level, if another transaction takes `name` meanwhile.
pub(super) async fn find_relation(
    transaction: &mut Transaction,
    name: &str,
) -> Result<Option<Relation>> {
    transaction.pin_definition(name)?;
    if transaction.find_table(name, &[]).await?.is_some() {
        return Ok(Some(Relation::Table));
    }
    if let Some(table) = transaction.find_index(name).await? {
        return Ok(Some(Relation::Index { table }));
    }
    let Some(table) = name.strip_suffix(KEY_SUFFIX) else { return Ok(None) };
    let table = transaction.find_table(table, &[]).await?;
    Ok(table.filter(|table| !table.key.is_empty()).map(|_| Relation::PrimaryKey))
}

pub(super) fn duplicate_relation(name: &str) -> Error {
    Code::DuplicateTable.error(format!("relation \"{name}\" already exists"))
}

/// Returns the `given` name if it is free, and without one a name such as `accounts_owner_idx1`.
async fn choose_name(
    transaction: &mut Transaction,
    table: &Table,
    given: Option<&str>,
    columns: &[usize],
    suffix: &str,
) -> Result<String> {
    let mut number = 0;
    loop {
        let name = given.map_or_else(|| made_name(table, columns, suffix, number), str::to_owned);
        let is_own = table.name == name || table.indexes.iter().any(|index| index.name == name);
        if !is_own && find_relation(transaction, &name).await?.is_none() {
            return Ok(name);
        }
        if given.is_some() {
            return Err(duplicate_relation(&name));
        }
        number += 1;
    }
}

/// Shortens the longer of the first two parts, until the name fits.
pub(super) fn made_name(table: &Table, columns: &[usize], suffix: &str, number: usize) -> String {
    let mut first = table.name.clone();
    let mut second = truncated(&table.names(columns, "_")).to_owned();
    let number = if number == 0 { String::new() } else { number.to_string() };
    loop {
        let name = format!("{first}_{second}_{suffix}{number}");
        if truncated(&name) == name {
            return name;
        }
        let longer = if first.len() > second.len() { &mut first } else { &mut second };
        longer.pop();
    }
}

fn is_required(name: &str) -> Error {
    Code::DependentObjects.error(format!("cannot drop index {name}: a constraint requires it"))
}
