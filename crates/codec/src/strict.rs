//! Observes how serde reads a value.
//!
//! Serde silently skips fields that a struct does not have. [`Strict`] records them by wrapping the
//! deserializer and, recursively, every visitor and accessor that passes through it.
//!
//! For `#[serde(flatten)]` and for untagged or internally tagged enums, serde first copies the
//! input into an untyped buffer, and decodes from there. `Strict` cannot see into that buffer. It
//! only records that one was used, and [`loss`](super::loss) then looks for skipped fields.

use std::cell::{Cell, RefCell};

use serde::de::value::SeqDeserializer;
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error, MapAccess, SeqAccess, VariantAccess, Visitor,
};

use crate::empty::IsEmpty;
use crate::form::Form;
use crate::somes::Somes;

/// The state that all wrappers share while one value is decoded: settings, then observations.
#[derive(Debug, Default)]
pub(crate) struct Seen<'de> {
    pub(crate) form: Form,
    pub(crate) buffered_bytes: BufferedBytes,
    /// Tells which nils must be decoded as `Some`; see `somes.rs`.
    pub(crate) somes: Somes<'de>,
    /// The most recently decoded string. When a value is skipped, this is the name of its field.
    pub(crate) last_text: Cell<&'de str>,
    /// The name of the field or variant whose value comes next. Keys of maps are not names.
    pub(crate) name: Cell<Option<&'de str>>,
    /// The first ignored field that is not empty.
    pub(crate) unknown_field: Cell<Option<&'de str>>,
    /// The first ignored field that is empty: nil, false, zero or of length 0.
    pub(crate) empty_field: Cell<Option<&'de str>>,
    /// Whether serde may have buffered part of the input.
    pub(crate) has_buffer: Cell<bool>,
    /// Whether the buffered input contained a byte string.
    pub(crate) has_buffered_bytes: Cell<bool>,
    /// Whether a visitor rejected a string or bytes from a stream, perhaps because it needs to
    /// borrow them.
    pub(crate) has_refused_copy: Cell<bool>,
    /// The names that lead to an error, innermost first.
    pub(crate) error_path: RefCell<Vec<&'de str>>,
}

/// How byte strings are presented to serde's buffer. A `Vec<u8>` can only be decoded from a
/// buffered sequence, and a UUID only from buffered bytes.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) enum BufferedBytes {
    #[default]
    Bytes,
    Sequences,
    /// Like `Sequences`, except for byte strings that have the length of a UUID.
    SequencesExceptUuids,
}

impl<'de> Seen<'de> {
    /// Adds `name` to the path of the error, if `result` is one.
    fn trace<T, E>(&self, name: Option<&'de str>, result: Result<T, E>) -> Result<T, E> {
        if result.is_err()
            && let Some(name) = name
        {
            self.error_path.borrow_mut().push(name);
        }
        result
    }
}

/// Wraps a deserializer, a visitor or an accessor of serde, and records its calls in `seen`.
pub(crate) struct Strict<'a, 'de, T> {
    inner: T,
    seen: &'a Seen<'de>,
    /// Whether `inner` is a visitor that was passed to `deserialize_any`.
    is_buffer: bool,
}

impl<'a, 'de, T> Strict<'a, 'de, T> {
    pub(crate) const fn new(inner: T, seen: &'a Seen<'de>) -> Self {
        Self { inner, seen, is_buffer: false }
    }
}

