//! Encodes the elements of sequences, tuples, maps and structs.
//!
//! This is the half of the [`Encoder`] that serde calls once per element. Besides writing each
//! element, it folds the element's hash into the fingerprint of the enclosing value.

use std::any::type_name;

use serde::ser::{
    Serialize, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant, SerializeTuple,
    SerializeTupleStruct, SerializeTupleVariant,
};

use crate::digest::{Digest, Kind, Look, hash_bytes, pair};
use crate::encoder::{Encoder, variant_digest};
use crate::error::EncodeError;
use crate::headers::Index;
use crate::order::ContentOrder;
use crate::output::Header;
use crate::somes::Place;

/// A sequence, tuple, map or struct that is being encoded.
///
/// Tuples hash their elements in order, and so do the lists of a state (`order.rs`). The others add
/// the hashes up, because serde presents a `HashSet` as a sequence, and its order is random.
pub(crate) struct Compound<'e, 'a> {
    encoder: &'e mut Encoder<'a>,
    kind: Kind,
    /// The hash of the type name. It distinguishes untagged variants that wrap different structs.
    name: u64,
    /// The name of the enum variant whose content this is, if any.
    variant: Option<&'static str>,
    /// The position of a placeholder for the header, if serde did not announce the length.
    header_position: Option<usize>,
    /// The number of elements so far.
    len: usize,
    /// The combined hashes of the elements.
    content_hash: u64,
    /// The hash of the key whose value comes next.
    key: u64,
    /// The index of the entry whose value comes next, for `explicit.rs`.
    entry: Index,
    /// The rule for the order within its elements, and that for the fields of a flattened struct.
    content_order: ContentOrder,
    field_order: ContentOrder,
    /// Whether the order of its elements is part of the hash.
    is_ordered: bool,
    /// A hash of the path to this value, for `somes.rs`. All elements of a sequence have the same
    /// place, because their order may vary.
    place: Place,
}

impl<'e, 'a> Compound<'e, 'a> {
    /// Opens a nesting level and writes the header. `name` is the type name, or empty.
    #[inline]
    pub(crate) fn begin(
        encoder: &'e mut Encoder<'a>,
        kind: Kind,
        name: &str,
        len: Option<usize>,
    ) -> Result<Self, EncodeError> {
        encoder.descend()?;

        let mut header_position = None;
        match len {
            Some(len) => encoder.out.header(header(kind), len)?,
            None => header_position = Some(encoder.out.reserve_header()),
        }

        let order = encoder.order;
        Ok(Self {
            kind,
            name: if name.is_empty() { 0 } else { encoder.hash_of_type(name) },
            variant: None,
            header_position,
            len: 0,
            content_hash: 0,
            key: 0,
            entry: Index::default(),
            content_order: order.of_content(name),
            field_order: order.of_flattened(),
            is_ordered: kind == Kind::Tuple || order.is_ordered(kind),
            place: encoder.place,
            encoder,
        })
    }

    /// Marks this value as the content of an enum variant.
    #[inline]
    pub(crate) const fn of_variant(mut self, variant: &'static str) -> Self {
        self.variant = Some(variant);
        self
    }

