//! `count`, `sum`, `min` and `max`.

use std::collections::BTreeSet;

use super::{Expr, calculate};
use crate::error::Result;
use crate::sql::Arithmetic;
use crate::value::{DataType, Value};

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Aggregate {
    pub(crate) function: Function,
    /// `count(*)` counts a constant.
    pub(crate) operand: Expr,
    /// Whether the operand is compared without its padding.
    pub(crate) is_char: bool,
    pub(crate) is_distinct: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Function {
    Count,
    /// Has the type of the result.
    Sum(DataType),
    Min,
    Max,
}

/// An aggregate of the rows so far.
pub(crate) struct Accumulator<'a> {
    aggregate: &'a Aggregate,
    result: Value,
    seen: BTreeSet<Value>,
    seen_bytes: usize,
}

impl<'a> Accumulator<'a> {
    pub(crate) const fn new(aggregate: &'a Aggregate) -> Self {
        let result = match aggregate.function {
            Function::Count => Value::Integer(0),
            _ => Value::Null,
        };
        Self { aggregate, result, seen: BTreeSet::new(), seen_bytes: 0 }
    }

    pub(crate) fn add(&mut self, row: &[Value]) -> Result<()> {
        let value = self.aggregate.operand.evaluate(row)?;
        if value.is_null() {
            return Ok(());
        }
        if self.aggregate.is_distinct {
            if !self.seen.insert(self.comparable(&value)) {
                return Ok(());
            }
            self.seen_bytes += value.bytes();
        }
        self.result = match (self.aggregate.function, &self.result, value) {
            (Function::Count, Value::Integer(count), _) => Value::Integer(count + 1),
            (_, Value::Null, first) => first,
            (Function::Sum(result), sum, number) => {
                calculate(Arithmetic::Add, sum, &number, result)?
            }
            (Function::Min, min, value) if self.comparable(&value) <= self.comparable(min) => value,
            (Function::Max, max, value) if self.comparable(&value) >= self.comparable(max) => value,
            _ => return Ok(()),
        };
        Ok(())
    }

    pub(crate) fn bytes(&self) -> usize {
        self.seen_bytes + self.result.bytes()
    }

    pub(crate) fn finish(self) -> Value {
        self.result
    }

    fn comparable(&self, value: &Value) -> Value {
        if self.aggregate.is_char { value.clone().trimmed() } else { value.clone() }
    }
}
