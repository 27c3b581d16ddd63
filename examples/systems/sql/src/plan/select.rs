//! Plans `SELECT`.

use std::sync::Arc;

use super::binder::Binder;
use super::targets::{Target, check_width};
use super::{JoinStep, Search, join};
use crate::error::{Code, Result};
use crate::expr::{Aggregate, Expr, Folder, Operator};
use crate::sql::{self, Expression, Form};
use crate::table::Table;
use crate::value::{DataType, Value};

#[derive(Debug)]
pub(super) struct Select {
    outputs: Vec<Expr>,
    filter: Option<Expr>,
    is_aggregate: bool,
    is_distinct: bool,
    order: Vec<SortKey>,
    offset: Expr,
    limit: Expr,
}

#[derive(Debug)]
pub(crate) struct Selection {
    pub(crate) input: Input,
    /// If present, `outputs` refer to the one row of their results.
    pub(crate) aggregates: Option<Vec<Aggregate>>,
    /// The fields, and then the values that are only sorted by.
    pub(crate) outputs: Vec<Expr>,
    pub(crate) is_distinct: bool,
    /// Empty if the order of the keys is the right one.
    pub(crate) order: Vec<SortKey>,
    pub(crate) offset: usize,
    pub(crate) limit: Option<usize>,
}

#[derive(Debug)]
pub(crate) enum Input {
    Table(Search),
    /// Has a step for each table.
    Join(Vec<JoinStep>),
    /// Without `FROM`, there is one row without columns, unless `WHERE` refuses it.
    Constant {
        has_row: bool,
    },
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct SortKey {
    /// A position in the outputs.
    pub(crate) output: usize,
    pub(crate) is_char: bool,
    pub(crate) is_descending: bool,
    pub(crate) has_nulls_first: bool,
}

impl Binder {
    pub(super) fn select(&mut self, select: &sql::Select) -> Result<Select> {
        let sql::Select { is_distinct, items, from, as_of: _, filter, order, limit, offset } =
            select;
        let mut conditions = self.join_conditions(from)?;
        let mut targets = self.targets(items)?;
        // In an inner join, ON means the same as WHERE.
        conditions.extend(self.filter(filter.as_ref())?);
        let filter = match conditions.len() {
            0 | 1 => conditions.pop(),
            _ => Some(Expr::Call(Operator::And, conditions)),
        };
        let order = self.order(order, &mut targets)?;
        if *is_distinct {
            if targets.iter().any(|target| target.name.is_none()) {
                let message =
                    "for SELECT DISTINCT, ORDER BY expressions must appear in select list";
                return Err(Code::InvalidColumnReference.error(message));
            }
            if targets.is_empty() {
                return Err(Code::Syntax.error("SELECT DISTINCT must have at least one column"));
            }
        }
        let offset = self.count("OFFSET", offset.as_ref())?;
        let limit = self.count("LIMIT", limit.as_ref())?;
        let outputs = self.finish_targets(targets)?;
        let is_aggregate = self.has_aggregates;
        if is_aggregate && let Some(column) = &self.ungrouped_column {
            let message = format!("column \"{column}\" must be used in an aggregate function");
            return Err(Code::Grouping.error(message));
        }
        let is_distinct = *is_distinct;
        Ok(Select { outputs, filter, is_aggregate, is_distinct, order, offset, limit })
    }

    fn order(&mut self, keys: &[sql::SortKey], targets: &mut Vec<Target>) -> Result<Vec<SortKey>> {
        check_width(keys.len())?;
        let mut order: Vec<SortKey> = Vec::new();
        for sql::SortKey { expression, is_descending, has_nulls_first } in keys {
            let output = match find_named(expression, targets)? {
                Some(output) => output,
                None => self.find_or_add(expression, targets)?,
            };
            if order.iter().all(|key| key.output != output) {
                order.push(SortKey {
                    output,
                    is_char: targets[output].typed.data_type.is_char(),
                    is_descending: *is_descending,
                    has_nulls_first: *has_nulls_first,
                });
            }
        }
        Ok(order)
    }

    fn find_or_add(&mut self, expression: &Expression, targets: &mut Vec<Target>) -> Result<usize> {
        let typed = self.bind(expression)?;
        if let Some(output) = targets.iter().position(|target| target.typed == typed) {
            return Ok(output);
        }
        targets.push(Target { name: None, typed });
        check_width(targets.len())?;
        Ok(targets.len() - 1)
    }

