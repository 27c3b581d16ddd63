//! The serializer of this crate.
//!
//! In a single pass, it writes a value as MessagePack, enforces the depth limits, and computes the
//! value's fingerprint: a hash of the serializer calls, which the round-trip check compares.
//!
//! [`Form::Compact`] has the bytes of `rmp_serde` with named fields and
//! `BytesMode::ForceIterables`.

use bytes::BytesMut;
use serde::ser::{Serialize, SerializeSeq as _, Serializer};

use crate::byte::as_byte;
use crate::compound::Compound;
use crate::digest::{Digest, Kind, Look, float_bits, hash_bytes, pair};
use crate::encode::COMMAND;
use crate::error::{Cause, EncodeError, Hazard};
use crate::form::Form;
use crate::headers::Index;
use crate::limits::UNLIMITED;
use crate::order::Order;
use crate::outline::Outline;
use crate::output::{FALSE, FLOAT_32, FLOAT_64, Header, NIL, Output, TRUE};
use crate::somes::{Place, SomeNil};
use crate::spill::Spill;
use crate::spool::{BLOCK_BYTES, Spool};

/// A serializer whose result is the [`Digest`] of the value.
pub(crate) struct Encoder<'a> {
    pub(crate) out: Output<'a>,
    /// If present, collects a hash for each field, so that an error can name the field.
    pub(crate) outline: Option<&'a mut Outline>,
    form: Form,
    limits: Limits,
    /// The current nesting depth.
    levels: usize,
    /// The greatest nesting depth so far.
    deepest: usize,
    /// The stack address at which encoding began.
    stack_start: usize,
    /// A hash of the path to the current value.
    pub(crate) place: Place,
    /// The number of nils written so far, which is the index of the next one.
    next_nil: u32,
    /// Every `Some` that wraps a nil. MessagePack cannot express these; see `somes.rs`.
    somes: Vec<SomeNil>,
    /// The number of map entries begun so far, which is the index of the next one.
    next_entry: u32,
    /// The entries that hold `Some` of an empty value; see `explicit.rs`.
    pub(crate) explicit: Vec<Index>,
    /// Whether the order within the current value is part of the fingerprint.
    pub(crate) order: Order,
    /// Whether the fingerprint leaves out the names of types, and fields that look unused.
    pub(crate) spans_versions: bool,
}

/// How deep a value may be.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// Each struct, tuple, collection and variant with content is a level.
    pub(crate) max_levels: usize,
    /// The stack that encoding may use. The cost of a level depends on the type and on the build.
    pub(crate) max_stack_bytes: usize,
}

/// The result of encoding a value.
#[derive(Clone, Debug)]
pub(crate) struct Encoded {
    pub(crate) fingerprint: u64,
    /// The greatest nesting depth in the value.
    pub(crate) levels: usize,
    /// Every `Some` that wraps a nil.
    pub(crate) somes: Vec<SomeNil>,
    /// The entries that hold `Some` of an empty value.
    pub(crate) explicit: Vec<Index>,
}

/// Appends `value` to `out`, without a prefix, and fills `outline`.
pub(crate) fn write<T: Serialize>(
    value: &T,
    form: Form,
    limits: Limits,
    out: &mut BytesMut,
    outline: Option<&mut Outline>,
) -> Result<Encoded, EncodeError> {
    write_to(value, form, limits, Output::to(out), outline)
}

/// Like [`write()`], but streams the output to `spool`, and buffers only one block.
pub(crate) fn write_spooled<T: Serialize>(
    value: &T,
    form: Form,
    limits: Limits,
    spool: &mut Spool,
    outline: Option<&mut Outline>,
) -> Result<Encoded, EncodeError> {
    let mut buffer = BytesMut::new();
    let out = Output { buffer: Some(&mut buffer), spill: Some(Spill::new(spool)) };
    write_to(value, form, limits, out, outline)
}

fn write_to<'a, T: Serialize>(
    value: &T,
    form: Form,
    limits: Limits,
    out: Output<'a>,
    outline: Option<&'a mut Outline>,
) -> Result<Encoded, EncodeError> {
    let mut encoder = Encoder::new(out, form, limits);
    let fingerprint = if form.is_human_readable() {
        value.serialize(&mut encoder)?;
        // Fingerprints always cover the binary representation of a type, because the readable one
        // may drop details. That takes a second pass.
        hash(value, limits, outline)?
    } else {
        encoder.outline = outline;
        value.serialize(&mut encoder)?.hash
    };

    encoder.out.flush();
    let Encoder { deepest: levels, somes, explicit, .. } = encoder;
    Ok(Encoded { fingerprint, levels, somes, explicit })
}

