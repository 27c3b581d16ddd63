//! The types of columns, with their names and literals.

use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{collection, inet, number, timestamp, uuid_version};
use crate::cql::{Literal, parse_type};
use crate::error::Error;

/// Stored as its name, so that the parser limits the nesting.
#[derive(Clone, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) enum Type {
    // The order of these nine decides between concurrent definitions in a schema of 0.1.1.
    Bigint,
    Blob,
    Boolean,
    Double,
    Int,
    Text,
    Timestamp,
    Timeuuid,
    Uuid,

    Ascii,
    Counter,
    Date,
    Decimal,
    Float,
    Inet,
    Smallint,
    Time,
    Tinyint,
    Varint,
    List(Box<Self>),
    Set(Box<Self>),
    Map(Box<Self>, Box<Self>),
    /// A collection in one cell, which changes only as a whole.
    Frozen(Box<Self>),
}

impl Type {
    /// Returns a type that is no collection.
    pub(crate) fn named(name: &str) -> Option<Self> {
        SCALARS.iter().find(|(known, _)| *known == name).map(|(_, kind)| kind.clone())
    }

    /// Freezes a collection. Other types stay as they are.
    pub(crate) fn frozen(self) -> Self {
        if self.is_multi_cell() { Self::Frozen(self.into()) } else { self }
    }

    pub(crate) fn unfrozen(&self) -> &Self {
        if let Self::Frozen(kind) = self { kind } else { self }
    }

    /// Returns whether each element has its own cell.
    pub(crate) const fn is_multi_cell(&self) -> bool {
        matches!(self, Self::List(_) | Self::Set(_) | Self::Map(..))
    }

    pub(crate) fn is_collection(&self) -> bool {
        self.unfrozen().is_multi_cell()
    }

    /// Returns the types in one element: two for a map, and none for a scalar.
    pub(crate) fn item_types(&self) -> Vec<&Self> {
        match self.unfrozen() {
            Self::List(element) | Self::Set(element) => vec![element],
            Self::Map(key, value) => vec![key, value],
            _ => Vec::new(),
        }
    }

    /// Returns `value` with its sets and maps sorted, or `None` if it is not of this type.
    pub(crate) fn validate(&self, value: Bytes) -> Option<Bytes> {
        if self.is_collection() {
            return collection::validate(self, &value);
        }
        if self.width().is_some_and(|width| width != value.len()) {
            return None;
        }

        let is_valid = match self {
            Self::Ascii => value.is_ascii(),
            Self::Decimal => number::is_decimal(&value),
            Self::Inet => matches!(value.len(), 4 | 16),
            Self::Text => str::from_utf8(&value).is_ok(),
            Self::Time => u64::from_be_bytes(*value.first_chunk()?) < NANOS_PER_DAY,
            Self::Timeuuid => uuid_version(&value) == 1,
            Self::Varint => number::is_varint(&value),
            _ => true,
        };
        is_valid.then_some(value)
    }

    /// Returns the value of `literal`, if it is one of this type.
    pub(crate) fn convert(&self, literal: &Literal) -> Option<Bytes> {
        let value = match (self, literal) {
            (_, Literal::Number(digits)) => self.convert_number(digits)?,
            (_, Literal::Text(text)) => self.convert_text(text)?,
            (Self::Boolean, Literal::Boolean(value)) => vec![u8::from(*value)],
            (Self::Blob, Literal::Blob(bytes)) => bytes.clone(),
            (Self::Uuid | Self::Timeuuid, Literal::Uuid(uuid)) => uuid.0.into(),
            _ => return None,
        };
        self.validate(value.into())
    }

    /// Returns the length of all values, if it is fixed.
    pub(super) const fn width(&self) -> Option<usize> {
        match self {
            Self::Boolean | Self::Tinyint => Some(1),
            Self::Smallint => Some(2),
            Self::Date | Self::Float | Self::Int => Some(4),
            Self::Bigint | Self::Counter | Self::Double | Self::Time | Self::Timestamp => Some(8),
            Self::Timeuuid | Self::Uuid => Some(16),
            _ => None,
        }
    }

    fn convert_number(&self, digits: &str) -> Option<Vec<u8>> {
        Some(match self {
            Self::Tinyint => digits.parse::<i8>().ok()?.to_be_bytes().into(),
            Self::Smallint => digits.parse::<i16>().ok()?.to_be_bytes().into(),
            Self::Int => digits.parse::<i32>().ok()?.to_be_bytes().into(),
            Self::Bigint | Self::Counter | Self::Time | Self::Timestamp => {
                digits.parse::<i64>().ok()?.to_be_bytes().into()
            }
            Self::Date => digits.parse::<u32>().ok()?.to_be_bytes().into(),
            Self::Float => digits.parse::<f32>().ok()?.to_be_bytes().into(),
            Self::Double => digits.parse::<f64>().ok()?.to_be_bytes().into(),
            Self::Varint => number::parse_varint(digits)?,
            Self::Decimal => number::parse_decimal(digits)?,
            _ => return None,
        })
    }

    fn convert_text(&self, text: &str) -> Option<Vec<u8>> {
        Some(match self {
            Self::Ascii | Self::Text => text.into(),
            Self::Inet => inet(text.parse().ok()?).into(),
            Self::Date => timestamp::parse_date(text)?.to_be_bytes().into(),
            Self::Time => timestamp::parse_time(text)?.to_be_bytes().into(),
            Self::Timestamp => timestamp::parse(text)?.to_be_bytes().into(),
            _ => return None,
        })
    }
}

impl TryFrom<String> for Type {
    type Error = Error;

    fn try_from(name: String) -> Result<Self, Error> {
        parse_type(&name)
    }
}

impl From<Type> for String {
    /// The stored name begins with a capital letter.
    fn from(kind: Type) -> Self {
        let mut name = kind.to_string();
        name[..1].make_ascii_uppercase();
        name
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::List(element) => write!(f, "list<{element}>"),
            Self::Set(element) => write!(f, "set<{element}>"),
            Self::Map(key, value) => write!(f, "map<{key}, {value}>"),
            Self::Frozen(kind) => write!(f, "frozen<{kind}>"),
            scalar => {
                let found = SCALARS.iter().find(|(_, kind)| kind == scalar);
                f.write_str(found.expect("the table below has every scalar").0)
            }
        }
    }
}

static SCALARS: [(&str, Type); 20] = [
    ("ascii", Type::Ascii),
    ("bigint", Type::Bigint),
    ("blob", Type::Blob),
    ("boolean", Type::Boolean),
    ("counter", Type::Counter),
    ("date", Type::Date),
    ("decimal", Type::Decimal),
    ("double", Type::Double),
    ("float", Type::Float),
    ("inet", Type::Inet),
    ("int", Type::Int),
    ("smallint", Type::Smallint),
    ("text", Type::Text),
    ("time", Type::Time),
    ("timestamp", Type::Timestamp),
    ("timeuuid", Type::Timeuuid),
    ("tinyint", Type::Tinyint),
    ("uuid", Type::Uuid),
    ("varchar", Type::Text),
    ("varint", Type::Varint),
];

const NANOS_PER_DAY: u64 = 86_400_000_000_000;
