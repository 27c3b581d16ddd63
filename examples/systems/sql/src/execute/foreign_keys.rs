//! Defines foreign keys, and keeps the definitions of both sides in step.

use std::sync::Arc;

use super::indexes::made_name;
use crate::error::{Code, Error, Result};
use crate::sql::Reference;
use crate::table::{ForeignKey, Table};
use crate::transaction::Transaction;
use crate::value::{Category, DataType};

/// Adds a foreign key to a `child` that is not stored yet.
pub(super) async fn add_foreign_key(
    transaction: &mut Transaction,
    child: &mut Table,
    reference: &Reference,
) -> Result<()> {
    if reference.parent == child.name {
        let key = resolve(child, child, reference)?;
        child.foreign_keys.push(key);
        child.children = vec![child.name.clone()];
        return Ok(());
    }

    let mut parent = Arc::unwrap_or_clone(transaction.table(&reference.parent).await?);
    child.foreign_keys.push(resolve(child, &parent, reference)?);
    if !parent.children.contains(&child.name) {
        parent.children.push(child.name.clone());
    }
    transaction.store_table(parent).map(drop)
}

/// Removes a dropped `child` from those of its parents that still exist.
pub(super) async fn leave_parents(transaction: &mut Transaction, child: &Table) -> Result<()> {
    for key in &child.foreign_keys {
        if let Some(parent) = transaction.find_table(&key.parent, &[]).await? {
            let mut parent = Arc::unwrap_or_clone(parent);
            parent.children.retain(|name| *name != child.name);
            transaction.store_table(parent)?;
        }
    }
    Ok(())
}

/// Returns whether each foreign key to `parent` has a key that it can refer to.
pub(super) async fn serves_children(transaction: &mut Transaction, parent: &Table) -> Result<bool> {
    for name in &parent.children {
        let child = transaction.table(name).await?;
        if !child.foreign_keys_to(parent).iter().all(|it| parent.has_unique_key(&it.parent_columns))
        {
            return Ok(false);
        }
    }
    Ok(true)
}

fn resolve(child: &Table, parent: &Table, reference: &Reference) -> Result<ForeignKey> {
    if child.foreign_keys.len() == FOREIGN_KEYS_MAX {
        let message = format!("a table can have at most {FOREIGN_KEYS_MAX} foreign keys");
        return Err(Code::LimitExceeded.error(message));
    }
    let columns = child.positions(&reference.columns)?;
    let invalid = |lack| format!("there is no {lack} in the referenced table \"{}\"", parent.name);
    let parent_columns = match &reference.parent_columns {
        Some(names) => parent.positions(names)?,
        None if parent.key.is_empty() => {
            return Err(Code::UndefinedObject.error(invalid("primary key")));
        }
        None => parent.key.clone(),
    };
    if columns.len() != parent_columns.len() || !parent.has_unique_key(&parent_columns) {
        return Err(Code::InvalidForeignKey.error(invalid("matching unique key")));
    }
    for (column, parent_column) in columns.iter().zip(&parent_columns) {
        check_types(child.type_of(*column), parent.type_of(*parent_column))?;
    }

    let name = choose_name(child, reference.name.as_deref(), &columns)?;
    Ok(ForeignKey { name, columns, parent: parent.name.clone(), parent_columns })
}

/// Equal values of both types must have equal keys.
fn check_types(child: DataType, parent: DataType) -> Result<()> {
    let pair = format!("a foreign key from {child} to {parent}");
    if child.category() != parent.category() {
        return Err(Code::DatatypeMismatch.error(format!("{pair} cannot be implemented")));
    }
    let are_texts = child.category() == Category::String && child.is_char() == parent.is_char();
    let are_integers = child.is_integer() && parent.is_integer();
    if are_texts || are_integers || child.plain() == parent.plain() {
        return Ok(());
    }
    Err(Error::unsupported(pair))
}

fn choose_name(child: &Table, given: Option<&str>, columns: &[usize]) -> Result<String> {
    let is_free = |name: &str| child.foreign_keys.iter().all(|key| key.name != name);
    match given {
        Some(name) if is_free(name) => Ok(name.to_owned()),
        Some(name) => {
            Err(Code::DuplicateObject.error(format!("constraint \"{name}\" already exists")))
        }
        None => {
            let mut names = (0..).map(|number| made_name(child, columns, "fkey", number));
            Ok(names.find(|name| is_free(name)).expect("the numbers do not end"))
        }
    }
}

/// Bounds the reads for one row.
const FOREIGN_KEYS_MAX: usize = 32;