/// Returns the fingerprint of `value`, and fills `outline`.
pub(crate) fn hash<T: Serialize>(
    value: &T,
    limits: Limits,
    outline: Option<&mut Outline>,
) -> Result<u64, EncodeError> {
    let mut encoder = Encoder { outline, ..Encoder::new(Output::default(), Form::Arrays, limits) };
    Ok(value.serialize(&mut encoder)?.hash)
}

/// Like [`hash`], but the order of the lists that `state` holds is part of the fingerprint.
pub(crate) fn hash_in_order<T: Serialize>(state: &T) -> Result<u64, EncodeError> {
    let mut encoder = Encoder::new(Output::default(), Form::Arrays, UNLIMITED);
    encoder.order = Order::of_state::<T>();
    Ok(state.serialize(&mut encoder)?.hash)
}

/// Like [`hash_in_order`], without the names of types and without fields that look unused.
pub(crate) fn hash_across_versions<T: Serialize>(command: &T) -> Result<u64, EncodeError> {
    let mut encoder = Encoder::new(Output::default(), Form::Arrays, COMMAND);
    encoder.order = Order::of_state::<T>();
    encoder.spans_versions = true;
    Ok(command.serialize(&mut encoder)?.hash)
}

/// Returns each `Some` around a nil in `value`.
pub(crate) fn somes_of<T: Serialize>(value: &T, form: Form) -> Vec<SomeNil> {
    let encoded = write_to(value, form, UNLIMITED, Output::default(), None);
    encoded.map(|encoded| encoded.somes).unwrap_or_default()
}

impl<'a> Encoder<'a> {
    fn new(out: Output<'a>, form: Form, limits: Limits) -> Self {
        let stack_start = stack_position();
        Self {
            out,
            outline: None,
            form,
            limits,
            levels: 0,
            deepest: 0,
            stack_start,
            place: Place::default(),
            next_nil: 0,
            somes: Vec::new(),
            next_entry: 0,
            explicit: Vec::new(),
            order: Order::Ignored,
            spans_versions: false,
        }
    }

    /// Returns the share of the name of a type in the fingerprint.
    #[inline]
    pub(crate) fn hash_of_type(&self, name: &str) -> u64 {
        if self.spans_versions { 0 } else { hash_bytes(name.as_bytes()) }
    }

    /// Enters a nesting level, and fails if that exceeds a limit.
    #[inline]
    pub(crate) fn descend(&mut self) -> Result<(), EncodeError> {
        self.levels += 1;
        self.deepest = self.deepest.max(self.levels);
        if self.levels > self.limits.max_levels {
            return Err(Cause::TooDeep { max_levels: self.limits.max_levels }.into());
        }
        self.check_stack()
    }

    #[inline]
    pub(crate) const fn ascend(&mut self) {
        self.levels -= 1;
    }

    /// Begins a field or a variant in the outline.
    #[inline]
    pub(crate) fn enter(&mut self, name: &str) {
        if let Some(outline) = &mut self.outline {
            outline.enter(name);
        }
    }

    /// Ends the field or variant that `enter` began.
    #[inline]
    pub(crate) fn leave(&mut self, digest: Digest) {
        if let Some(outline) = &mut self.outline {
            outline.leave(digest);
        }
    }

    /// Counts an entry of a map, and returns its index.
    #[inline]
    pub(crate) const fn begin_entry(&mut self) -> Index {
        let index = self.next_entry;
        self.next_entry = index.wrapping_add(1);
        index.to_le_bytes()
    }

    /// Writes the start of a variant with content, which is encoded as the map
    /// `{variant: content}`.
    fn begin_variant(&mut self, variant: &str) -> Result<(), EncodeError> {
        self.out.header(Header::Map, 1)?;
        self.begin_entry();
        self.enter(variant);
        self.place = self.place.below(hash_bytes(variant.as_bytes()));
        self.out.text(variant)
    }

