//! Detects whether a generic value is a `u8`.
//!
//! Serde presents a `Vec<u8>` like any other sequence. The encoder tests the elements with
//! [`as_byte`], so that it can write a compact byte string instead of an array.

use std::fmt;

use serde::ser::{Impossible, Serialize, Serializer};

/// Returns `value` if it serializes as a `u8`. Optimized builds reduce the call to a copy.
#[inline]
pub(crate) fn as_byte<T: Serialize>(value: &T) -> Option<u8> {
    value.serialize(OnlyByte).ok()
}

/// A serializer that accepts a `u8` and rejects every other type.
struct OnlyByte;

#[derive(Debug, thiserror::Error)]
#[error("the value is not a byte")]
struct NoByte;

impl serde::ser::Error for NoByte {
    fn custom<T: fmt::Display>(_: T) -> Self {
        Self
    }
}

/// Implements each listed `Serializer` method to return an error.
macro_rules! refuse {
    ($($method:ident$(<$value:ident>)?($($type:ty),*) -> $result:ty;)*) => {$(
        #[inline]
        fn $method$(<$value: ?Sized + Serialize>)?(self, $(_: $type),*) -> Result<$result, NoByte> {
            Err(NoByte)
        }
    )*};
}

type Never = Impossible<u8, NoByte>;
type Name = &'static str;

impl Serializer for OnlyByte {
    type Ok = u8;
    type Error = NoByte;
    type SerializeSeq = Never;
    type SerializeTuple = Never;
    type SerializeTupleStruct = Never;
    type SerializeTupleVariant = Never;
    type SerializeMap = Never;
    type SerializeStruct = Never;
    type SerializeStructVariant = Never;

    #[inline]
    fn serialize_u8(self, byte: u8) -> Result<u8, NoByte> {
        Ok(byte)
    }

    refuse! {
        serialize_bool(bool) -> u8;
        serialize_i8(i8) -> u8;
        serialize_i16(i16) -> u8;
        serialize_i32(i32) -> u8;
        serialize_i64(i64) -> u8;
        serialize_u16(u16) -> u8;
        serialize_u32(u32) -> u8;
        serialize_u64(u64) -> u8;
        serialize_f32(f32) -> u8;
        serialize_f64(f64) -> u8;
        serialize_char(char) -> u8;
        serialize_str(&str) -> u8;
        serialize_bytes(&[u8]) -> u8;
        serialize_none() -> u8;
        serialize_some<T>(&T) -> u8;
        serialize_unit() -> u8;
        serialize_unit_struct(Name) -> u8;
        serialize_unit_variant(Name, u32, Name) -> u8;
        serialize_newtype_struct<T>(Name, &T) -> u8;
        serialize_newtype_variant<T>(Name, u32, Name, &T) -> u8;
        serialize_seq(Option<usize>) -> Never;
        serialize_tuple(usize) -> Never;
        serialize_tuple_struct(Name, usize) -> Never;
        serialize_tuple_variant(Name, u32, Name, usize) -> Never;
        serialize_map(Option<usize>) -> Never;
        serialize_struct(Name, usize) -> Never;
        serialize_struct_variant(Name, u32, Name, usize) -> Never;
    }

    fn collect_str<T: ?Sized + fmt::Display>(self, _: &T) -> Result<u8, NoByte> {
        Err(NoByte)
    }
}
