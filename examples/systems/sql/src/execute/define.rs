//! Creates, drops, truncates and alters tables. These changes commit with their transaction.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::foreign_keys::{add_foreign_key, leave_parents};
use super::indexes::{add_unique, create_index, drop_index, duplicate_relation, find_relation};
use super::scan::Scan;
use super::{Outcome, Writer};
use crate::error::{Code, Error, Result};
use crate::plan::{Search, default_of};
use crate::sql::{CreateTable, Definition};
use crate::table::{SYSTEM_COLUMNS, Table, duplicate_column};
use crate::transaction::Transaction;

pub(crate) async fn define(transaction: &mut Transaction, it: &Definition) -> Result<Outcome> {
    let mut outcome = Outcome::new(it.tag());
    match it {
        Definition::Create(create) => create_table(transaction, create, &mut outcome).await?,
        Definition::Drop { tables, if_exists, cascades } => {
            for name in distinct(tables) {
                transaction.pin_definition(name)?;
                let missing = format!("table \"{name}\" does not exist");
                match transaction.find_table(name, &[]).await? {
                    Some(table) => drop_table(transaction, &table, tables, *cascades).await?,
                    None if *if_exists => outcome.skip(Code::Notice.error(missing)),
                    None => return Err(Code::UndefinedTable.error(missing)),
                }
            }
        }
        Definition::CreateIndex(create) => create_index(transaction, create, &mut outcome).await?,
        Definition::DropIndex { names, if_exists } => {
            for name in distinct(names) {
                match drop_index(transaction, name).await {
                    Err(error) if *if_exists && error.code == Code::UndefinedObject => {
                        outcome.skip(Code::Notice.error(error.message));
                    }
                    result => result?,
                }
            }
        }
        Definition::CreateDatabase { name } => transaction.create_database(name).await?,
        Definition::DropDatabase { name, if_exists } => match transaction.drop_database(name).await
        {
            Err(error) if *if_exists && error.code == Code::UndefinedDatabase => {
                outcome.skip(Code::Notice.error(error.message));
            }
            result => result?,
        },
        Definition::Truncate { tables, restarts } => {
            for name in distinct(tables) {
                truncate(transaction, name, tables, *restarts).await?;
            }
        }
        Definition::AddPrimaryKey { table, columns } => {
            let table = transaction.table(table).await?;
            add_primary_key(transaction, &table, columns).await?;
        }
    }
    Ok(outcome)
}

/// Checks in the order of PostgreSQL: the keys, the columns, the name, and the defaults.
async fn create_table(
    transaction: &mut Transaction,
    create: &CreateTable,
    outcome: &mut Outcome,
) -> Result<()> {
    let CreateTable { name, if_not_exists, columns, primary_keys, uniques, references } = create;
    let exists = find_relation(transaction, name).await?.is_some();
    if exists && *if_not_exists {
        outcome.skip(duplicate_relation(name));
        return Ok(());
    }
    if columns.len() > COLUMNS_MAX {
        let message = format!("tables can have at most {COLUMNS_MAX} columns");
        return Err(Code::TooManyColumns.error(message));
    }
    let mut table = Table { name: name.clone(), columns: columns.clone(), ..Table::default() };
    for key in primary_keys {
        if !table.key.is_empty() {
            return Err(table.second_key());
        }
        table.set_key(key)?;
    }
    let mut names = BTreeSet::from(SYSTEM_COLUMNS);
    for column in columns {
        if !names.insert(&column.name) {
            return Err(duplicate_column(&column.name));
        }
    }
    if exists {
        return Err(duplicate_relation(name));
    }
    for column in columns {
        default_of(column)?;
    }
    for unique in uniques {
        add_unique(transaction, &mut table, unique).await?;
    }
    for reference in references {
        add_foreign_key(transaction, &mut table, reference).await?;
    }

    transaction.pin_database()?;
    transaction.create_table(table).await?;
    Ok(())
}

/// The statement drops `all` of these tables.
async fn drop_table(
    transaction: &mut Transaction,
    table: &Table,
    all: &[String],
    cascades: bool,
) -> Result<()> {
    if let Some(child) = table.children.iter().find(|child| !all.contains(child)) {
        if cascades {
            return Err(Error::unsupported(format!("CASCADE to the foreign key of {child}")));
        }
        let message = format!("cannot drop table {}: {child} refers to it", table.name);
        return Err(Code::DependentObjects.error(message));
    }
    transaction.drop_table(table)?;
    transaction.drop_sequences(table)?;
    leave_parents(transaction, table).await
}

/// The statement truncates `all` of these tables.
async fn truncate(
    transaction: &mut Transaction,
    name: &str,
    all: &[String],
    restarts: bool,
) -> Result<()> {
    let mut table = Arc::unwrap_or_clone(transaction.table(name).await?);
    if let Some(child) = table.children.iter().find(|child| !all.contains(child)) {
        return Err(Error::unsupported(format!(
            "truncating {name} without {child}, which refers to it"
        )));
    }
    transaction.drop_table(&table)?;
    if restarts {
        transaction.drop_sequences(&table)?;
        for sequence in table.columns.iter_mut().filter_map(|column| column.sequence.as_mut()) {
            *sequence = 0;
        }
    }
    transaction.create_table(table).await.map(drop)
}

/// The key decides where a row is stored, so all rows move to a table with a new id.
async fn add_primary_key(
    transaction: &mut Transaction,
    old: &Arc<Table>,
    columns: &[String],
) -> Result<()> {
    let mut new = Table::clone(old);
    new.set_key(columns)?;
    transaction.pin_rows(old)?;
    transaction.drop_table(old)?;
    let new = transaction.create_table(new).await?;

    let all_rows = Search::new(old, Vec::new());
    let mut scan = Scan::new(&all_rows, None, 0);
    let mut writer = Writer::new(transaction, &new)?;
    let mut null_violation = Ok(());
    while let Some(found) = scan.next(writer.transaction).await? {
        let has_null_key = new.key.iter().any(|column| found.row[*column].is_null());
        if has_null_key {
            // PostgreSQL reports duplicates first.
            null_violation = new.check_not_null(&found.row);
        } else {
            writer.insert_batch(vec![found.row]).await?;
        }
    }
    null_violation?;
    writer.finish().await
}

fn distinct(names: &[String]) -> Vec<&String> {
    let mut seen = BTreeSet::new();
    names.iter().filter(|name| seen.insert(*name)).collect()
}

/// As in PostgreSQL.
const COLUMNS_MAX: usize = 1600;