    #[inline]
    fn check_stack(&self) -> Result<(), EncodeError> {
        if stack_position().abs_diff(self.stack_start) > self.limits.max_stack_bytes {
            return Err(Cause::OutOfStack.into());
        }
        Ok(())
    }

    #[inline]
    fn nil(&mut self) {
        self.out.raw(&[NIL]);
        self.next_nil = self.next_nil.wrapping_add(1);
    }

    /// Records that the current field has a type that often fails below `flatten`, `tag` or
    /// `untagged`. If decoding fails, the error points to such a field.
    fn note_hazard(&self, hazard: Hazard) {
        if let Some(outline) = &self.outline {
            outline.note(hazard);
        }
    }

    /// Writes a 128-bit integer as a byte string, because MessagePack has no such type.
    fn wide_integer(&mut self, kind: Kind, bytes: [u8; 16]) -> Result<Digest, EncodeError> {
        self.note_hazard(Hazard::WideInteger);
        self.out.bytes(&bytes)?;
        Ok(Digest::new(kind, hash_bytes(&bytes)))
    }

    /// Writes a sequence that starts with a `u8`: as a byte string in the compact form, and as an
    /// array otherwise.
    fn byte_sequence(
        &mut self,
        mut items: impl Iterator<Item: Serialize>,
        len: usize,
    ) -> Result<Digest, EncodeError> {
        self.note_hazard(Hazard::Bytes);
        self.descend()?;

        let mut sum = 0_u64;
        if self.form == Form::Compact && self.out.buffer.is_some() {
            self.out.header(Header::Bytes, len)?;
            for start in (0..len).step_by(BLOCK_BYTES) {
                let block = self.out.zeros(BLOCK_BYTES.min(len - start));
                for (slot, item) in block.iter_mut().zip(&mut items) {
                    *slot = as_byte(&item).ok_or(Cause::MixedSequence)?;
                    sum = sum.wrapping_add(Digest::of_byte(*slot));
                }
            }
        } else {
            self.out.header(Header::Array, len)?;
            for item in items {
                sum = sum.wrapping_add(item.serialize(&mut *self)?.hash);
            }
        }

        self.ascend();
        // This must equal the digest that `Compound` computes for the same sequence.
        Ok(Digest::new(Kind::Sequence, pair(0, sum)).empty_if(len == 0))
    }

    /// Writes a MessagePack extension type, which `rmp_serde` models as a specially named newtype.
    fn extension<T: ?Sized + Serialize>(&mut self, value: &T) -> Result<Digest, EncodeError> {
        let mut bytes = Vec::new();
        rmp_serde::Serializer::new(&mut bytes)
            .serialize_newtype_struct(rmp_serde::MSGPACK_EXT_STRUCT_NAME, value)
            .map_err(|_| Cause::Refused)?;
        self.out.raw(&bytes);
        Ok(Digest::new(Kind::Newtype, hash_bytes(&bytes)))
    }
}

/// Returns an address near the top of the stack.
#[inline]
fn stack_position() -> usize {
    let local = 0_u8;
    std::ptr::from_ref(std::hint::black_box(&local)).addr()
}

/// Returns the digest of a variant whose content has the hash `content`.
#[inline]
pub(crate) fn variant_digest(variant: &str, content: u64) -> Digest {
    Digest::new(Kind::Variant, pair(hash_bytes(variant.as_bytes()), content))
}

/// Implements the methods for integers of up to 64 bits. Each row has the serde method, the `Kind`
/// to hash, and the method of `Output` that writes the number.
macro_rules! integers {
    ($($method:ident($type:ty) $kind:ident $write:ident)*) => {$(
        #[inline]
        fn $method(self, number: $type) -> Result<Digest, EncodeError> {
            let number = number.into();
            self.out.$write(number);
            let bits = u64::from_le_bytes(number.to_le_bytes());
            Ok(Digest::new(Kind::$kind, bits).empty_if(bits == 0))
        }
    )*};
}

impl<'e, 'a> Serializer for &'e mut Encoder<'a> {
    type Ok = Digest;
    type Error = EncodeError;
    type SerializeSeq = Compound<'e, 'a>;
    type SerializeTuple = Compound<'e, 'a>;
    type SerializeTupleStruct = Compound<'e, 'a>;
    type SerializeTupleVariant = Compound<'e, 'a>;
    type SerializeMap = Compound<'e, 'a>;
    type SerializeStruct = Compound<'e, 'a>;
    type SerializeStructVariant = Compound<'e, 'a>;

