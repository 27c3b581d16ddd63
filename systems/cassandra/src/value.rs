//! The types of columns. A value is always in the form that the protocol gives it.

pub(crate) mod sortable;
mod timestamp;

use std::fmt;
use std::net::IpAddr;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::cql::Literal;

/// A value that is bound to a statement.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Value {
    /// Writes a cell.
    Set(Bytes),
    /// Deletes a cell.
    Null,
    /// Leaves a cell as it is.
    Unset,
}

#[derive(Clone, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub(crate) enum Type {
    Bigint,
    Blob,
    Boolean,
    Double,
    Int,
    Text,
    Timestamp,
    Timeuuid,
    Uuid,
    // Only system tables and `IN ?` have the remaining types.
    Inet,
    TextSet,
    TextMap,
    #[serde(skip)]
    List(Box<Self>),
}

impl Type {
    /// Returns a type that users may give to a column.
    pub(crate) fn named(name: &str) -> Option<Self> {
        match name {
            "bigint" => Some(Self::Bigint),
            "blob" => Some(Self::Blob),
            "boolean" => Some(Self::Boolean),
            "double" => Some(Self::Double),
            "int" => Some(Self::Int),
            "text" | "varchar" => Some(Self::Text),
            "timestamp" => Some(Self::Timestamp),
            "timeuuid" => Some(Self::Timeuuid),
            "uuid" => Some(Self::Uuid),
            _ => None,
        }
    }

    pub(crate) fn accepts(&self, value: &[u8]) -> bool {
        if self.width().is_some_and(|width| width != value.len()) {
            return false;
        }
        match self {
            Self::Text => str::from_utf8(value).is_ok(),
            Self::Timeuuid => uuid_version(value) == 1,
            _ => true,
        }
    }

    /// Returns the value of `literal`, if it is one of this type.
    pub(crate) fn convert(&self, literal: &Literal) -> Option<Bytes> {
        let value: Vec<u8> = match (self, literal) {
            (Self::Int, Literal::Number(text)) => text.parse::<i32>().ok()?.to_be_bytes().into(),
            (Self::Bigint | Self::Timestamp, Literal::Number(text)) => {
                text.parse::<i64>().ok()?.to_be_bytes().into()
            }
            (Self::Double, Literal::Number(text)) => text.parse::<f64>().ok()?.to_be_bytes().into(),
            (Self::Timestamp, Literal::Text(text)) => timestamp::parse(text)?.to_be_bytes().into(),
            (Self::Text, Literal::Text(text)) => text.clone().into(),
            (Self::Inet, Literal::Text(text)) => inet(text.parse().ok()?).into(),
            (Self::Boolean, Literal::Boolean(value)) => vec![u8::from(*value)],
            (Self::Blob, Literal::Blob(bytes)) => bytes.clone(),
            (Self::Uuid | Self::Timeuuid, Literal::Uuid(uuid)) => uuid.0.into(),
            _ => return None,
        };
        self.accepts(&value).then(|| value.into())
    }

    /// Returns the length of all values, if it is fixed.
    const fn width(&self) -> Option<usize> {
        match self {
            Self::Boolean => Some(1),
            Self::Int => Some(4),
            Self::Bigint | Self::Double | Self::Timestamp => Some(8),
            Self::Timeuuid | Self::Uuid => Some(16),
            _ => None,
        }
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match self {
            Self::Bigint => "bigint",
            Self::Blob => "blob",
            Self::Boolean => "boolean",
            Self::Double => "double",
            Self::Int => "int",
            Self::Text => "text",
            Self::Timestamp => "timestamp",
            Self::Timeuuid => "timeuuid",
            Self::Uuid => "uuid",
            Self::Inet => "inet",
            Self::TextSet => "set<text>",
            Self::TextMap => "map<text, text>",
            Self::List(element) => return write!(f, "list<{element}>"),
        };
        f.write_str(name)
    }
}

pub(crate) fn int(number: i32) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

pub(crate) fn bigint(number: i64) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

pub(crate) fn text(text: impl ToString) -> Bytes {
    text.to_string().into()
}

pub(crate) fn inet(address: IpAddr) -> Bytes {
    match address {
        IpAddr::V4(address) => Bytes::copy_from_slice(&address.octets()),
        IpAddr::V6(address) => Bytes::copy_from_slice(&address.octets()),
    }
}

const fn uuid_version(uuid: &[u8]) -> u8 {
    uuid[6] >> 4
}
