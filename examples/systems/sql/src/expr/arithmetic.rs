//! Calculates with numbers and dates.

use crate::error::{Code, Error, Result};
use crate::sql::Arithmetic;
use crate::value::{DataType, Decimal, Float, Value, float, timestamp};

/// The binder has converted two numbers to the type of the `result`. Neither operand is null.
pub(super) fn calculate(
    operation: Arithmetic,
    left: &Value,
    right: &Value,
    result: DataType,
) -> Result<Value> {
    match (left, right) {
        (Value::Integer(left), Value::Integer(right)) => result.checked(match operation {
            Arithmetic::Add => left.checked_add(*right),
            Arithmetic::Subtract => left.checked_sub(*right),
            Arithmetic::Multiply => left.checked_mul(*right),
            _ if *right == 0 => return Err(division_by_zero()),
            Arithmetic::Divide => left.checked_div(*right),
            Arithmetic::Remainder => left.checked_rem(*right),
            Arithmetic::Power => unreachable!("the binder makes floats of the operands of ^"),
        }),
        (Value::Numeric(left), Value::Numeric(right)) => {
            with_decimals(operation, left, right).map(Value::numeric)
        }
        (Value::Float(left), Value::Float(right)) => {
            with_floats(operation, left.0, right.0, result)
        }
        (Value::Timestamp(date), Value::Integer(days))
        | (Value::Integer(days), Value::Timestamp(date)) => {
            let Some(start) = timestamp::to_days(*date) else { return Ok(Value::Timestamp(*date)) };
            let days = i64::try_from(*days).expect("days are an `integer`");
            let end = if operation == Arithmetic::Add { start + days } else { start - days };
            timestamp::from_days(end).map(Value::Timestamp)
        }
        (Value::Timestamp(left), Value::Timestamp(right)) => {
            match timestamp::to_days(*left).zip(timestamp::to_days(*right)) {
                Some((left, right)) => Ok(Value::Integer((left - right).into())),
                None => Err(Code::DatetimeOverflow.error("cannot subtract infinite dates")),
            }
        }
        _ => unreachable!("the binder has refused {left:?} {operation} {right:?}"),
    }
}

fn with_decimals(operation: Arithmetic, left: &Decimal, right: &Decimal) -> Result<Decimal> {
    match operation {
        Arithmetic::Add => left.add(right),
        Arithmetic::Subtract => left.add(&right.negated()),
        Arithmetic::Multiply => left.multiply(right),
        _ if right.is_zero() => Err(division_by_zero()),
        Arithmetic::Divide => left.divide(right),
        Arithmetic::Remainder => Ok(left.remainder(right)),
        Arithmetic::Power => unreachable!("the binder has refused powers of numeric values"),
    }
}

/// Unlike in IEEE 754, a result that is too large or too small for its type is an error.
fn with_floats(operation: Arithmetic, left: f64, right: f64, result: DataType) -> Result<Value> {
    let are_finite = left.is_finite() && right.is_finite();
    let exact = match operation {
        Arithmetic::Add => left + right,
        Arithmetic::Subtract => left - right,
        Arithmetic::Multiply => left * right,
        Arithmetic::Divide if right == 0.0 && !left.is_nan() => return Err(division_by_zero()),
        Arithmetic::Divide => left / right,
        Arithmetic::Power
            if left == 0.0 && right < 0.0 || left < 0.0 && right.fract().abs() > 0.0 =>
        {
            return Err(Code::InvalidPower.error("the power is no real number"));
        }
        Arithmetic::Power => left.powf(right),
        Arithmetic::Remainder => unreachable!("the binder has refused remainders of floats"),
    };

    let number = Float::rounded(exact, result);
    let is_sum = matches!(operation, Arithmetic::Add | Arithmetic::Subtract);
    let underflows = !is_sum && number == 0.0 && left != 0.0 && right != 0.0;
    if are_finite && (number.is_infinite() || underflows) {
        return Err(float::out_of_range(result));
    }
    Ok(Value::Float(Float(number)))
}

fn division_by_zero() -> Error {
    Code::DivisionByZero.error("division by zero")
}
