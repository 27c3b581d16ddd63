//! The types of columns and expressions.

use std::fmt;

use super::Value;
use super::decimal::DIGITS_MAX;
use crate::error::{Code, Result};

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum DataType {
    Bool,
    // Of two numbers or two times, the earlier variant is converted to the later one.
    Smallint,
    Integer,
    Bigint,
    Numeric(Option<Precision>),
    Real,
    Double,
    Date,
    Timestamp,
    /// Always shown in UTC, the only time zone of a session.
    Timestamptz,
    Time,
    Bytea,
    Uuid,
    Text,
    Varchar(Option<u32>),
    Char(Option<u32>),
    /// A quoted literal, `NULL` or a parameter, until its context gives it a type.
    Unknown,
}

/// The numbers of `numeric(digits, scale)`.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct Precision {
    pub(super) digits: u16,
    pub(super) scale: u16,
}

/// Types of one category can be compared with each other.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Category {
    Bool,
    Number,
    /// Dates and timestamps.
    Time,
    TimeOfDay,
    Bytea,
    Uuid,
    String,
    Unknown,
}

impl Precision {
    pub(crate) fn new(digits: u32, scale: u32) -> Option<Self> {
        let is_valid = (1..=DIGITS_MAX).contains(&digits) && scale <= digits;
        is_valid.then_some(Self { digits: digits.try_into().ok()?, scale: scale.try_into().ok()? })
    }
}

impl DataType {
    pub(crate) fn from_oid(oid: u32) -> Option<Self> {
        ALL.into_iter().find(|it| it.oid() == oid)
    }

    pub(crate) const fn oid(self) -> u32 {
        match self {
            Self::Bool => 16,
            Self::Smallint => 21,
            Self::Integer => 23,
            Self::Bigint => 20,
            Self::Numeric(_) => 1700,
            Self::Real => 700,
            Self::Double => 701,
            Self::Date => 1082,
            Self::Time => 1083,
            Self::Bytea => 17,
            Self::Uuid => 2950,
            Self::Timestamp => 1114,
            Self::Timestamptz => 1184,
            Self::Text => 25,
            Self::Varchar(_) => 1043,
            Self::Char(_) => 1042,
            Self::Unknown => 705,
        }
    }

    /// Returns the name in PostgreSQL's catalog, which a cast gives to its column.
    pub(crate) const fn internal_name(self) -> &'static str {
        match self {
            Self::Bool => "bool",
            Self::Smallint => "int2",
            Self::Integer => "int4",
            Self::Bigint => "int8",
            Self::Numeric(_) => "numeric",
            Self::Real => "float4",
            Self::Double => "float8",
            Self::Date => "date",
            Self::Time => "time",
            Self::Bytea => "bytea",
            Self::Uuid => "uuid",
            Self::Timestamp => "timestamp",
            Self::Timestamptz => "timestamptz",
            Self::Text => "text",
            Self::Varchar(_) => "varchar",
            Self::Char(_) => "bpchar",
            Self::Unknown => "unknown",
        }
    }

    pub(crate) const fn category(self) -> Category {
        match self {
            Self::Bool => Category::Bool,
            Self::Smallint | Self::Integer | Self::Bigint => Category::Number,
            Self::Numeric(_) | Self::Real | Self::Double => Category::Number,
            Self::Date | Self::Timestamp | Self::Timestamptz => Category::Time,
            Self::Time => Category::TimeOfDay,
            Self::Bytea => Category::Bytea,
            Self::Uuid => Category::Uuid,
            Self::Text | Self::Varchar(_) | Self::Char(_) => Category::String,
            Self::Unknown => Category::Unknown,
        }
    }

    /// Returns the size of the binary form, if all values have the same.
    pub(crate) const fn width(self) -> Option<u8> {
        match self {
            Self::Bool => Some(1),
            Self::Smallint => Some(2),
            Self::Integer | Self::Real | Self::Date => Some(4),
            Self::Bigint | Self::Double | Self::Time => Some(8),
            Self::Timestamp | Self::Timestamptz => Some(8),
            Self::Uuid => Some(16),
            _ => None,
        }
    }

    /// Returns the `n` of `char(n)` and `varchar(n)`, which counts characters.
    pub(crate) const fn length(self) -> Option<u32> {
        match self {
            Self::Varchar(length) | Self::Char(length) => length,
            _ => None,
        }
    }

    /// Returns the length or the precision as one number, as the protocol and the catalog have it.
    pub(crate) fn modifier(self) -> Option<u32> {
        match self {
            Self::Numeric(Some(it)) => Some(u32::from(it.digits) << 16 | u32::from(it.scale)),
            _ => self.length(),
        }
    }

    pub(crate) fn with_modifier(self, modifier: Option<u32>) -> Self {
        match self {
            Self::Varchar(_) => Self::Varchar(modifier),
            Self::Char(_) => Self::Char(modifier),
            Self::Numeric(_) => {
                Self::Numeric(modifier.and_then(|it| Precision::new(it >> 16, it & 0xffff)))
            }
            other => other,
        }
    }

    /// Returns the type without its length or precision.
    pub(crate) fn plain(self) -> Self {
        self.with_modifier(None)
    }

    pub(crate) const fn is_integer(self) -> bool {
        matches!(self, Self::Smallint | Self::Integer | Self::Bigint)
    }

    pub(crate) const fn is_float(self) -> bool {
        matches!(self, Self::Real | Self::Double)
    }

    pub(crate) const fn is_numeric(self) -> bool {
        matches!(self, Self::Numeric(_))
    }

    pub(crate) const fn is_char(self) -> bool {
        matches!(self, Self::Char(_))
    }

    /// Returns `number` as a value of this integer type. `None` stands for an overflow of `i128`.
    pub(crate) fn checked(self, number: Option<i128>) -> Result<Value> {
        match number {
            Some(number) if self.holds(number) => Ok(Value::Integer(number)),
            _ => Err(Code::OutOfRange.error(format!("{self} out of range"))),
        }
    }

    pub(crate) fn holds(self, number: i128) -> bool {
        match self {
            Self::Smallint => i16::try_from(number).is_ok(),
            Self::Integer => i32::try_from(number).is_ok(),
            _ => i64::try_from(number).is_ok(),
        }
    }
}

impl fmt::Display for DataType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Bool => "boolean",
            Self::Smallint => "smallint",
            Self::Integer => "integer",
            Self::Bigint => "bigint",
            Self::Timestamp => "timestamp without time zone",
            Self::Timestamptz => "timestamp with time zone",
            Self::Varchar(_) => "character varying",
            Self::Char(_) => "character",
            Self::Real => "real",
            Self::Double => "double precision",
            Self::Time => "time without time zone",
            _ => self.internal_name(),
        })?;
        match (self, self.length()) {
            (Self::Numeric(Some(Precision { digits, scale })), _) => {
                write!(f, "({digits},{scale})")
            }
            (_, Some(length)) => write!(f, "({length})"),
            (_, None) => Ok(()),
        }
    }
}

const ALL: [DataType; 17] = [
    DataType::Bool,
    DataType::Smallint,
    DataType::Integer,
    DataType::Bigint,
    DataType::Numeric(None),
    DataType::Real,
    DataType::Double,
    DataType::Date,
    DataType::Time,
    DataType::Bytea,
    DataType::Uuid,
    DataType::Timestamp,
    DataType::Timestamptz,
    DataType::Text,
    DataType::Varchar(None),
    DataType::Char(None),
    DataType::Unknown,
];
