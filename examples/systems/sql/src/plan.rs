//! Resolves the names and types of a query, without reading any row.
//!
//! ```text
//! Query --bind--> Plan --fold, with the parameters--> Task --> the module `execute`
//! ```
//!
//! A prepared statement keeps its plan for as long as its tables stay the same. The clauses are
//! bound and folded in PostgreSQL's order, so a statement with two mistakes reports the same one.

mod binder;
mod calls;
mod join;
mod operators;
mod select;
mod spans;
mod targets;
mod write;

use std::sync::Arc;

use self::binder::Binder;
pub(crate) use self::join::JoinStep;
pub(crate) use self::select::{Input, Selection, SortKey};
pub(crate) use self::spans::{Search, Span, comparable_column};
pub(crate) use self::targets::Field;
pub(crate) use self::write::{Arbiters, Change, Draw, Insertion, Resolution, Setter, default_of};
use crate::error::{Code, Result};
use crate::expr::{Expr, Folder};
use crate::sql::Query;
use crate::table::Table;
use crate::value::DataType;

#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) tables: Vec<Arc<Table>>,
    pub(crate) parameters: Vec<DataType>,
    /// The columns of the result, if the statement returns rows.
    pub(crate) fields: Option<Arc<[Field]>>,
    /// The number of nodes in all expressions, as a measure for memory and for the work on a row.
    pub(crate) weight: usize,
    action: Action,
}

#[derive(Debug)]
enum Action {
    Select(select::Select),
    Insert(write::Insert),
    Update(write::Update),
}

/// A plan for one execution. Its expressions have only columns and constants.
#[derive(Debug)]
pub(crate) enum Task {
    Select(Selection),
    Insert(Insertion),
    Change(Change),
}

/// The parameters that a statement may use.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Parameters<'a> {
    /// Only these.
    Fixed(&'a [DataType]),
    /// These and further ones. The statement decides the types that are unknown.
    Open(&'a [DataType]),
}

impl Plan {
    /// `tables` are those that `query` names, in its order.
    pub(crate) fn new(
        query: &Query,
        tables: &[Arc<Table>],
        parameters: Parameters<'_>,
    ) -> Result<Self> {
        let mut binder = Binder::new(parameters);
        for (source, table) in query.sources().zip(tables) {
            let name = source.alias.as_ref().unwrap_or(&source.table);
            if binder.scopes.iter().any(|scope| scope.name == *name) {
                let message = format!("table name \"{name}\" specified more than once");
                return Err(Code::DuplicateAlias.error(message));
            }
            binder.add_scope(name, table);
        }
        let action = match query {
            Query::Select(select) => Action::Select(binder.select(select)?),
            Query::Insert(insert) => Action::Insert(binder.insert(insert)?),
            Query::Update(update) => Action::Update(binder.update(update)?),
        };
        let Binder { parameters, fields, weight, .. } = binder;
        check_determined(&parameters)?;
        Ok(Self { tables: tables.to_vec(), parameters, fields, weight, action })
    }

    /// Returns an estimate of the memory that the plan takes, and that each of its tasks takes.
    pub(crate) const fn bytes(&self) -> usize {
        // A node often has a cast around it.
        self.weight * 2 * size_of::<Expr>()
    }

    pub(crate) fn task(&self, folder: &mut Folder<'_>) -> Result<Task> {
        Ok(match &self.action {
            Action::Select(select) => Task::Select(select.fold(&self.tables, folder)?),
            Action::Insert(insert) => Task::Insert(insert.fold(folder)?),
            Action::Update(update) => Task::Change(update.fold(folder)?),
        })
    }
}

impl Task {
    pub(crate) const fn search(&self) -> Option<&Search> {
        match self {
            Self::Select(Selection { input: Input::Table(search), .. }) => Some(search),
            Self::Change(change) => Some(&change.search),
            Self::Select(_) | Self::Insert(_) => None,
        }
    }

    /// Returns the keyword of the statement.
    pub(crate) const fn verb(&self) -> &'static str {
        match self {
            Self::Select(_) => "SELECT",
            Self::Insert(_) => "INSERT",
            Self::Change(Change { setters: Some(_), .. }) => "UPDATE",
            Self::Change(_) => "DELETE",
        }
    }
}

pub(crate) fn check_determined(parameters: &[DataType]) -> Result<()> {
    match parameters.iter().position(|it| *it == DataType::Unknown) {
        Some(index) => {
            let message = format!("could not determine data type of parameter ${}", index + 1);
            Err(Code::IndeterminateType.error(message))
        }
        None => Ok(()),
    }
}