    /// Returns the serializer for an element, a key, or the value of an entry, of the type `T`.
    #[inline]
    fn child<T: ?Sized>(&mut self) -> &mut Encoder<'a> {
        self.encoder.order = self.content_order.of_child::<T>();
        self.encoder
    }

    /// Counts an element or an entry, and adds its `hash` to that of this value.
    #[inline]
    const fn add(&mut self, hash: u64) {
        self.len += 1;
        self.content_hash = if self.is_ordered {
            pair(self.content_hash, hash)
        } else {
            self.content_hash.wrapping_add(hash)
        };
    }

    /// Adds the current entry, whose key is hashed already.
    #[inline]
    fn add_entry(&mut self, value: Digest) {
        // Serde presents a struct with `flatten` as a map of unknown length.
        let may_be_field = self.kind == Kind::Struct || self.header_position.is_some();
        if may_be_field && value.is_explicit() {
            self.encoder.explicit.push(self.entry);
        }
        // A later version of the type may have further fields, which have their defaults.
        let looks_unused = value.look != Look::Full && !value.is_some;
        if self.encoder.spans_versions && looks_unused && self.kind == Kind::Struct {
            return;
        }
        self.add(pair(self.key, value.hash));
    }

    /// Prepends the name of the variant, if any, to the path of `error`.
    #[cold]
    fn within_variant(&self, error: EncodeError) -> EncodeError {
        match self.variant {
            Some(variant) => error.within(variant),
            None => error,
        }
    }

    /// Completes the header, closes the nesting level, and returns the digest of the whole value.
    #[inline]
    fn finish(self) -> Result<Digest, EncodeError> {
        if let Some(position) = self.header_position {
            self.encoder.out.fill_header(position, header(self.kind), self.len)?;
        }
        self.encoder.ascend();

        let digest = Digest::new(self.kind, pair(self.name, self.content_hash));
        let Some(variant) = self.variant else { return Ok(digest.empty_if(self.len == 0)) };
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
        let element = value.serialize(self.child::<T>())?;
        self.add(element.hash);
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
        self.entry = self.encoder.begin_entry();
        self.key = key.serialize(self.child::<T>())?.hash;
        self.encoder.place = self.place.below(self.key);
        Ok(())
    }

    fn serialize_value<T: ?Sized + Serialize>(&mut self, value: &T) -> Result<(), EncodeError> {
        let value = value.serialize(self.child::<T>())?;
        self.add_entry(value);
        Ok(())
    }

    fn serialize_entry<K, V>(&mut self, key: &K, value: &V) -> Result<(), EncodeError>
    where
        K: ?Sized + Serialize,
        V: ?Sized + Serialize,
    {
        self.serialize_key(key)?;

        // Serde presents a struct with `flatten` as a map of unknown length with `str` keys. Such
        // entries are treated as fields, so their names may appear in errors.
        let is_struct_field = self.header_position.is_some() && type_name::<K>() == "str";
        if !is_struct_field {
            return self.serialize_value(value);
        }

        if self.encoder.outline.is_some() {
            self.encoder.enter(&text_of(key));
        }
        self.content_order = self.field_order;
        let value =
            value.serialize(self.child::<V>()).map_err(|error| error.within(&text_of(key)))?;
        self.encoder.leave(value);
        self.add_entry(value);
        Ok(())
    }

    #[inline]
    fn end(self) -> Result<Digest, EncodeError> {
        self.finish()
    }
}

/// Converts `key` to a `String`. `K` is known to be `str`, but is only accessible through serde.
fn text_of<K: ?Sized + Serialize>(key: &K) -> String {
    let bytes = rmp_serde::to_vec(key).unwrap_or_default();
    rmp_serde::from_slice(&bytes).unwrap_or_default()
}

/// Implements the serde traits for tuples, tuple structs and tuple variants.
macro_rules! tuples {
    ($($trait:ident::$method:ident)*) => {$(
        impl $trait for Compound<'_, '_> {
            type Ok = Digest;
            type Error = EncodeError;

            fn $method<T: ?Sized + Serialize>(&mut self, value: &T) -> Result<(), EncodeError> {
                self.encoder.place = self.place.below(self.len as u64 + 1);
                match value.serialize(self.child::<T>()) {
                    Ok(element) => self.add(element.hash),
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

/// Implements the serde traits for structs and struct variants.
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

                self.entry = self.encoder.begin_entry();
                self.key = hash_bytes(name.as_bytes());
                self.encoder.place = self.place.below(self.key);
                let value = match value.serialize(self.child::<T>()) {
                    Ok(value) => value,
                    Err(error) => return Err(self.within_variant(error.within(name))),
                };

                self.encoder.leave(value);
                self.add_entry(value);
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
