//! Terms whose type is known.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::{Buf as _, Bytes};
use quorate_partitioning::hash::CassandraMurmur3;

use super::keys::{KEY_BYTES_MAX, key_value};
use crate::catalog::is_system;
use crate::clock::next_timestamp;
use crate::cql::{Brackets, Choices, Function, Term};
use crate::error::{Error, Result, check_limit, invalid};
use crate::protocol::Field;
use crate::schema::{Column, Layout, Table};
use crate::uuid::Uuid;
use crate::value::{Type, VARINT_BYTES_MAX, Value, bigint, collection};

pub(crate) enum Operand {
    Constant(Value),
    Marker(usize),
    Call(Function),
    Collection { kind: Type, items: Vec<Self> },
    TimeBound { is_max: bool, time: Box<Self> },
    Token { layout: Arc<Layout>, key: Vec<Self> },
}

/// Collects the bind markers of a statement, while its terms become operands.
#[derive(Default)]
pub(super) struct Markers {
    /// The table of the next terms.
    pub(super) table: Option<Arc<Table>>,
    fields: BTreeMap<usize, Field>,
    /// The fingerprints of the columns from which the markers have their types.
    pub(super) origins: BTreeSet<i64>,
}

impl Operand {
    /// `values` must come from `Plan::bind`.
    pub(super) fn evaluate(&self, values: &[Value]) -> Result<Value> {
        Ok(match self {
            Self::Constant(value) => value.clone(),
            Self::Marker(index) => values[*index].clone(),
            Self::Call(function) => Value::Set(function.call()),
            Self::Collection { kind, items } => {
                let missing = || invalid("an element of a collection is null or not set");
                let items =
                    items.iter().map(|it| it.evaluate(values)?.into_bytes().ok_or_else(missing));
                Value::Set(collection::build(kind, &items.collect::<Result<Vec<_>>>()?))
            }
            Self::TimeBound { is_max, time } => match time.number("time", values)? {
                Some(millis) => Value::Set(Uuid::bound(millis, *is_max).to_bytes()),
                None => return Err(invalid("the time is not set")),
            },
            Self::Token { layout, key } => {
                let mut routing_key = Bytes::new();
                for (operand, column) in key.iter().zip(&layout.partition_key) {
                    let value = key_value(operand.evaluate(values)?, column)?;
                    routing_key = layout.extend_routing_key(&routing_key, &value);
                    check_limit("bytes in a key", routing_key.len(), KEY_BYTES_MAX)?;
                }
                Value::Set(bigint(CassandraMurmur3::token(&routing_key)))
            }
        })
    }

    /// Evaluates an `int` or a `bigint`. Returns `None` if it is not set.
    pub(crate) fn number(&self, what: &str, values: &[Value]) -> Result<Option<i64>> {
        match self.evaluate(values)? {
            Value::Set(mut bytes) if bytes.len() == 4 => Ok(Some(bytes.get_i32().into())),
            Value::Set(mut bytes) => Ok(Some(bytes.try_get_i64()?)),
            Value::Null => Err(invalid(format!("the {what} is null"))),
            Value::Unset => Ok(None),
        }
    }
}

impl Choices<Operand> {
    /// `name` is that of the column.
    pub(super) fn evaluate(&self, name: &str, values: &[Value]) -> Result<Vec<Value>> {
        match self {
            Self::Listed(operands) => operands.iter().map(|it| it.evaluate(values)).collect(),
            Self::Bound(list) => match list.evaluate(values)? {
                Value::Set(list) => Ok(collection::items(&list).map(Value::Set).collect()),
                _ => Err(invalid(format!("the list for {name} is null or not set"))),
            },
        }
    }
}

impl Markers {
    /// Returns a value for a column of the table.
    pub(super) fn operand(&mut self, term: Term, column: &Column) -> Result<Operand> {
        self.derived(term, column, column)
    }

    /// Returns a value for `receiver`, whose type follows from that of the column `origin`.
    pub(super) fn derived(
        &mut self,
        term: Term,
        receiver: &Column,
        origin: &Column,
    ) -> Result<Operand> {
        let before = self.fields.len();
        let operand = self.convert(term, receiver)?;
        if self.fields.len() > before {
            // The types of system tables never change.
            let table = self.table.as_ref().filter(|table| !is_system(&table.keyspace));
            self.origins.extend(table.map(|table| table.fingerprint(origin)));
        }
        Ok(operand)
    }

