//! The columns of a result.

use super::binder::{Binder, Typed};
use crate::error::{Code, Result};
use crate::expr::Expr;
use crate::sql::{Expression, Form, Item};
use crate::value::DataType;

/// A column of a result.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Field {
    pub(crate) name: String,
    pub(crate) data_type: DataType,
}

pub(super) struct Target {
    /// `None` for a value that is only sorted by.
    pub(super) name: Option<String>,
    pub(super) typed: Typed,
}

impl Field {
    pub(crate) fn new(name: &str, data_type: DataType) -> Self {
        Self { name: name.to_owned(), data_type }
    }
}

impl Binder {
    pub(super) fn targets(&mut self, items: &[Item]) -> Result<Vec<Target>> {
        let mut targets = Vec::new();
        for item in items {
            match item {
                Item::Star { table } => self.expand_star(table.as_deref(), &mut targets)?,
                Item::Value { expression, alias } => {
                    let name = alias.as_deref().unwrap_or_else(|| name_of(expression));
                    let typed = self.bind(expression)?;
                    targets.push(Target { name: Some(name.to_owned()), typed });
                }
            }
            check_width(targets.len())?;
        }
        Ok(targets)
    }

    /// Records the named targets as the fields of the statement, and returns all expressions.
    pub(super) fn finish_targets(&mut self, targets: Vec<Target>) -> Result<Vec<Expr>> {
        let mut fields = Vec::new();
        let mut exprs = Vec::new();
        for Target { name, typed } in targets {
            let Typed { expr, data_type } = self.resolve(typed, DataType::Text)?;
            fields.extend(name.map(|name| Field { name, data_type }));
            exprs.push(expr);
        }
        self.fields = Some(fields.into());
        Ok(exprs)
    }

    pub(super) fn returning(&mut self, items: &[Item]) -> Result<Vec<Expr>> {
        if items.is_empty() {
            return Ok(Vec::new());
        }
        self.clause = Some("RETURNING");
        let targets = self.targets(items)?;
        self.finish_targets(targets)
    }

    fn expand_star(&mut self, qualifier: Option<&str>, targets: &mut Vec<Target>) -> Result<()> {
        let scopes = match qualifier {
            Some(name) => vec![self.scope(name)?.clone()],
            None if self.scopes.is_empty() => {
                return Err(Code::Syntax.error("SELECT * needs a table"));
            }
            None => self.scopes.clone(),
        };
        for scope in scopes {
            self.add_weight(scope.table.columns.len())?;
            for column in &scope.table.columns {
                let typed = self.column(Some(&scope.name), &column.name)?;
                targets.push(Target { name: Some(column.name.clone()), typed });
            }
        }
        Ok(())
    }
}

pub(super) fn check_width(entries: usize) -> Result<()> {
    if entries > TARGETS_MAX {
        let message = format!(
            "the lists of SELECT, RETURNING and ORDER BY have at most {TARGETS_MAX} entries"
        );
        return Err(Code::TooManyColumns.error(message));
    }
    Ok(())
}

fn name_of(expression: &Expression) -> &str {
    match (own_name(expression), &expression.form) {
        (Some(name), _) => name,
        (None, Form::Cast(data_type)) => data_type.internal_name(),
        (None, _) => "?column?",
    }
}

/// Returns a name that survives casts.
fn own_name(expression: &Expression) -> Option<&str> {
    match &expression.form {
        Form::Column { name, .. } | Form::Function { name, .. } => Some(name),
        Form::Coalesce => Some("coalesce"),
        Form::Now(DataType::Timestamp) => Some("localtimestamp"),
        Form::Now(DataType::Date) => Some("current_date"),
        Form::Now(_) => Some("current_timestamp"),
        Form::Cast(_) => own_name(&expression.operands[0]),
        _ => None,
    }
}

/// As in PostgreSQL.
const TARGETS_MAX: usize = 1664;
