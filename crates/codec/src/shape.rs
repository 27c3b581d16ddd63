//! Hashes a stream of MessagePack without knowing its Rust type.
//!
//! `state.rs` uses this to compare two encodings of a snapshot without loading either into memory.

use std::fmt;

use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};

use crate::digest::{Digest, Kind, float_bits, hash_bytes, pair};

/// A hash of all tokens of a value and their nesting. It ignores the order within collections.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Shape(u64);

impl Shape {
    const fn new(kind: Kind, content: u64) -> Self {
        Self(Digest::new(kind, content).hash)
    }
}

impl<'de> Deserialize<'de> for Shape {
    fn deserialize<D: Deserializer<'de>>(value: D) -> Result<Self, D::Error> {
        value.deserialize_any(ShapeVisitor)
    }
}

struct ShapeVisitor;

impl<'de> Visitor<'de> for ShapeVisitor {
    type Value = Shape;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("any value")
    }

    fn visit_unit<E: Error>(self) -> Result<Shape, E> {
        Ok(Shape::new(Kind::Unit, 0))
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Shape, E> {
        Ok(Shape::new(Kind::Bool, value.into()))
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Shape, E> {
        Ok(Shape::new(Kind::I64, value.cast_unsigned()))
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Shape, E> {
        Ok(Shape::new(Kind::U64, value))
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Shape, E> {
        Ok(Shape::new(Kind::F64, float_bits(value)))
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Shape, E> {
        Ok(Shape::new(Kind::Text, hash_bytes(value.as_bytes())))
    }

    fn visit_bytes<E: Error>(self, value: &[u8]) -> Result<Shape, E> {
        Ok(Shape::new(Kind::Bytes, hash_bytes(value)))
    }

    /// `rmp_serde` presents a MessagePack extension type as a newtype struct.
    fn visit_newtype_struct<D: Deserializer<'de>>(self, value: D) -> Result<Shape, D::Error> {
        Ok(Shape::new(Kind::Newtype, Shape::deserialize(value)?.0))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Shape, A::Error> {
        let mut sum = 0_u64;
        while let Some(Shape(item)) = items.next_element()? {
            sum = sum.wrapping_add(item);
        }
        Ok(Shape::new(Kind::Sequence, sum))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Shape, A::Error> {
        let mut sum = 0_u64;
        while let Some((Shape(key), Shape(value))) = entries.next_entry()? {
            sum = sum.wrapping_add(pair(key, value));
        }
        Ok(Shape::new(Kind::Map, sum))
    }
}
