//! Computes all parts of an expression that are the same for each row.
//!
//! The rules are those of PostgreSQL's planner, because they decide which errors a client sees:
//! `1 / 0` fails even for an empty table, and `false AND 1 / 0 = 1` does not.

use super::{Aggregate, Expr, Operator};
use crate::error::{Code, Result};
use crate::sql::Comparison;
use crate::value::Value;

pub(crate) struct Folder<'a> {
    parameters: &'a [Value],
    now: i64,
    /// The size of all texts that were computed or copied.
    text_bytes: usize,
}

impl<'a> Folder<'a> {
    pub(crate) const fn new(parameters: &'a [Value], now: i64) -> Self {
        Self { parameters, now, text_bytes: 0 }
    }

    pub(crate) fn fold(&mut self, expr: &Expr) -> Result<Expr> {
        match expr {
            Expr::Constant(_) | Expr::Column(_) => Ok(expr.clone()),
            Expr::Parameter(index) => self.constant(self.parameters[*index].clone()),
            Expr::Now => Ok(Expr::Constant(Value::Timestamp(self.now))),
            Expr::Aggregate(aggregate) => {
                let operand = self.fold(&aggregate.operand)?;
                Ok(Expr::Aggregate(Box::new(Aggregate { operand, ..**aggregate })))
            }
            Expr::Call(Operator::Not, operands) => Ok(negate(self.fold(&operands[0])?)),
            Expr::Call(Operator::Cast(cast), operands) if cast.is_identity() => {
                self.fold(&operands[0])
            }
            Expr::Call(operator @ (Operator::And | Operator::Or), operands) => {
                self.connective(*operator, operands)
            }
            Expr::Call(Operator::Coalesce, operands) => self.coalesce(operands),
            Expr::Call(operator, operands) => self.call(*operator, operands),
        }
    }

    pub(crate) fn fold_all(&mut self, exprs: &[Expr]) -> Result<Vec<Expr>> {
        let mut folded = Vec::with_capacity(exprs.len());
        for expr in exprs {
            folded.push(self.fold(expr)?);
        }
        Ok(folded)
    }

    /// Returns the value of an expression that has no column.
    pub(crate) fn value(&mut self, expr: &Expr) -> Result<Value> {
        self.fold(expr)?.evaluate(&[])
    }

    /// Returns the conditions of a `WHERE`, in the order in which PostgreSQL tests them in a scan:
    /// the cheapest first, and equalities after others of the same cost.
    pub(crate) fn conditions(&mut self, filter: Option<&Expr>) -> Result<Vec<Expr>> {
        let Some(filter) = filter else { return Ok(Vec::new()) };
        let mut conditions = match self.fold(filter)? {
            Expr::Call(Operator::And, conditions) => conditions,
            Expr::Constant(Value::Bool(true)) => Vec::new(),
            condition => vec![condition],
        };
        conditions.sort_by_cached_key(|condition| {
            let is_equality =
                matches!(condition, Expr::Call(Operator::Compare(Comparison::Equal), _));
            (condition.constant().is_none(), cost(condition), is_equality)
        });
        Ok(conditions)
    }

    pub(crate) const fn text_bytes(&self) -> usize {
        self.text_bytes
    }

    fn call(&mut self, operator: Operator, operands: &[Expr]) -> Result<Expr> {
        let mut operands = self.fold_all(operands)?;
        if operator.is_strict() && operands.contains(&Expr::NULL) {
            return Ok(Expr::NULL);
        }
        if operator == Operator::In {
            operands[1..].sort_by(|left, right| left.constant().cmp(&right.constant()));
        }
        if operands.iter().all(|operand| operand.constant().is_some()) {
            return self.constant(operator.evaluate(&operands, &[])?);
        }
        Ok(Expr::Call(operator, operands))
    }

    fn connective(&mut self, operator: Operator, operands: &[Expr]) -> Result<Expr> {
        let decisive = operator == Operator::Or;
        let mut rest = Vec::new();
        let mut has_null = false;
        for operand in operands {
            let parts = match self.fold(operand)? {
                Expr::Call(inner, parts) if inner == operator => parts,
                part => vec![part],
            };
            for part in parts {
                match part {
                    Expr::Constant(Value::Bool(value)) if value == decisive => return Ok(part),
                    Expr::Constant(value) => has_null |= value.is_null(),
                    _ => rest.push(part),
                }
            }
        }
        if has_null {
            rest.push(Expr::NULL);
        }
        Ok(combine(operator, rest, Value::Bool(!decisive)))
    }

    fn coalesce(&mut self, operands: &[Expr]) -> Result<Expr> {
        let mut rest = Vec::new();
        for operand in operands {
            match self.fold(operand)? {
                Expr::Constant(Value::Null) => {}
                last @ Expr::Constant(_) => {
                    rest.push(last);
                    break;
                }
                other => rest.push(other),
            }
        }
        Ok(combine(Operator::Coalesce, rest, Value::Null))
    }

    fn constant(&mut self, value: Value) -> Result<Expr> {
        self.text_bytes += value.content_bytes().unwrap_or(0);
        if self.text_bytes > TEXT_BYTES_MAX {
            let message = format!("the texts of a statement have more than {TEXT_BYTES_MAX} bytes");
            return Err(Code::LimitExceeded.error(message));
        }
        Ok(Expr::Constant(value))
    }
}

fn combine(operator: Operator, mut operands: Vec<Expr>, neutral: Value) -> Expr {
    if operands.len() > 1 {
        return Expr::Call(operator, operands);
    }
    operands.pop().unwrap_or(Expr::Constant(neutral))
}

/// Moves `NOT` inwards, so that a negated condition on the key still narrows the scan.
fn negate(expr: Expr) -> Expr {
    let negate_all = |operands: Vec<Expr>| operands.into_iter().map(negate).collect();
    match expr {
        Expr::Constant(Value::Bool(value)) => Expr::Constant(Value::Bool(!value)),
        Expr::Constant(_) => Expr::NULL,
        Expr::Call(Operator::Not, mut operands) => operands.remove(0),
        Expr::Call(Operator::And, operands) => Expr::Call(Operator::Or, negate_all(operands)),
        Expr::Call(Operator::Or, operands) => Expr::Call(Operator::And, negate_all(operands)),
        Expr::Call(Operator::Compare(test), operands) => {
            Expr::Call(Operator::Compare(test.negated()), operands)
        }
        other => Expr::Call(Operator::Not, vec![other]),
    }
}

/// Returns twice the number of functions that an evaluation calls. `IN` searches half of its list.
fn cost(expr: &Expr) -> usize {
    let Expr::Call(operator, operands) = expr else { return 0 };
    let own = match operator {
        Operator::Not | Operator::And | Operator::Or | Operator::Coalesce => 0,
        Operator::IsNull | Operator::IsBool(_) => 0,
        Operator::Cast(cast) if cast.trims() => 0,
        Operator::In => operands.len() - 1,
        _ => 2,
    };
    own + operands.iter().map(cost).sum::<usize>()
}

/// A short statement can repeat a long parameter, or pad many texts.
const TEXT_BYTES_MAX: usize = 64 << 20;
