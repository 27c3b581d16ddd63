//! The parts of which the binary formats of this crate are made.
//!
//! ```text
//! u16, u32, u64, usize, NodeId, Instant    a varint
//! u128, SagaId                             16 bytes, little-endian
//! Bytes, String                            the length as a varint, and the bytes
//! Vec                                      the count as a varint, and the items
//! struct                                   the fields, in the order of their `layout!`
//! enum                                     the byte of the variant, and its fields
//! message, record                          the version 1 as a byte, and the value
//! ```
//!
//! Each `layout!` lists its bytes and fields by hand, so a change of a type does not change its
//! format unnoticed.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Instant, NodeId, Wire as _, varint};

use crate::saga::SagaId;

/// A part of a format.
pub(crate) trait Field: Sized {
    fn put(&self, out: &mut BytesMut);
    fn take(input: &mut Bytes) -> Result<Self, DecodeError>;
}

/// Implements [`Field`] with a function that writes a value, and one that reads it.
macro_rules! field {
    ($type:ty, $put:expr, $take:expr) => {
        impl $crate::wire::Field for $type {
            fn put(&self, out: &mut bytes::BytesMut) {
                ($put as fn(&Self, &mut bytes::BytesMut))(self, out);
            }

            fn take(input: &mut bytes::Bytes) -> Result<Self, $crate::DecodeError> {
                ($take as fn(&mut bytes::Bytes) -> _)(input)
            }
        }
    };
}

/// Implements [`Field`] for a struct or an enum.
macro_rules! layout {
    (struct $type:ident { $($field:tt),* }) => {
        $crate::wire::field!(
            $type,
            |it, out| { $($crate::wire::Field::put(&it.$field, out);)* },
            |input| Ok($type { $($field: $crate::wire::Field::take(input)?),* })
        );
    };
    (enum $type:ident { $($byte:literal => $name:ident $(($($field:ident),*))?),* }) => {
        $crate::wire::field!(
            $type,
            |it, out| match it {
                $($type::$name $(($($field),*))? => {
                    bytes::BufMut::put_u8(out, $byte);
                    $($($crate::wire::Field::put($field, out);)*)?
                })*
            },
            |input| match bytes::Buf::try_get_u8(input)? {
                $($byte => {
                    $($(let $field = $crate::wire::Field::take(input)?;)*)?
                    Ok($type::$name $(($($field),*))?)
                })*
                found => Err($crate::DecodeError::UnknownKind { field: stringify!($type), found }),
            }
        );
    };
}

/// Implements `Wire` for a [`Field`] that is a whole message or record.
macro_rules! versioned {
    ($type:ty) => {
        impl quorate_core::Wire for $type {
            fn encode(&self, out: &mut bytes::BytesMut) {
                bytes::BufMut::put_u8(out, 1);
                $crate::wire::Field::put(self, out);
            }

            fn decode(input: &mut bytes::Bytes) -> Result<Self, $crate::DecodeError> {
                match bytes::Buf::try_get_u8(input)? {
                    1 => $crate::wire::Field::take(input),
                    found => Err($crate::DecodeError::UnknownKind { field: "version", found }),
                }
            }
        }
    };
}

/// Implements `Display` as the `Debug` of one line, which has the names of the code.
macro_rules! display_as_debug {
    ($($type:ty),*) => {$(
        impl std::fmt::Display for $type {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                write!(f, "{self:?}")
            }
        }
    )*};
}

pub(crate) use {display_as_debug, field, layout, versioned};

field!(u64, |it, out| varint::put(*it, out), take_number);
field!(u32, |it, out| varint::put((*it).into(), out), take_number);
field!(u16, |it, out| varint::put((*it).into(), out), take_number);
field!(usize, |it, out| varint::put(*it as u64, out), take_number);
field!(NodeId, |it, out| it.0.put(out), |input| take_number(input).map(NodeId));
field!(Instant, |it, out| it.as_nanos().put(out), |it| take_number(it).map(Instant::from_nanos));
field!(u128, |it, out| out.put_u128_le(*it), |input| Ok(input.try_get_u128_le()?));
field!(SagaId, |it, out| it.0.put(out), |input| u128::take(input).map(SagaId));
field!(String, String::encode, String::decode);
// Payloads are kept for long, so they must not share a large buffer of the log or the transport.
field!(Bytes, Bytes::encode, |input| Ok(Bytes::copy_from_slice(&Bytes::decode(input)?)));

impl<T: Field> Field for Vec<T> {
    fn put(&self, out: &mut BytesMut) {
        self.len().put(out);
        self.iter().for_each(|item| item.put(out));
    }

    fn take(input: &mut Bytes) -> Result<Self, DecodeError> {
        (0..varint::take_count("count", 1, input)?).map(|_| T::take(input)).collect()
    }
}

fn take_number<T: TryFrom<u64>>(input: &mut Bytes) -> Result<T, DecodeError> {
    let found = varint::take("number", input)?;
    T::try_from(found).map_err(|_| DecodeError::OutOfRange { field: "number", found })
}
