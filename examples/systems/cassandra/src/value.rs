//! The types of columns. A value is always in the form that the protocol gives it.

pub(crate) mod collection;
mod kind;
mod number;
pub(crate) mod sortable;
mod timestamp;

use std::net::IpAddr;

use bytes::Bytes;

pub(crate) use kind::Type;
pub(crate) use number::VARINT_BYTES_MAX;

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

impl Value {
    pub(crate) fn into_bytes(self) -> Option<Bytes> {
        match self {
            Self::Set(bytes) => Some(bytes),
            Self::Null | Self::Unset => None,
        }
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
