//! Terms whose type is known.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Buf as _, Bytes};

use crate::clock::next_timestamp;
use crate::cql::{Function, Term};
use crate::error::{Result, invalid};
use crate::protocol::Field;
use crate::schema::{Column, Table};
use crate::uuid::Uuid;
use crate::value::{Type, Value, bigint};

pub(crate) enum Operand {
    Constant(Value),
    Marker(usize),
    Call(Function),
}

/// Collects the bind markers of a statement, while its terms become operands.
#[derive(Default)]
pub(super) struct Markers {
    /// The table of the next terms.
    pub(super) table: Option<Arc<Table>>,
    fields: BTreeMap<usize, Field>,
}

impl Operand {
    /// `values` must come from `Plan::bind`.
    pub(super) fn evaluate(&self, values: &[Value]) -> Value {
        match self {
            Self::Constant(value) => value.clone(),
            Self::Marker(index) => values[*index].clone(),
            Self::Call(function) => Value::Set(function.call()),
        }
    }

    /// Evaluates a limit, a TTL or a timestamp. Returns `None` if it is not set.
    pub(crate) fn number(&self, what: &str, values: &[Value]) -> Result<Option<i64>> {
        match self.evaluate(values) {
            Value::Set(mut bytes) if bytes.len() == 4 => Ok(Some(bytes.get_i32().into())),
            Value::Set(mut bytes) => Ok(Some(bytes.try_get_i64()?)),
            Value::Null => Err(invalid(format!("the {what} is null"))),
            Value::Unset => Ok(None),
        }
    }
}

impl Markers {
    pub(super) fn operand(&mut self, term: Term, column: &Column) -> Result<Operand> {
        let Column { name, kind, .. } = column;
        let mismatch = || invalid(format!("the value for {name} is no valid {kind}"));
        match term {
            Term::Null => Ok(Operand::Constant(Value::Null)),
            Term::Literal(literal) => {
                Ok(Operand::Constant(Value::Set(kind.convert(&literal).ok_or_else(mismatch)?)))
            }
            Term::Call(Function::Now) if *kind == Type::Uuid => Ok(Operand::Call(Function::Now)),
            Term::Call(function) if function.result().kind == *kind => Ok(Operand::Call(function)),
            Term::Call(_) => Err(mismatch()),
            Term::Marker { index, name: own_name } => {
                let name = own_name.unwrap_or_else(|| name.clone());
                let field = Field { table: self.table.clone(), name, kind: kind.clone() };
                self.fields.insert(index, field);
                Ok(Operand::Marker(index))
            }
        }
    }

    /// An absent clause is like one whose value is not set.
    pub(super) fn option(&mut self, term: Option<Term>, name: &str, kind: Type) -> Result<Operand> {
        match term {
            Some(term) => self.operand(term, &Column::new(name, kind)),
            None => Ok(Operand::Constant(Value::Unset)),
        }
    }

    pub(super) fn into_fields(self) -> Vec<Field> {
        assert!(self.fields.keys().copied().eq(0..self.fields.len()), "a marker was left out");
        self.fields.into_values().collect()
    }
}

impl Function {
    pub(super) fn call(self) -> Bytes {
        match self {
            Self::Now => Uuid::at(next_timestamp()).to_bytes(),
            Self::Uuid => Uuid::random().to_bytes(),
            Self::CurrentTimestamp => bigint(next_timestamp() / 1000),
        }
    }

    pub(super) fn result(self) -> Column {
        match self {
            Self::Now => Column::new("system.now()", Type::Timeuuid),
            Self::Uuid => Column::new("system.uuid()", Type::Uuid),
            Self::CurrentTimestamp => Column::new("system.currenttimestamp()", Type::Timestamp),
        }
    }
}

pub(super) fn check(value: &[u8], name: &str, kind: &Type) -> Result<()> {
    if kind.accepts(value) {
        return Ok(());
    }
    Err(invalid(format!("the {} bytes for {name} are no valid {kind}", value.len())))
}
