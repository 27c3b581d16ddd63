//! Resolves the calls of functions and aggregates.

use super::binder::{Binder, Typed};
use crate::error::{Code, Error, Result};
use crate::expr::{Aggregate, Expr, Function};
use crate::sql::Expression;
use crate::value::{DataType, Value};

impl Binder {
    pub(super) fn function(
        &mut self,
        name: &str,
        operands: &[Expression],
        is_distinct: bool,
        has_star: bool,
    ) -> Result<Typed> {
        let had_aggregates = std::mem::take(&mut self.has_aggregates);
        let ungrouped_column = self.ungrouped_column.take();
        let mut operands = self.bind_all(operands)?;
        let is_nested = std::mem::replace(&mut self.has_aggregates, had_aggregates);
        self.ungrouped_column = ungrouped_column;

        let operand = match (name, operands.len()) {
            ("count", 0) if has_star => Typed::constant(Value::Bool(true), DataType::Bool),
            ("count", 0) => return Err(Code::WrongObjectType.error("count() needs a *")),
            ("count" | "sum" | "min" | "max", 1) => operands.remove(0),
            ("sum" | "min" | "max", _) => return Err(no_function(name, &operands)),
            (_, 0) if has_star => {
                return Err(Code::WrongObjectType.error(format!("{name} is not an aggregate")));
            }
            ("now" | "transaction_timestamp", 0) => {
                return Ok(Typed { expr: Expr::Now, data_type: DataType::Timestamptz });
            }
            ("version", 0) => return Ok(text(VERSION)),
            ("current_schema", 0) => return Ok(text("public")),
            // Pools call this to clean a session, which cannot have taken an advisory lock.
            ("pg_advisory_unlock_all", 0) => return Ok(text("")),
            _ => return Err(no_function(name, &operands)),
        };
        let aggregate = self.aggregate(name, operand, is_distinct)?;
        if is_nested {
            return Err(Code::Grouping.error("aggregate function calls cannot be nested"));
        }
        if let Some(clause) = self.clause {
            let message = format!("aggregate functions are not allowed in {clause}");
            return Err(Code::Grouping.error(message));
        }
        self.has_aggregates = true;
        Ok(aggregate)
    }

    fn aggregate(&mut self, name: &str, operand: Typed, is_distinct: bool) -> Result<Typed> {
        let data_type = match (name, operand.data_type) {
            ("count", _) | ("sum", DataType::Smallint | DataType::Integer) => DataType::Bigint,
            ("sum", DataType::Bigint | DataType::Numeric(_)) => DataType::Numeric(None),
            ("sum", float @ (DataType::Real | DataType::Double)) => float,
            ("sum", DataType::Unknown) => {
                return Err(Code::AmbiguousFunction.error("function sum(unknown) is not unique"));
            }
            ("sum", _) | (_, DataType::Bool | DataType::Bytea | DataType::Uuid) => {
                return Err(no_function(name, &[operand]));
            }
            (_, DataType::Varchar(_) | DataType::Unknown) => DataType::Text,
            (_, other) => other.plain(),
        };
        let function = match name {
            "count" => Function::Count,
            "sum" => Function::Sum(data_type),
            "min" => Function::Min,
            _ => Function::Max,
        };
        let needs_type = function != Function::Count || is_distinct;
        let operand = if needs_type { self.resolve(operand, DataType::Text)? } else { operand };
        let is_char = operand.data_type.is_char();
        let operand = if name == "sum" { self.convert(operand, data_type)? } else { operand.expr };
        let aggregate = Aggregate { function, operand, is_char, is_distinct };
        Ok(Typed { expr: Expr::Aggregate(Box::new(aggregate)), data_type })
    }
}

fn text(text: &str) -> Typed {
    Typed::constant(Value::text(text), DataType::Text)
}

fn no_function(name: &str, operands: &[Typed]) -> Error {
    let types = operands.iter().map(|operand| operand.data_type.plain().to_string());
    let types = types.collect::<Vec<_>>().join(", ");
    Code::UndefinedFunction.error(format!("function {name}({types}) does not exist"))
}

/// Drivers search this text for the version of PostgreSQL.
const VERSION: &str = concat!("PostgreSQL 15.0 (mini-sql ", env!("CARGO_PKG_VERSION"), ")");
