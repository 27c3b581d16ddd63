//! Chooses the types of operators, with the results of chapter 10 of PostgreSQL's manual.

use std::fmt::Display;

use super::binder::{Binder, Typed};
use crate::error::{Code, Error, Result};
use crate::expr::{Expr, Operator};
use crate::sql::{Arithmetic, Comparison, Expression};
use crate::value::{Cast, Category, Coercion, DataType};

impl Binder {
    pub(super) fn sign(&mut self, operand: &Expression, is_minus: bool) -> Result<Typed> {
        let Typed { expr, data_type } = self.bind(operand)?;
        match data_type.category() {
            Category::Number if is_minus => {
                Ok(Typed { expr: Expr::Call(Operator::Negate(data_type), vec![expr]), data_type })
            }
            Category::Number => {
                // The node keeps `+a` apart from `a` for DISTINCT, and is then folded away.
                let same = Cast { from: data_type, to: data_type, coercion: Coercion::Explicit };
                Ok(Typed { expr: Expr::Call(Operator::Cast(same), vec![expr]), data_type })
            }
            Category::Unknown if is_minus => {
                Err(Code::AmbiguousFunction.error("operator is not unique: - unknown"))
            }
            Category::Unknown => self.resolve(Typed { expr, data_type }, DataType::Double),
            _ => {
                let sign = if is_minus { "-" } else { "+" };
                let message = format!("operator does not exist: {sign} {data_type}");
                Err(Code::UndefinedFunction.error(message))
            }
        }
    }

    pub(super) fn arithmetic(&mut self, operation: Arithmetic, of: &[Expression]) -> Result<Typed> {
        let left = self.bind(&of[0])?;
        let right = self.bind(&of[1])?;
        if let Some(data_type) = date_arithmetic_type(operation, left.data_type, right.data_type) {
            let operator = Operator::Arithmetic(operation, data_type);
            return Ok(Typed {
                expr: Expr::Call(operator, vec![left.expr, right.expr]),
                data_type,
            });
        }

        let data_type = arithmetic_type(operation, left.data_type, right.data_type)?;
        let operands = vec![self.convert(left, data_type)?, self.convert(right, data_type)?];
        let expr = Expr::Call(Operator::Arithmetic(operation, data_type), operands);
        Ok(Typed { expr, data_type })
    }

    pub(super) fn concatenation(&mut self, operands: &[Expression]) -> Result<Typed> {
        let left = self.bind(&operands[0])?;
        let right = self.bind(&operands[1])?;
        let is_text = |it: DataType| matches!(it.category(), Category::String | Category::Unknown);
        let types = [left.data_type, right.data_type];
        if types.contains(&DataType::Bytea)
            && types.iter().all(|it| it.category() != Category::String)
        {
            return Err(Error::unsupported("the concatenation of bytea values"));
        }
        if !is_text(left.data_type) && !is_text(right.data_type) {
            return Err(no_operator(left.data_type, "||", right.data_type));
        }
        let data_type = DataType::Text;
        let operands = vec![self.convert(left, data_type)?, self.convert(right, data_type)?];
        Ok(Typed { expr: Expr::Call(Operator::Concatenate, operands), data_type })
    }

    pub(super) fn comparison(&mut self, operator: Operator, of: &[Expression]) -> Result<Typed> {
        let left = self.bind(&of[0])?;
        let right = self.bind(&of[1])?;
        self.compare(operator, left, right)
    }

    pub(super) fn logic(
        &mut self,
        operator: Operator,
        keyword: &str,
        operands: &[Expression],
    ) -> Result<Typed> {
        let mut conditions = Vec::with_capacity(operands.len());
        for operand in operands {
            let typed = self.bind(operand)?;
            conditions.push(self.argument(typed, DataType::Bool, keyword)?);
        }
        Ok(Typed::test(operator, conditions))
    }

    pub(super) fn null_test(&mut self, operand: &Expression) -> Result<Typed> {
        Ok(Typed::test(Operator::IsNull, vec![self.bind(operand)?.expr]))
    }

    pub(super) fn between(&mut self, operands: &[Expression]) -> Result<Typed> {
        let mut conditions = Vec::new();
        let tests = [Comparison::GreaterOrEqual, Comparison::LessOrEqual];
        for (test, bound) in tests.into_iter().zip(&operands[1..]) {
            let value = self.bind(&operands[0])?;
            let bound = self.bind(bound)?;
            conditions.push(self.compare(Operator::Compare(test), value, bound)?.expr);
        }
        Ok(Typed::test(Operator::And, conditions))
    }

    /// The items without columns get one type, if there is one. Each other item is compared alone.
    pub(super) fn membership(&mut self, value: &Expression, list: &[Expression]) -> Result<Typed> {
        let weight_before = self.weight;
        let value = self.bind(value)?;
        let value_weight = self.weight - weight_before;
        let mut items = self.bind_all(list)?;
        let is_fixed = |item: &Typed| !item.expr.depends_on_rows();
        let fixed = items.iter().filter(|item| is_fixed(item));
        let common = common_type([&value].into_iter().chain(fixed.clone()).map(|it| it.data_type));
        let mut alternatives = Vec::new();
        if let Some(common) = common.filter(|_| fixed.count() > 1) {
            let fixed = items.extract_if(.., |item| is_fixed(item)).collect();
            alternatives.push(self.search(value.clone(), fixed, common)?);
        }
        for item in items {
            self.add_weight(value_weight)?;
            let equal = Operator::Compare(Comparison::Equal);
            alternatives.push(self.compare(equal, value.clone(), item)?.expr);
        }
        Ok(Typed::test(Operator::Or, alternatives))
    }