    integers! {
        serialize_i8(i8) I8 signed
        serialize_i16(i16) I16 signed
        serialize_i32(i32) I32 signed
        serialize_i64(i64) I64 signed
        serialize_u16(u16) U16 unsigned
        serialize_u32(u32) U32 unsigned
        serialize_u64(u64) U64 unsigned
    }

    #[inline]
    fn serialize_u8(self, byte: u8) -> Result<Digest, EncodeError> {
        self.out.unsigned(byte.into());
        let look = if byte == 0 { Look::Empty } else { Look::Full };
        Ok(Digest { hash: Digest::of_byte(byte), look, is_some: false })
    }

    fn serialize_i128(self, number: i128) -> Result<Digest, EncodeError> {
        self.wide_integer(Kind::I128, number.to_be_bytes())
    }

    fn serialize_u128(self, number: u128) -> Result<Digest, EncodeError> {
        self.wide_integer(Kind::U128, number.to_be_bytes())
    }

    #[inline]
    fn serialize_bool(self, value: bool) -> Result<Digest, EncodeError> {
        self.out.raw(&[if value { TRUE } else { FALSE }]);
        Ok(Digest::new(Kind::Bool, value.into()).empty_if(!value))
    }

    fn serialize_f32(self, number: f32) -> Result<Digest, EncodeError> {
        self.out.marked(FLOAT_32, &number.to_be_bytes());
        Ok(Digest::new(Kind::F32, float_bits(number.into())).empty_if(number == 0.0))
    }

    fn serialize_f64(self, number: f64) -> Result<Digest, EncodeError> {
        self.out.marked(FLOAT_64, &number.to_be_bytes());
        Ok(Digest::new(Kind::F64, float_bits(number)).empty_if(number == 0.0))
    }

    fn serialize_char(self, value: char) -> Result<Digest, EncodeError> {
        self.out.text(value.encode_utf8(&mut [0; 4]))?;
        Ok(Digest::new(Kind::Char, value.into()))
    }

    #[inline]
    fn serialize_str(self, text: &str) -> Result<Digest, EncodeError> {
        self.out.text(text)?;
        Ok(Digest::new(Kind::Text, hash_bytes(text.as_bytes())).empty_if(text.is_empty()))
    }

    #[inline]
    fn serialize_bytes(self, bytes: &[u8]) -> Result<Digest, EncodeError> {
        self.note_hazard(Hazard::Bytes);
        if self.form >= Form::ReadableArrays {
            self.byte_sequence(bytes.iter(), bytes.len())?;
        } else {
            self.out.bytes(bytes)?;
        }
        Ok(Digest::new(Kind::Bytes, hash_bytes(bytes)).empty_if(bytes.is_empty()))
    }

    #[inline]
    fn serialize_none(self) -> Result<Digest, EncodeError> {
        self.nil();
        Ok(Digest::NONE)
    }

    fn serialize_some<T: ?Sized + Serialize>(self, value: &T) -> Result<Digest, EncodeError> {
        self.check_stack()?;
        let nil_index = self.next_nil;
        self.order = self.order.of_content("Option").of_child::<T>();
        let content = value.serialize(&mut *self)?;
        if content.look == Look::Nil {
            // The output is the same as for `None`, so the `Some` has to be recorded separately.
            self.somes.push(SomeNil { index: nil_index.to_le_bytes(), place: self.place });
        }
        Ok(Digest { look: content.look, is_some: true, ..Digest::new(Kind::Some, content.hash) })
    }

    #[inline]
    fn serialize_unit(self) -> Result<Digest, EncodeError> {
        self.nil();
        Ok(Digest::UNIT)
    }

    fn serialize_unit_struct(self, name: &'static str) -> Result<Digest, EncodeError> {
        let look = if self.form == Form::LikeJson {
            self.nil();
            Look::Nil
        } else {
            self.out.header(Header::Array, 0)?;
            Look::Empty
        };
        Ok(Digest { look, ..Digest::new(Kind::Unit, self.hash_of_type(name)) })
    }

