//! Keeps the `Some` around a value that is written as nil, such as `Some(None)` and `Some(())`.
//!
//! MessagePack has no `Some`, so a list before the stored value names these nils:
//!
//! ```text
//! 0xc1 | 4 | u32 count | u32 index of a nil, .. | stored value
//! ```
//!
//! Nils are numbered from 0, and occur in the list once for each `Some` around them. Integers are
//! little-endian. Without the list, the rest is a value that release 0.1.1 reads.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::marker::PhantomData;

use serde::de::{Deserializer, Error, Visitor};
use serde::forward_to_deserialize_any;

use crate::form::NEVER_USED;

/// The index of a nil, as it is stored.
pub(crate) type NilIndex = [u8; 4];

/// One `Some` around a nil.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct SomeNil {
    pub(crate) index: NilIndex,
    pub(crate) place: Place,
}

/// A hash of the fields, variants and keys that lead to a value. Unlike the index of a nil, it does
/// not depend on the order of a map.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct Place(u64);

impl Place {
    #[inline]
    pub(crate) const fn below(self, step: u64) -> Self {
        // Each field pays for this, so it is a single multiplication.
        Self((self.0.rotate_left(23) ^ step).wrapping_mul(0x9e37_79b9_7f4a_7c15))
    }
}

/// Returns the list for the `written` somes, except those that a reading without a list has `added`
/// by itself. The usual `deserialize_with` for an `Option<Option<T>>` adds one.
pub(crate) fn list_of(written: &[SomeNil], added: &[SomeNil]) -> Vec<NilIndex> {
    // Equal neighbors surround the same nil.
    let added: BTreeMap<Place, usize> =
        added.chunk_by(SomeNil::eq).map(|somes| (somes[0].place, somes.len())).collect();

    let mut list = Vec::new();
    for somes in written.chunk_by(SomeNil::eq) {
        let needless = added.get(&somes[0].place).copied().unwrap_or(0);
        list.extend(somes.iter().skip(needless).map(|some| some.index));
    }
    list
}

/// Returns the stored form of a list, which is nothing for an empty one.
pub(crate) fn encode_list(somes: &[NilIndex]) -> Vec<u8> {
    match u32::try_from(somes.len()) {
        Ok(0) | Err(_) => Vec::new(),
        Ok(count) => [&[NEVER_USED, LIST], &count.to_le_bytes()[..], somes.as_flattened()].concat(),
    }
}

/// Returns the size that a list claims to have, from its first [`HEAD_BYTES`].
pub(crate) fn claimed_bytes(head: &[u8]) -> Option<usize> {
    let count = u32::from_le_bytes(*head.strip_prefix(&[NEVER_USED, LIST])?.first_chunk()?);
    (count as usize).checked_mul(size_of::<NilIndex>())?.checked_add(HEAD_BYTES)
}

/// Returns the size of the list with which `value` begins, or 0.
#[doc(hidden)]
#[must_use]
pub fn somes_bytes(value: &[u8]) -> usize {
    claimed_bytes(value).filter(|bytes| *bytes <= value.len()).unwrap_or(0)
}

/// Returns the list with which `value` begins, and the rest.
pub(crate) fn split(value: &[u8]) -> (&[NilIndex], &[u8]) {
    let (list, rest) = value.split_at(somes_bytes(value));
    let numbers = list.get(HEAD_BYTES..).unwrap_or_default();
    (numbers.as_chunks().0, rest)
}

/// The position of a reader in a list.
#[derive(Debug, Default)]
pub(crate) struct Somes<'a> {
    rest: Cell<&'a [NilIndex]>,
    next_nil: Cell<u32>,
}

impl<'a> Somes<'a> {
    pub(crate) const fn new(list: &'a [NilIndex]) -> Self {
        Self { rest: Cell::new(list), next_nil: Cell::new(0) }
    }

    /// Counts a nil. Returns the content of its outermost `Some`, if it has one.
    pub(crate) fn pass_nil<E>(&self) -> Option<Nil<E>> {
        let number = self.next_nil.get();
        self.next_nil.set(number.wrapping_add(1));

        let rest = self.rest.get();
        let somes = rest.iter().take_while(|it| **it == number.to_le_bytes()).count();
        self.rest.set(&rest[somes..]);
        Nil { somes: somes.min(NESTED_MAX), error: PhantomData }.strip_some()
    }
}

/// Deserializes a nil inside of any number of `Some`.
pub(crate) struct Nil<E> {
    somes: usize,
    error: PhantomData<E>,
}

impl<E> Nil<E> {
    fn strip_some(self) -> Option<Self> {
        Some(Self { somes: self.somes.checked_sub(1)?, ..self })
    }
}

impl<'de, E: Error> Deserializer<'de> for Nil<E> {
    type Error = E;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, E> {
        match self.strip_some() {
            Some(content) => visitor.visit_some(content),
            // An `Option` takes this for `None`.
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

/// The byte after 0xc1 that marks a list. Forms have 0 to 3 there.
pub(crate) const LIST: u8 = 4;

pub(crate) const HEAD_BYTES: usize = 6;

/// Each `Some` takes stack, so a list from a peer must not nest them without a limit.
const NESTED_MAX: usize = 16;
