//! Expressions whose names and types are resolved, and their evaluation.

mod aggregate;
mod arithmetic;
mod folder;

pub(crate) use self::aggregate::{Accumulator, Aggregate, Function};
use self::arithmetic::calculate;
pub(crate) use self::folder::Folder;
use crate::error::Result;
use crate::sql::{Arithmetic, Comparison};
use crate::value::{Cast, DataType, Float, Value, check_size};

/// A plan has expressions with parameters. Each execution [folds](Folder) them, and only then
/// evaluates them for rows.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Expr {
    Constant(Value),
    /// A position in the row.
    Column(usize),
    /// Counted from 0.
    Parameter(usize),
    /// The time at which the transaction began.
    Now,
    Aggregate(Box<Aggregate>),
    Call(Operator, Vec<Self>),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Operator {
    Arithmetic(Arithmetic, DataType),
    Negate(DataType),
    Concatenate,
    Compare(Comparison),
    Cast(Cast),
    Not,
    And,
    Or,
    IsNull,
    IsBool(bool),
    IsDistinct,
    Coalesce,
    /// The tested value, and then a list that folds to sorted constants.
    In,
}

impl Expr {
    pub(crate) const NULL: Self = Self::Constant(Value::Null);

    pub(crate) fn evaluate(&self, row: &[Value]) -> Result<Value> {
        match self {
            Self::Constant(value) => Ok(value.clone()),
            Self::Column(position) => Ok(row[*position].clone()),
            Self::Call(operator, operands) => operator.evaluate(operands, row),
            Self::Parameter(_) | Self::Now | Self::Aggregate(_) => {
                unreachable!("only folded expressions are evaluated")
            }
        }
    }

    pub(crate) const fn constant(&self) -> Option<&Value> {
        match self {
            Self::Constant(value) => Some(value),
            _ => None,
        }
    }

    pub(crate) fn depends_on_rows(&self) -> bool {
        match self {
            Self::Column(_) | Self::Aggregate(_) => true,
            Self::Call(_, operands) => operands.iter().any(Self::depends_on_rows),
            Self::Constant(_) | Self::Parameter(_) | Self::Now => false,
        }
    }
}

/// Returns whether all `conditions` are true for `row`.
pub(crate) fn satisfies(row: &[Value], conditions: &[Expr]) -> Result<bool> {
    for condition in conditions {
        if condition.evaluate(row)? != Value::Bool(true) {
            return Ok(false);
        }
    }
    Ok(true)
}

impl Operator {
    /// Returns whether any null operand makes the result null.
    const fn is_strict(self) -> bool {
        use Operator::{Arithmetic, Cast, Compare, Concatenate, Negate, Not};
        matches!(self, Arithmetic(..) | Negate(_) | Concatenate | Compare(_) | Cast(_) | Not)
    }

    fn evaluate(self, operands: &[Expr], row: &[Value]) -> Result<Value> {
        match self {
            Self::And | Self::Or => return connect(self == Self::Or, operands, row),
            Self::Coalesce => return coalesce(operands, row),
            _ => {}
        }
        let first = operands[0].evaluate(row)?;
        match (self, &operands[1..]) {
            (Self::In, list) => Ok(find(&first, list)),
            (_, [second]) => self.binary(first, second.evaluate(row)?),
            _ => self.unary(first),
        }
    }

    fn unary(self, value: Value) -> Result<Value> {
        match (self, value) {
            (Self::IsNull, value) => Ok(Value::Bool(value.is_null())),
            (Self::IsBool(expected), value) => Ok(Value::Bool(value == Value::Bool(expected))),
            (_, Value::Null) => Ok(Value::Null),
            (Self::Cast(cast), value) => cast.apply(value),
            (Self::Not, Value::Bool(value)) => Ok(Value::Bool(!value)),
            (Self::Negate(result), Value::Integer(number)) => result.checked(number.checked_neg()),
            (Self::Negate(_), Value::Numeric(number)) => Ok(Value::numeric(number.negated())),
            (Self::Negate(_), Value::Float(number)) => Ok(Value::Float(Float(-number.0))),
            (_, value) => unreachable!("the binder has refused {self:?} for {value:?}"),
        }
    }

    fn binary(self, left: Value, right: Value) -> Result<Value> {
        match (self, left, right) {
            (Self::IsDistinct, left, right) => Ok(Value::Bool(left != right)),
            (_, Value::Null, _) | (_, _, Value::Null) => Ok(Value::Null),
            (Self::Compare(test), left, right) => Ok(Value::Bool(test.accepts(left.cmp(&right)))),
            (Self::Concatenate, Value::Text(left), Value::Text(right)) => {
                check_size("text", left.len() + right.len())?;
                Ok(Value::text([left, right].concat()))
            }
            (Self::Arithmetic(operation, result), left, right) => {
                calculate(operation, &left, &right, result)
            }
            (_, left, _) => unreachable!("the binder has refused {self:?} for {left:?}"),
        }
    }
}

/// Evaluates `AND`, for which false is `decisive`, or `OR`.
fn connect(decisive: bool, operands: &[Expr], row: &[Value]) -> Result<Value> {
    let mut result = Value::Bool(!decisive);
    for operand in operands {
        match operand.evaluate(row)? {
            Value::Null => result = Value::Null,
            value if value == Value::Bool(decisive) => return Ok(value),
            _ => {}
        }
    }
    Ok(result)
}

fn coalesce(operands: &[Expr], row: &[Value]) -> Result<Value> {
    for operand in operands {
        let value = operand.evaluate(row)?;
        if !value.is_null() {
            return Ok(value);
        }
    }
    Ok(Value::Null)
}

fn find(value: &Value, sorted: &[Expr]) -> Value {
    if value.is_null() {
        Value::Null
    } else if sorted.binary_search_by(|item| item.constant().cmp(&Some(value))).is_ok() {
        Value::Bool(true)
    } else if sorted.last() == Some(&Expr::NULL) {
        Value::Null
    } else {
        Value::Bool(false)
    }
}
