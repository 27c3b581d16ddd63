//! The values of SQL, and their forms as text and in binary.

mod binary;
mod cast;
mod data_type;
pub(crate) mod decimal;
pub(crate) mod float;
mod octets;
mod text;
pub(crate) mod timestamp;

use std::sync::Arc;

pub(crate) use self::cast::{Cast, Coercion};
pub(crate) use self::data_type::{Category, DataType, Precision};
pub(crate) use self::decimal::Decimal;
pub(crate) use self::float::Float;
pub(crate) use self::octets::hexadecimal;
pub(crate) use self::text::{parse_bool, utf8};
use crate::error::{Code, Result};

/// A value, whose exact type is known from its column or expression.
///
/// Values of one type have the order of the collation `C`, with null last.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Value {
    Bool(bool),
    /// Fits into a `bigint`. The width lets operations check their results afterwards.
    Integer(i128),
    Numeric(Arc<Decimal>),
    Float(Float),
    /// A value of `char(n)` has its padding.
    Text(Arc<str>),
    /// A `bytea` or a `uuid`.
    Bytes(Arc<[u8]>),
    /// Microseconds since the year 2000 began in UTC. A `date` is its midnight, and a `time` counts
    /// from midnight.
    Timestamp(i64),
    Null,
}

impl Value {
    pub(crate) fn text(text: impl AsRef<str>) -> Self {
        Self::Text(text.as_ref().into())
    }

    pub(crate) fn numeric(number: impl Into<Decimal>) -> Self {
        Self::Numeric(Arc::new(number.into()))
    }

    pub(crate) const fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    /// Returns the value without trailing spaces, which is how `char(n)` is compared.
    pub(crate) fn trimmed(self) -> Self {
        match &self {
            Self::Text(text) if text.ends_with(' ') => Self::text(text.trim_end_matches(' ')),
            _ => self,
        }
    }

    /// Returns an estimate of the memory that the value takes.
    pub(crate) fn bytes(&self) -> usize {
        size_of::<Self>() + self.content_bytes().map_or(0, |bytes| ALLOCATION_BYTES + bytes)
    }

    /// Returns the size of the content, for the types whose values differ in size.
    pub(crate) fn content_bytes(&self) -> Option<usize> {
        match self {
            Self::Text(text) => Some(text.len()),
            Self::Bytes(bytes) => Some(bytes.len()),
            Self::Numeric(number) => Some(number.bytes()),
            _ => None,
        }
    }
}

/// Returns an estimate of the memory that `row` takes.
pub(crate) fn row_bytes(row: &[Value]) -> usize {
    size_of::<Vec<Value>>() + row.iter().map(Value::bytes).sum::<usize>()
}

/// Fails if a text or a row of this size may not be built.
pub(crate) fn check_size(what: &str, bytes: usize) -> Result<()> {
    if bytes > BYTES_MAX {
        let message = format!("a {what} has {bytes} bytes, and {BYTES_MAX} are allowed");
        return Err(Code::LimitExceeded.error(message));
    }
    Ok(())
}

/// The largest value of a transaction.
pub(crate) const BYTES_MAX: usize = 1_000_000;

const ALLOCATION_BYTES: usize = 16;