    pub(super) fn choices(
        &mut self,
        terms: Choices<Term>,
        receiver: &Column,
        origin: &Column,
    ) -> Result<Choices<Operand>> {
        match terms {
            Choices::Listed(terms) => {
                let operands = terms.into_iter().map(|term| self.derived(term, receiver, origin));
                operands.collect::<Result<_>>().map(Choices::Listed)
            }
            Choices::Bound(marker) => {
                let list = receiver.part("in", &Type::List(receiver.kind.clone().into()));
                self.derived(marker, &list, origin).map(Choices::Bound)
            }
        }
    }

    /// Returns a bound of a token range.
    pub(super) fn token(&mut self, term: Term, layout: &Arc<Layout>) -> Result<Operand> {
        let Term::Token(terms) = term else {
            return self.option(Some(term), "partition key token", Type::Bigint);
        };
        if terms.len() != layout.partition_key.len() {
            return Err(invalid("token() takes one value for each column of the partition key"));
        }
        let pairs = terms.into_iter().zip(&layout.partition_key);
        let key = pairs.map(|(term, column)| self.operand(term, column)).collect::<Result<_>>()?;
        Ok(Operand::Token { layout: Arc::clone(layout), key })
    }

    /// An absent clause is like one whose value is not set.
    pub(super) fn option(&mut self, term: Option<Term>, name: &str, kind: Type) -> Result<Operand> {
        match term {
            Some(term) => self.convert(term, &Column::new(name, kind)),
            None => Ok(Operand::Constant(Value::Unset)),
        }
    }

    pub(super) fn into_fields(self) -> Vec<Field> {
        assert!(self.fields.keys().copied().eq(0..self.fields.len()), "a marker was left out");
        self.fields.into_values().collect()
    }

    fn convert(&mut self, term: Term, receiver: &Column) -> Result<Operand> {
        let Column { name, kind, .. } = receiver;
        match term {
            Term::Null => Ok(Operand::Constant(Value::Null)),
            Term::Literal(literal) => {
                let value = kind.convert(&literal).ok_or_else(|| mismatch(receiver))?;
                Ok(Operand::Constant(Value::Set(value)))
            }
            Term::Call(Function::Now) if *kind == Type::Uuid => Ok(Operand::Call(Function::Now)),
            Term::Call(function) if function.result().kind == *kind => Ok(Operand::Call(function)),
            Term::TimeBound { is_max, time } if matches!(kind, Type::Timeuuid | Type::Uuid) => {
                let time = self.option(Some(*time), name, Type::Timestamp)?.into();
                Ok(Operand::TimeBound { is_max, time })
            }
            Term::Collection { brackets, items } => self.collection(brackets, items, receiver),
            Term::Marker { index, name: own_name } => {
                let name = own_name.unwrap_or_else(|| name.clone());
                let field = Field { table: self.table.clone(), name, kind: kind.clone() };
                self.fields.insert(index, field);
                Ok(Operand::Marker(index))
            }
            Term::Call(_) | Term::TimeBound { .. } | Term::Token(_) => Err(mismatch(receiver)),
        }
    }

    fn collection(
        &mut self,
        brackets: Brackets,
        terms: Vec<Term>,
        receiver: &Column,
    ) -> Result<Operand> {
        let receivers = match (brackets, receiver.kind.unfrozen()) {
            (Brackets::List, Type::List(_)) | (Brackets::Set, Type::Set(_)) => {
                vec![receiver.element()?]
            }
            (Brackets::Map, Type::Map(..)) => vec![receiver.subscript()?, receiver.element()?],
            (Brackets::Set, Type::Map(..)) if terms.is_empty() => Vec::new(),
            _ => return Err(mismatch(receiver)),
        };
        let pairs = terms.into_iter().zip(receivers.iter().cycle());
        let items = pairs.map(|(term, item)| self.convert(term, item)).collect::<Result<_>>()?;
        Ok(Operand::Collection { kind: receiver.kind.clone(), items })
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

pub(super) fn validate(value: &Bytes, marker: &Field) -> Result<Bytes> {
    let Field { name, kind, .. } = marker;
    if kind.is_collection()
        && let Some(count) = value.first_chunk()
    {
        let count = u32::from_be_bytes(*count) as usize;
        check_limit("elements in a bound value", count, collection::ELEMENTS_MAX)?;
    }
    kind.validate(value.clone()).ok_or_else(|| {
        invalid(format!("the {} bytes for {name} are no valid {}", value.len(), describe(kind)))
    })
}

fn mismatch(receiver: &Column) -> Error {
    invalid(format!("the value for {} is no valid {}", receiver.name, describe(&receiver.kind)))
}

fn describe(kind: &Type) -> String {
    match kind {
        Type::Decimal | Type::Varint => format!("{kind} of at most {VARINT_BYTES_MAX} bytes"),
        _ => kind.to_string(),
    }
}