    pub(super) fn coalesce(&mut self, operands: &[Expression]) -> Result<Typed> {
        let operands = self.bind_all(operands)?;
        let Some(common) = common_type(operands.iter().map(|it| it.data_type)) else {
            return Err(Code::DatatypeMismatch.error("COALESCE types cannot be matched"));
        };
        let first = operands[0].data_type;
        let keeps_length =
            first.modifier().is_some() && operands.iter().all(|it| it.data_type == first);
        let data_type = if keeps_length { first } else { common };
        let operands = operands.into_iter().map(|operand| self.convert(operand, data_type));
        let expr = Expr::Call(Operator::Coalesce, operands.collect::<Result<_>>()?);
        Ok(Typed { expr, data_type })
    }

    fn search(&mut self, value: Typed, list: Vec<Typed>, common: DataType) -> Result<Expr> {
        let compared_as = comparison_type(value.data_type, common).unwrap_or(common);
        let mut operands = Vec::with_capacity(list.len() + 1);
        for item in list {
            let item = Typed { expr: self.convert(item, common)?, data_type: common };
            operands.push(self.comparable(item, compared_as)?);
        }
        operands.insert(0, self.comparable(value, compared_as)?);
        Ok(Expr::Call(Operator::In, operands))
    }

    fn compare(&mut self, operator: Operator, left: Typed, right: Typed) -> Result<Typed> {
        let Some(data_type) = comparison_type(left.data_type, right.data_type) else {
            let test =
                if let Operator::Compare(test) = operator { test } else { Comparison::Equal };
            return Err(no_operator(left.data_type, test, right.data_type));
        };
        let operands = vec![self.comparable(left, data_type)?, self.comparable(right, data_type)?];
        Ok(Typed::test(operator, operands))
    }

    /// Converts a value so that the order of [`Value`](crate::value::Value) is that of the type.
    fn comparable(&mut self, typed: Typed, data_type: DataType) -> Result<Expr> {
        let expr = self.convert(typed, data_type)?;
        if data_type.is_char() {
            return self.convert(Typed { expr, data_type }, DataType::Text);
        }
        Ok(expr)
    }
}

/// Returns the type of the result, if the operation counts days.
fn date_arithmetic_type(
    operation: Arithmetic,
    left: DataType,
    right: DataType,
) -> Option<DataType> {
    use Arithmetic::{Add, Subtract};
    use DataType::{Date, Integer, Smallint};
    match (left, operation, right) {
        (Date, Add | Subtract, Smallint | Integer) | (Smallint | Integer, Add, Date) => Some(Date),
        (Date, Subtract, Date) => Some(Integer),
        _ => None,
    }
}

fn arithmetic_type(operation: Arithmetic, left: DataType, right: DataType) -> Result<DataType> {
    use Arithmetic::{Add, Power, Remainder, Subtract};
    use Category::{Number, String, Time, TimeOfDay, Unknown};
    let data_type = match (left.category(), operation, right.category()) {
        (Number, _, Number) => operand_type(left, right),
        (Number, _, Unknown) => left.plain(),
        (Unknown, _, Number) => right.plain(),
        (Unknown, Power, Unknown) => DataType::Double,
        (TimeOfDay, ..) | (.., TimeOfDay) => return Err(Error::unsupported("the type interval")),
        (Unknown, _, Unknown) => {
            let message = format!("operator is not unique: unknown {operation} unknown");
            return Err(Code::AmbiguousFunction.error(message));
        }
        (Time, Add | Subtract, Unknown)
        | (Time | Unknown, Subtract, Time)
        | (Unknown, Add, Time) => {
            return Err(Error::unsupported("the type interval"));
        }
        (Unknown, Subtract, String) => return Err(Error::unsupported("the type jsonb")),
        _ => return Err(no_operator(left, operation, right)),
    };
    match operation {
        Power if data_type.is_numeric() => Err(Error::unsupported("powers of numeric values")),
        Power => Ok(DataType::Double),
        Remainder if data_type.is_float() => Err(no_operator(left, operation, right)),
        _ => Ok(data_type),
    }
}

/// Returns the type to which an operator converts two types of one category, other than texts.
fn operand_type(left: DataType, right: DataType) -> DataType {
    match left.max(right) {
        DataType::Real if left != right => DataType::Double,
        wider => wider.plain(),
    }
}

fn comparison_type(left: DataType, right: DataType) -> Option<DataType> {
    let types = [left, right];
    let mut known = types.into_iter().filter(|it| *it != DataType::Unknown);
    let Some(first) = known.next() else { return Some(DataType::Text) };
    let second = known.next().unwrap_or(first);
    if first.category() != second.category() {
        return None;
    }
    if first.category() != Category::String {
        return Some(operand_type(first, second));
    }
    // `varchar` has no operators of its own, and takes those of the other side.
    let ignores_padding = types.iter().any(|it| it.is_char()) && !types.contains(&DataType::Text);
    Some(if ignores_padding { DataType::Char(None) } else { DataType::Text })
}

/// Returns the widest number or time, or the first kind of text.
fn common_type(types: impl Iterator<Item = DataType>) -> Option<DataType> {
    let mut known = types.filter(|it| *it != DataType::Unknown);
    let mut common = known.next().unwrap_or(DataType::Text);
    for next in known {
        if next.category() != common.category() {
            return None;
        }
        if next.category() != Category::String {
            common = common.max(next);
        }
    }
    Some(common.plain())
}

fn no_operator(left: DataType, symbol: impl Display, right: DataType) -> Error {
    let [left, right] = [left, right].map(|it| it.plain());
    Code::UndefinedFunction.error(format!("operator does not exist: {left} {symbol} {right}"))
}
