//! The formats of strings, tuples and collections.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf as _, Bytes, BytesMut};

use super::{DecodeError, Wire, take_bytes};
use crate::{list, varint};

impl Wire for Bytes {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.len() as u64, out);
        out.extend_from_slice(self);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let length = varint::take("length", input)?;
        take_bytes(input, usize::try_from(length).unwrap_or(usize::MAX))
    }
}

/// The same bytes as [`Bytes`].
impl Wire for Vec<u8> {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.len() as u64, out);
        out.extend_from_slice(self);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Bytes::decode(input)?.to_vec())
    }
}

impl Wire for String {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.len() as u64, out);
        out.extend_from_slice(self.as_bytes());
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let bytes = Bytes::decode(input)?;
        let text =
            std::str::from_utf8(&bytes).map_err(|_| DecodeError::Mismatch { field: "UTF-8" });
        text.map(str::to_owned)
    }
}

impl<T: Wire> Wire for Option<T> {
    fn encode(&self, out: &mut BytesMut) {
        self.is_some().encode(out);
        if let Some(value) = self {
            value.encode(out);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        bool::decode(input)?.then(|| T::decode(input)).transpose()
    }
}

impl<const N: usize> Wire for [u8; N] {
    fn encode(&self, out: &mut BytesMut) {
        out.extend_from_slice(self);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let mut bytes = [0; N];
        input.try_copy_to_slice(&mut bytes)?;
        Ok(bytes)
    }
}

macro_rules! tuple {
    ($($name:ident $field:tt),*) => {
        impl<$($name: Wire),*> Wire for ($($name,)*) {
            fn encode(&self, out: &mut BytesMut) {
                $(self.$field.encode(out);)*
            }

            fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
                Ok(($($name::decode(input)?,)*))
            }
        }
    };
}

tuple!(A 0, B 1);
tuple!(A 0, B 1, C 2);
tuple!(A 0, B 1, C 2, D 3);

impl<T: Wire> Wire for Vec<T> {
    fn encode(&self, out: &mut BytesMut) {
        const { require_bytes::<T>() };
        list::put(self, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        list::take(usize::MAX, input, T::decode)
    }
}

impl<T: Ord + Wire> Wire for BTreeSet<T> {
    fn encode(&self, out: &mut BytesMut) {
        const { require_bytes::<T>() };
        varint::put(self.len() as u64, out);
        for item in self {
            item.encode(out);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let items = Vec::<T>::decode(input)?;
        if !items.is_sorted_by(|before, after| before < after) {
            return Err(DecodeError::Mismatch { field: "order of a set" });
        }
        Ok(items.into_iter().collect())
    }
}

impl<K: Ord + Wire, V: Wire> Wire for BTreeMap<K, V> {
    fn encode(&self, out: &mut BytesMut) {
        const { require_bytes::<(K, V)>() };
        varint::put(self.len() as u64, out);
        for (key, value) in self {
            key.encode(out);
            value.encode(out);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let pairs = Vec::<(K, V)>::decode(input)?;
        if !pairs.is_sorted_by(|(before, _), (after, _)| before < after) {
            return Err(DecodeError::Mismatch { field: "order of a map" });
        }
        Ok(pairs.into_iter().collect())
    }
}

/// A decoder refuses more items than bytes, so it could not read a list of empty items again.
const fn require_bytes<T>() {
    assert!(size_of::<T>() > 0, "a collection of empty items has no binary format");
}
