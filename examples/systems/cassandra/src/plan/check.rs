//! One condition on a column, before and after its values are bound.

use std::cmp::Ordering;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::operand::{Markers, Operand};
use crate::cql::{self, Choices, Condition, Operator};
use crate::error::{Result, invalid};
use crate::partition::Row;
use crate::schema::{Column, Layout, Place};
use crate::value::{Type, Value, collection, sortable};

pub(super) struct Check {
    subject: Subject,
    key: Option<Operand>,
    comparison: Comparison,
    expected: Choices<Operand>,
}

#[derive(Clone, Deserialize, Serialize)]
pub(super) struct BoundCheck {
    pub(super) subject: Subject,
    key: Option<Bytes>,
    comparison: Comparison,
    /// Results of [`Subject::comparable`]. One of them must match.
    expected: Vec<Option<Bytes>>,
}

#[derive(Clone, Deserialize, Serialize)]
pub(super) struct Subject {
    /// Among the regular columns.
    pub(super) index: u16,
    pub(super) column: Column,
    /// That of the column, or of its element.
    compared_type: Type,
}

#[derive(Clone, Copy, Deserialize, Serialize)]
enum Comparison {
    Equal,
    NotEqual,
    Order(Operator),
}

impl Check {
    pub(super) fn new(layout: &Layout, check: cql::Check, markers: &mut Markers) -> Result<Self> {
        let name = &check.column;
        let (Place::Regular(index), column) = layout.find(name)? else {
            return Err(invalid(format!("the key column {name} cannot have a condition")));
        };

        let mut compared = column.clone();
        let mut key = None;
        if let Some(term) = check.key {
            if matches!(column.kind.unfrozen(), Type::Set(_)) {
                return Err(invalid(format!("the set {name} can only be compared as a whole")));
            }
            key = Some(markers.derived(term, &column.subscript()?, column)?);
            compared = column.element()?;
        }

        let (comparison, terms) = match check.condition {
            Condition::Among(terms) if check.is_negated => (Comparison::NotEqual, terms),
            Condition::Among(terms) => (Comparison::Equal, terms),
            Condition::Compare(operator, term) => {
                (Comparison::Order(operator), Choices::Listed(vec![term]))
            }
        };
        let expected = markers.choices(terms, &compared, column)?;
        let index = index.try_into().expect("a table has at most 1,024 columns");
        let subject = Subject { index, column: column.clone(), compared_type: compared.kind };
        Ok(Self { subject, key, comparison, expected })
    }

    pub(super) fn bind(&self, values: &[Value]) -> Result<BoundCheck> {
        let column = &self.subject.column;
        let name = &column.name;
        let mut expected = Vec::new();
        for value in self.expected.evaluate(name, values)? {
            match (value, self.comparison) {
                (Value::Unset, _) => {
                    return Err(invalid(format!(
                        "the value in the condition on {name} is not set"
                    )));
                }
                (Value::Null, Comparison::Order(_)) => {
                    return Err(invalid(format!("only = and != compare {name} with null")));
                }
                (value, _) => expected.push(self.subject.comparable(value.into_bytes())),
            }
        }

        let key = self.key.as_ref().map(|key| column.check_subscript(key.evaluate(values)?));
        let subject = self.subject.clone();
        Ok(BoundCheck { subject, key: key.transpose()?, comparison: self.comparison, expected })
    }
}

impl BoundCheck {
    /// All columns of an absent row are null.
    pub(super) fn holds(&self, row: Option<&Row>) -> Result<bool> {
        let Subject { index, column, .. } = &self.subject;
        let index = usize::from(*index);
        let found = match (row, &self.key) {
            (None, _) => None,
            (Some(row), None) => column.read(index, row)?,
            (Some(row), Some(key)) => column.read_element(index, row, key),
        };

        let found = self.subject.comparable(found);
        Ok(self.expected.iter().any(|expected| match self.comparison {
            Comparison::Equal => found == *expected,
            Comparison::NotEqual => found != *expected,
            // Null is neither less nor greater than a value.
            Comparison::Order(_) if found.is_none() => false,
            Comparison::Order(operator) => match found.cmp(expected) {
                Ordering::Less => !operator.is_greater,
                Ordering::Equal => operator.is_inclusive,
                Ordering::Greater => operator.is_greater,
            },
        }))
    }

    /// Returns an estimate of the memory.
    pub(super) fn bytes(&self) -> usize {
        let values = self.expected.iter().chain([&self.key]);
        values.map(|value| size_of::<Bytes>() + value.as_ref().map_or(0, Bytes::len)).sum()
    }
}

impl Subject {
    /// Returns the sortable form. Unless a collection is frozen, null equals the empty one.
    fn comparable(&self, value: Option<Bytes>) -> Option<Bytes> {
        let kind = &self.compared_type;
        let value = value.or_else(|| kind.is_multi_cell().then(|| collection::join(kind, &[])))?;
        Some(sortable::encode(kind, &value))
    }
}