    fn count(&mut self, keyword: &'static str, count: Option<&Expression>) -> Result<Expr> {
        let Some(count) = count else { return Ok(Expr::NULL) };
        let typed = self.bind_in(keyword, count)?;
        let expr = self.argument(typed, DataType::Bigint, keyword)?;
        if expr.depends_on_rows() {
            let message = format!("argument of {keyword} must not contain variables");
            return Err(Code::InvalidColumnReference.error(message));
        }
        Ok(expr)
    }
}

/// Returns the target that a key of `ORDER BY` names by its position or by its name.
fn find_named(key: &Expression, targets: &[Target]) -> Result<Option<usize>> {
    let visible = targets.iter().enumerate().filter(|(_, target)| target.name.is_some());
    match &key.form {
        Form::Column { table: None, name } => {
            let mut named = visible.filter(|(_, target)| target.name.as_ref() == Some(name));
            let Some((output, first)) = named.next() else { return Ok(None) };
            if named.any(|(_, other)| other.typed != first.typed) {
                return Err(
                    Code::AmbiguousColumn.error(format!("ORDER BY \"{name}\" is ambiguous"))
                );
            }
            Ok(Some(output))
        }
        Form::Integer(position) if DataType::Integer.holds(position.abs()) => {
            let output = usize::try_from(position - 1).ok().filter(|it| *it < visible.count());
            let message = format!("ORDER BY position {position} is not in select list");
            output.map(Some).ok_or_else(|| Code::InvalidColumnReference.error(message))
        }
        Form::Integer(_) | Form::Decimal(_) | Form::String(_) | Form::Bool(_) | Form::Null => {
            Err(Code::Syntax.error("non-integer constant in ORDER BY"))
        }
        _ => Ok(None),
    }
}

impl Select {
    pub(super) fn fold(&self, tables: &[Arc<Table>], folder: &mut Folder<'_>) -> Result<Selection> {
        let mut outputs = folder.fold_all(&self.outputs)?;
        let conditions = folder.conditions(self.filter.as_ref())?;
        let input = match tables {
            [] => Input::Constant { has_row: conditions.is_empty() },
            [table] => Input::Table(Search::new(table, conditions)),
            _ => Input::Join(join::steps(tables, conditions)),
        };
        let offset = folder.value(&self.offset)?;
        let limit = folder.value(&self.limit)?;
        let offset = to_count(&offset, Code::InvalidOffset, "OFFSET")?.unwrap_or(0);
        let limit = to_count(&limit, Code::InvalidLimit, "LIMIT")?;

        let mut aggregates = Vec::new();
        for output in &mut outputs {
            extract_aggregates(output, &mut aggregates);
        }
        let is_in_key_order = matches!(
            &input,
            Input::Table(Search { table, index: None, .. }) if self.follows_key(table, &outputs)
        );
        Ok(Selection {
            input,
            aggregates: self.is_aggregate.then_some(aggregates),
            outputs,
            is_distinct: self.is_distinct,
            order: if self.is_aggregate || is_in_key_order {
                Vec::new()
            } else {
                self.order.clone()
            },
            offset,
            limit,
        })
    }

    /// Returns whether a scan yields the rows in their order. Keys after the whole primary key
    /// decide nothing.
    fn follows_key(&self, table: &Table, outputs: &[Expr]) -> bool {
        let follows = |(key, column): (&SortKey, &usize)| {
            // A cast from `varchar` to `bpchar` keeps the values, but changes their order.
            let has_same_order = key.is_char == table.columns[*column].data_type.is_char();
            !key.is_descending && has_same_order && outputs[key.output] == Expr::Column(*column)
        };
        !table.key.is_empty() && self.order.iter().zip(&table.key).all(follows)
    }
}

fn to_count(value: &Value, code: Code, keyword: &str) -> Result<Option<usize>> {
    match value {
        Value::Integer(count) if *count < 0 => {
            Err(code.error(format!("{keyword} must not be negative")))
        }
        Value::Integer(count) => Ok(Some(usize::try_from(*count).unwrap_or(usize::MAX))),
        _ => Ok(None),
    }
}

/// Replaces each aggregate by its position in `aggregates`.
fn extract_aggregates(expr: &mut Expr, aggregates: &mut Vec<Aggregate>) {
    match expr {
        Expr::Aggregate(aggregate) => {
            aggregates.push((**aggregate).clone());
            *expr = Expr::Column(aggregates.len() - 1);
        }
        Expr::Call(_, operands) => {
            for operand in operands {
                extract_aggregates(operand, aggregates);
            }
        }
        _ => {}
    }
}
