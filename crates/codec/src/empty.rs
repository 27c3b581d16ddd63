//! Skips the value of an unknown field, and reports whether that value was empty.
//!
//! Readers tolerate empty unknown fields. A new version can therefore add a field, and stays
//! compatible with old readers until it starts to use that field. `explicit.rs` finds the fields
//! that only look empty.

use std::fmt;

use serde::Deserialize as _;
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};

use crate::somes::Somes;

/// A visitor that returns `true` for nil, false, zero, and strings or collections of length 0.
///
/// It reports every skipped nil to [`Somes`], which identifies nils by counting them.
#[derive(Clone, Copy)]
pub(crate) struct IsEmpty<'a, 'list>(pub(crate) &'a Somes<'list>);

impl<'de> DeserializeSeed<'de> for IsEmpty<'_, '_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, value: D) -> Result<bool, D::Error> {
        value.deserialize_ignored_any(self)
    }
}

impl<'de> Visitor<'de> for IsEmpty<'_, '_> {
    type Value = bool;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("any value")
    }

    fn visit_unit<E: Error>(self) -> Result<bool, E> {
        // A nil that is wrapped in `Some` carries information, so it is not empty.
        Ok(self.0.pass_nil::<E>().is_none())
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<bool, E> {
        Ok(!value)
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<bool, E> {
        Ok(value == 0)
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<bool, E> {
        Ok(value == 0)
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<bool, E> {
        Ok(value == 0.0)
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<bool, E> {
        Ok(value.is_empty())
    }

    fn visit_bytes<E: Error>(self, value: &[u8]) -> Result<bool, E> {
        Ok(value.is_empty())
    }

    /// `rmp_serde` presents a MessagePack extension type as a newtype struct.
    fn visit_newtype_struct<D: Deserializer<'de>>(self, value: D) -> Result<bool, D::Error> {
        IgnoredAny::deserialize(value)?;
        Ok(false)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<bool, A::Error> {
        let mut is_empty = true;
        while items.next_element_seed(self)?.is_some() {
            is_empty = false;
        }
        Ok(is_empty)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<bool, A::Error> {
        let mut is_empty = true;
        while entries.next_entry_seed(self, self)?.is_some() {
            is_empty = false;
        }
        Ok(is_empty)
    }
}
