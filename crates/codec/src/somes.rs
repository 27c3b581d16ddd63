//! Preserves the `Some` around a value that is written as nil, such as `Some(None)` or `Some(())`.
//!
//! MessagePack writes `Some(x)` as plain `x`, so these values would be decoded as `None`. To
//! prevent that, a *`Some` list* in front of the stored value identifies the affected nils. The
//! nils of a value are numbered from 0, and each is listed once for every `Some` around it.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::marker::PhantomData;

use serde::de::{Deserializer, Error, Visitor};
use serde::forward_to_deserialize_any;

use crate::headers::Index;

/// One `Some` around a nil.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct SomeNil {
    pub(crate) index: Index,
    pub(crate) place: Place,
}

/// A hash of the fields, variants and keys that lead to a value. Unlike the index of a nil, it does
/// not depend on the order of a map.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct Place(u64);

impl Place {
    /// Returns the place of a child. `step` is its tuple position, or the hash of its name or key.
    #[inline]
    pub(crate) const fn below(self, step: u64) -> Self {
        // This runs for every field, so it is kept to a single multiplication.
        Self((self.0.rotate_left(23) ^ step).wrapping_mul(0x9e37_79b9_7f4a_7c15))
    }
}

/// Builds the `Some` list for a value.
///
/// `written` has every `Some` around a nil in the value. `added` returns those that the type's own
/// `Deserialize` restores, as the usual `deserialize_with` for `Option<Option<T>>` does. They are
/// left out of the list, or the reader would restore them twice. It is not generic, because
/// each encoded type would then compile a sort of its own.
pub(crate) fn list_of(written: &[SomeNil], added: &dyn Fn() -> Vec<SomeNil>) -> Vec<Index> {
    // `added` decodes the whole value, which most values do not need.
    if written.is_empty() {
        return Vec::new();
    }

    // A run of equal entries stands for nested `Some`s around the same nil.
    let added: BTreeMap<Place, usize> =
        added().chunk_by(SomeNil::eq).map(|somes| (somes[0].place, somes.len())).collect();

    let mut list = Vec::new();
    for somes in written.chunk_by(SomeNil::eq) {
        let added_count = added.get(&somes[0].place).copied().unwrap_or(0);
        list.extend(somes.iter().skip(added_count).map(|some| some.index));
    }
    list
}

/// A cursor over a `Some` list, which advances as the decoder encounters nils.
#[derive(Debug, Default)]
pub(crate) struct Somes<'a> {
    rest: Cell<&'a [Index]>,
    next_nil: Cell<u32>,
}

impl<'a> Somes<'a> {
    pub(crate) const fn new(list: &'a [Index]) -> Self {
        Self { rest: Cell::new(list), next_nil: Cell::new(0) }
    }

    /// Advances past one nil of the data. If that nil is listed, returns a deserializer for the
    /// content of its outermost `Some`.
    pub(crate) fn pass_nil<E>(&self) -> Option<Nil<E>> {
        let number = self.next_nil.get();
        self.next_nil.set(number.wrapping_add(1));

        let rest = self.rest.get();
        let somes = rest.iter().take_while(|index| **index == number.to_le_bytes()).count();
        self.rest.set(&rest[somes..]);
        Nil { somes: somes.min(NESTED_MAX), error: PhantomData }.strip_some()
    }
}

/// A deserializer that yields a nil wrapped in `somes` layers of `Some`.
pub(crate) struct Nil<E> {
    somes: usize,
    error: PhantomData<E>,
}

impl<E> Nil<E> {
    /// Removes one layer of `Some`. Returns `None` if only the nil is left.
    fn strip_some(self) -> Option<Self> {
        Some(Self { somes: self.somes.checked_sub(1)?, ..self })
    }
}

impl<'de, E: Error> Deserializer<'de> for Nil<E> {
    type Error = E;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, E> {
        match self.strip_some() {
            Some(content) => visitor.visit_some(content),
            // Both `()` and `Option` accept a unit, the latter as `None`.
            None => visitor.visit_unit(),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, E> {
        visitor.visit_newtype_struct(self)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option
        unit unit_struct seq tuple tuple_struct map struct enum identifier ignored_any
    }
}

/// The most `Some`s around one nil, so that a malicious list cannot overflow the stack.
const NESTED_MAX: usize = 16;
