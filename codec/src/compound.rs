//! Encodes the elements of sequences, tuples, maps and structs.

use std::any::type_name;

use serde::ser::{
    Serialize, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant, SerializeTuple,
    SerializeTupleStruct, SerializeTupleVariant,
};

use crate::digest::{Digest, Kind, hash_bytes, pair};
use crate::encoder::{Encoder, variant_digest};
use crate::error::EncodeError;
use crate::output::Header;
use crate::somes::Place;

/// A value with elements, while it is encoded.
///
/// The order of the elements counts only in tuples, because serde shows a `HashSet` as a sequence.
pub(crate) struct Compound<'e, 'a> {
    encoder: &'e mut Encoder<'a>,
    kind: Kind,
    /// The hash of the name of the type, which tells apart the variants of many untagged enums.
    name: u64,
    variant: Option<&'static str>,
    /// The position of the header, if the length is only known at the end.
    reserved: Option<usize>,
    len: usize,
    /// The combined hashes of the elements.
    content: u64,
    /// The hash of the key whose value comes next.
    key: u64,
    /// The place of this value. The elements of a sequence share it, because their order may vary.
    place: Place,
}

impl<'e, 'a> Compound<'e, 'a> {
    #[inline]
    pub(crate) fn begin(
        encoder: &'e mut Encoder<'a>,
        kind: Kind,
        name: &str,
        len: Option<usize>,
    ) -> Result<Self, EncodeError> {
        encoder.descend()?;
        let mut reserved = None;
        match len {
            Some(len) => encoder.out.header(header(kind), len)?,
            None => reserved = Some(encoder.out.reserve_header()),
        }
        let name = if name.is_empty() { 0 } else { hash_bytes(name.as_bytes()) };
        let place = encoder.place;
        Ok(Self { encoder, place, kind, name, variant: None, reserved, len: 0, content: 0, key: 0 })
    }

    #[inline]
    pub(crate) const fn of_variant(mut self, variant: &'static str) -> Self {
        self.variant = Some(variant);
        self
    }

    /// Adds a field of a struct. A field that is `None` counts as absent, because `Some(None)` is
    /// read back as `None`, which `skip_serializing_if` may then leave out.
    #[inline]
    fn add_field(&mut self, name: u64, value: Digest) {
        if value != Digest::NONE {
            self.content = self.content.wrapping_add(pair(name, value.hash));
        }
    }

    #[cold]
    fn within_variant(&self, error: EncodeError) -> EncodeError {
        match self.variant {
            Some(variant) => error.within(variant),
            None => error,
        }
    }

    #[inline]
    fn finish(self) -> Result<Digest, EncodeError> {
        if let Some(position) = self.reserved {
            self.encoder.out.fill_header(position, header(self.kind), self.len)?;
        }
        self.encoder.ascend();
        let digest = Digest::new(self.kind, pair(self.name, self.content));
        let Some(variant) = self.variant else { return Ok(digest) };
        let digest = variant_digest(variant, digest.hash);
        self.encoder.leave(digest);
        Ok(digest)
    }
}

#[inline]
const fn header(kind: Kind) -> Header {
    if matches!(kind, Kind::Map | Kind::Struct) { Header::Map } else { Header::Array }
}

impl SerializeSeq for Compound<'_, '_> {
    type Ok = Digest;
    type Error = EncodeError;

    fn serialize_element<T: ?Sized + Serialize>(&mut self, value: &T) -> Result<(), EncodeError> {
        self.encoder.place = self.place;
        let element = value.serialize(&mut *self.encoder)?;
        self.content = self.content.wrapping_add(element.hash);
        self.len += 1;
        Ok(())
    }

    #[inline]
    fn end(self) -> Result<Digest, EncodeError> {
        self.finish()
    }
}

impl SerializeMap for Compound<'_, '_> {
    type Ok = Digest;
    type Error = EncodeError;

    fn serialize_key<T: ?Sized + Serialize>(&mut self, key: &T) -> Result<(), EncodeError> {
        self.encoder.place = self.place;
        self.key = key.serialize(&mut *self.encoder)?.hash;
        self.encoder.place = self.place.below(self.key);
        Ok(())
    }

    fn serialize_value<T: ?Sized + Serialize>(&mut self, value: &T) -> Result<(), EncodeError> {
        let value = value.serialize(&mut *self.encoder)?;
        self.content = self.content.wrapping_add(pair(self.key, value.hash));
        self.len += 1;
        Ok(())
    }

    fn serialize_entry<K, V>(&mut self, key: &K, value: &V) -> Result<(), EncodeError>
    where
        K: ?Sized + Serialize,
        V: ?Sized + Serialize,
    {
        self.serialize_key(key)?;
        // A struct with `flatten` is a map of unknown length, whose fields have keys of type `str`.
        if self.reserved.is_none() || type_name::<K>() != "str" {
            return self.serialize_value(value);
        }
        if self.encoder.outline.is_some() {
            self.encoder.enter(&text_of(key));
        }
        let value =
            value.serialize(&mut *self.encoder).map_err(|error| error.within(&text_of(key)))?;
        self.encoder.leave(value);
        self.add_field(self.key, value);
        self.len += 1;
        Ok(())
    }

    #[inline]
    fn end(self) -> Result<Digest, EncodeError> {
        self.finish()
    }
}

/// Returns the text of `key`, which is a `str` behind a type parameter.
fn text_of<K: ?Sized + Serialize>(key: &K) -> String {
    let bytes = rmp_serde::to_vec(key).unwrap_or_default();
    rmp_serde::from_slice(&bytes).unwrap_or_default()
}

/// Implements the traits whose elements have a position.
macro_rules! tuples {
    ($($trait:ident::$method:ident)*) => {$(
        impl $trait for Compound<'_, '_> {
            type Ok = Digest;
            type Error = EncodeError;

            fn $method<T: ?Sized + Serialize>(&mut self, value: &T) -> Result<(), EncodeError> {
                self.len += 1;
                self.encoder.place = self.place.below(self.len as u64);
                match value.serialize(&mut *self.encoder) {
                    Ok(element) => self.content = pair(self.content, element.hash),
                    Err(error) => return Err(self.within_variant(error)),
                }
                Ok(())
            }

            #[inline]
            fn end(self) -> Result<Digest, EncodeError> {
                self.finish()
            }
        }
    )*};
}

tuples! {
    SerializeTuple::serialize_element
    SerializeTupleStruct::serialize_field
    SerializeTupleVariant::serialize_field
}

/// Implements the traits whose elements have a name.
macro_rules! structs {
    ($($trait:ident)*) => {$(
        impl $trait for Compound<'_, '_> {
            type Ok = Digest;
            type Error = EncodeError;

            fn serialize_field<T: ?Sized + Serialize>(
                &mut self,
                name: &'static str,
                value: &T,
            ) -> Result<(), EncodeError> {
                self.encoder.out.text(name)?;
                self.encoder.enter(name);
                let name_hash = hash_bytes(name.as_bytes());
                self.encoder.place = self.place.below(name_hash);
                let value = match value.serialize(&mut *self.encoder) {
                    Ok(value) => value,
                    Err(error) => return Err(self.within_variant(error.within(name))),
                };
                self.encoder.leave(value);
                self.add_field(name_hash, value);
                Ok(())
            }

            #[inline]
            fn end(self) -> Result<Digest, EncodeError> {
                self.finish()
            }
        }
    )*};
}

structs! { SerializeStruct SerializeStructVariant }