/// Implements methods that forward their arguments to `inner`, with the visitor wrapped.
macro_rules! wrap_visitor {
    ($($method:ident($($argument:ident: $type:ty),*))*) => {$(
        fn $method<V: Visitor<'de>>(
            self,
            $($argument: $type,)*
            visitor: V,
        ) -> Result<V::Value, Self::Error> {
            self.inner.$method($($argument,)* Strict::new(visitor, self.seen))
        }
    )*};
}

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Strict<'_, 'de, D> {
    type Error = D::Error;

    wrap_visitor! {
        deserialize_bool() deserialize_char() deserialize_str()
        deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64() deserialize_i128()
        deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64() deserialize_u128()
        deserialize_f32() deserialize_f64() deserialize_string() deserialize_bytes()
        deserialize_byte_buf() deserialize_option() deserialize_unit() deserialize_seq()
        deserialize_map()
        deserialize_tuple(len: usize)
        deserialize_tuple_struct(name: &'static str, len: usize)
        deserialize_struct(name: &'static str, fields: &'static [&'static str])
        deserialize_enum(name: &'static str, variants: &'static [&'static str])
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        // A `RawValue` writes itself as a struct with one field, and expects a map when it is read.
        if name == RAW_JSON {
            return self.deserialize_map(visitor);
        }
        self.inner.deserialize_newtype_struct(name, Strict::new(visitor, self.seen))
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        if self.seen.form == Form::LikeJson {
            return self.deserialize_unit(visitor);
        }
        // The other forms store an empty array, which a wrapped visitor would count as a nil.
        self.inner.deserialize_unit_struct(name, visitor)
    }

    /// Serde fills its buffer through this method.
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.seen.has_buffer.set(true);
        self.inner.deserialize_any(Strict { inner: visitor, seen: self.seen, is_buffer: true })
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        let earlier_text = self.seen.last_text.get();
        let identifier = self.inner.deserialize_identifier(Strict::new(visitor, self.seen))?;

        // An identifier can also be a number. In that case `last_text` has not changed, and may
        // hold user data, which must not appear in an error as a name.
        let text = self.seen.last_text.get();
        let is_name = !std::ptr::eq(text, earlier_text);
        self.seen.name.set(is_name.then_some(text));
        Ok(identifier)
    }

    /// Serde calls this method to skip the value of an unknown field.
    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        let is_empty = IsEmpty(&self.seen.somes).deserialize(self.inner)?;
        let first = if is_empty { &self.seen.empty_field } else { &self.seen.unknown_field };
        if first.get().is_none() {
            first.set(Some(self.seen.last_text.get()));
        }
        visitor.visit_unit()
    }

    fn is_human_readable(&self) -> bool {
        self.seen.form.is_human_readable()
    }
}

/// Implements methods that pass a value on unchanged.
macro_rules! forward_value {
    ($($method:ident($type:ty))*) => {$(
        fn $method<E: Error>(self, value: $type) -> Result<V::Value, E> {
            self.inner.$method(value)
        }
    )*};
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Strict<'_, 'de, V> {
    type Value = V::Value;

    forward_value! {
        visit_bool(bool) visit_char(char) visit_f32(f32) visit_f64(f64)
        visit_i8(i8) visit_i16(i16) visit_i32(i32) visit_i64(i64) visit_i128(i128)
        visit_u8(u8) visit_u16(u16) visit_u32(u32) visit_u64(u64) visit_u128(u128)
        visit_string(String) visit_byte_buf(Vec<u8>)
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<V::Value, E> {
        self.inner.visit_str(value).inspect_err(|_| self.seen.has_refused_copy.set(true))
    }

    fn visit_bytes<E: Error>(self, value: &[u8]) -> Result<V::Value, E> {
        self.inner.visit_bytes(value).inspect_err(|_| self.seen.has_refused_copy.set(true))
    }

    fn visit_borrowed_bytes<E: Error>(self, value: &'de [u8]) -> Result<V::Value, E> {
        if !self.is_buffer {
            return self.inner.visit_borrowed_bytes(value);
        }
        self.seen.has_buffered_bytes.set(true);
        let is_sequence = match self.seen.buffered_bytes {
            BufferedBytes::Bytes => false,
            BufferedBytes::Sequences => true,
            BufferedBytes::SequencesExceptUuids => value.len() != UUID_BYTES,
        };
        if is_sequence {
            self.inner.visit_seq(SeqDeserializer::new(value.iter().copied()))
        } else {
            self.inner.visit_borrowed_bytes(value)
        }
    }

    fn visit_borrowed_str<E: Error>(self, value: &'de str) -> Result<V::Value, E> {
        self.seen.last_text.set(value);
        self.inner.visit_borrowed_str(value)
    }

    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.inner.expecting(formatter)
    }

    fn visit_none<E: Error>(self) -> Result<V::Value, E> {
        match self.seen.somes.pass_nil() {
            Some(content) => self.inner.visit_some(content),
            None => self.inner.visit_none(),
        }
    }

    fn visit_unit<E: Error>(self) -> Result<V::Value, E> {
        match self.seen.somes.pass_nil() {
            Some(content) => self.inner.visit_some(content),
            None => self.inner.visit_unit(),
        }
    }

    fn visit_some<D: Deserializer<'de>>(self, value: D) -> Result<V::Value, D::Error> {
        self.inner.visit_some(Strict::new(value, self.seen))
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, value: D) -> Result<V::Value, D::Error> {
        self.inner.visit_newtype_struct(Strict::new(value, self.seen))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<V::Value, A::Error> {
        self.inner.visit_seq(Strict::new(items, self.seen))
    }

    fn visit_map<A: MapAccess<'de>>(self, entries: A) -> Result<V::Value, A::Error> {
        self.inner.visit_map(Strict::new(entries, self.seen))
    }

    fn visit_enum<A: EnumAccess<'de>>(self, variant: A) -> Result<V::Value, A::Error> {
        self.inner.visit_enum(Strict::new(variant, self.seen))
    }
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for Strict<'_, 'de, S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, value: D) -> Result<S::Value, D::Error> {
        self.inner.deserialize(Strict::new(value, self.seen))
    }
}

impl<'de, A: SeqAccess<'de>> SeqAccess<'de> for Strict<'_, 'de, A> {
    type Error = A::Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, A::Error> {
        self.inner.next_element_seed(Strict::new(seed, self.seen))
    }

    fn size_hint(&self) -> Option<usize> {
        self.inner.size_hint()
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Strict<'_, 'de, A> {
    type Error = A::Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, A::Error> {
        self.seen.name.set(None);
        self.inner.next_key_seed(Strict::new(seed, self.seen))
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        let name = self.seen.name.take();
        self.seen.trace(name, self.inner.next_value_seed(Strict::new(seed, self.seen)))
    }

    fn size_hint(&self) -> Option<usize> {
        self.inner.size_hint()
    }
}

impl<'a, 'de, A: EnumAccess<'de>> EnumAccess<'de> for Strict<'a, 'de, A> {
    type Error = A::Error;
    type Variant = Strict<'a, 'de, A::Variant>;

    fn variant_seed<S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<(S::Value, Self::Variant), A::Error> {
        let (value, variant) = self.inner.variant_seed(Strict::new(seed, self.seen))?;
        Ok((value, Strict::new(variant, self.seen)))
    }
}

impl<'de, A: VariantAccess<'de>> VariantAccess<'de> for Strict<'_, 'de, A> {
    type Error = A::Error;

    fn unit_variant(self) -> Result<(), A::Error> {
        self.seen.name.set(None);
        self.inner.unit_variant()
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, A::Error> {
        let name = self.seen.name.take();
        self.seen.trace(name, self.inner.newtype_variant_seed(Strict::new(seed, self.seen)))
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, A::Error> {
        let name = self.seen.name.take();
        self.seen.trace(name, self.inner.tuple_variant(len, Strict::new(visitor, self.seen)))
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, A::Error> {
        let name = self.seen.name.take();
        self.seen.trace(name, self.inner.struct_variant(fields, Strict::new(visitor, self.seen)))
    }
}

const UUID_BYTES: usize = 16;

/// The name under which `serde_json::value::RawValue` presents itself to a format.
const RAW_JSON: &str = "$serde_json::private::RawValue";