    #[inline]
    fn serialize_unit_variant(
        self,
        name: &'static str,
        _: u32,
        variant: &'static str,
    ) -> Result<Digest, EncodeError> {
        self.out.text(variant)?;
        Ok(variant_digest(variant, self.hash_of_type(name)))
    }

    fn serialize_newtype_struct<T: ?Sized + Serialize>(
        self,
        name: &'static str,
        value: &T,
    ) -> Result<Digest, EncodeError> {
        if name == rmp_serde::MSGPACK_EXT_STRUCT_NAME {
            return self.extension(value);
        }
        self.check_stack()?;
        self.order = self.order.of_content(name).of_child::<T>();
        let content = value.serialize(&mut *self)?;
        let hash = Digest::new(Kind::Newtype, pair(self.hash_of_type(name), content.hash)).hash;
        Ok(Digest { hash, ..content })
    }

    fn serialize_newtype_variant<T: ?Sized + Serialize>(
        self,
        name: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<Digest, EncodeError> {
        self.descend()?;
        self.begin_variant(variant)?;
        self.order = self.order.of_content(name).of_child::<T>();
        let content = value.serialize(&mut *self).map_err(|error| error.within(variant))?;
        let digest = variant_digest(variant, pair(self.hash_of_type(name), content.hash));
        self.leave(digest);
        self.ascend();
        Ok(digest)
    }

    #[inline]
    fn serialize_seq(self, len: Option<usize>) -> Result<Compound<'e, 'a>, EncodeError> {
        Compound::begin(self, Kind::Sequence, "", len)
    }

    #[inline]
    fn serialize_tuple(self, len: usize) -> Result<Compound<'e, 'a>, EncodeError> {
        Compound::begin(self, Kind::Tuple, "", Some(len))
    }

    #[inline]
    fn serialize_tuple_struct(
        self,
        name: &'static str,
        len: usize,
    ) -> Result<Compound<'e, 'a>, EncodeError> {
        Compound::begin(self, Kind::Tuple, name, Some(len))
    }

    #[inline]
    fn serialize_tuple_variant(
        self,
        name: &'static str,
        _: u32,
        variant: &'static str,
        len: usize,
    ) -> Result<Compound<'e, 'a>, EncodeError> {
        self.begin_variant(variant)?;
        Ok(Compound::begin(self, Kind::Tuple, name, Some(len))?.of_variant(variant))
    }

    #[inline]
    fn serialize_map(self, len: Option<usize>) -> Result<Compound<'e, 'a>, EncodeError> {
        Compound::begin(self, Kind::Map, "", len)
    }

    #[inline]
    fn serialize_struct(
        self,
        name: &'static str,
        len: usize,
    ) -> Result<Compound<'e, 'a>, EncodeError> {
        Compound::begin(self, Kind::Struct, name, Some(len))
    }

    #[inline]
    fn serialize_struct_variant(
        self,
        name: &'static str,
        _: u32,
        variant: &'static str,
        len: usize,
    ) -> Result<Compound<'e, 'a>, EncodeError> {
        self.begin_variant(variant)?;
        Ok(Compound::begin(self, Kind::Struct, name, Some(len))?.of_variant(variant))
    }

    fn collect_seq<I>(self, items: I) -> Result<Digest, EncodeError>
    where
        I: IntoIterator<Item: Serialize>,
    {
        let mut items = items.into_iter().peekable();
        let (at_least, at_most) = items.size_hint();
        let len = at_most.filter(|at_most| *at_most == at_least);

        // Match `rmp_serde`, which writes a byte string only if the items are the size of `u8` or
        // `&u8`, and the iterator is no larger than a slice iterator.
        let is_like_slice = [1, size_of::<&u8>()].contains(&size_of::<I::Item>())
            && size_of::<I::IntoIter>() <= size_of::<std::slice::Iter<'_, u8>>();
        if let Some(len) = len
            && is_like_slice
            && !self.order.is_ordered(Kind::Sequence)
            && items.peek().and_then(as_byte).is_some()
        {
            return self.byte_sequence(items, len);
        }

        let mut sequence = self.serialize_seq(len)?;
        for item in items {
            sequence.serialize_element(&item)?;
        }
        sequence.end()
    }

    #[inline]
    fn is_human_readable(&self) -> bool {
        // A type that asks this question has both a binary and a readable representation.
        self.note_hazard(Hazard::TwoRepresentations);
        self.form.is_human_readable()
    }
}
