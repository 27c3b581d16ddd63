//! The types of keys that a `HashRing` takes.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;

/// A key of a [`HashRing`](crate::HashRing): text, bytes or an integer.
///
/// An integer is hashed as its 16 little-endian bytes, so `7_u32` and `7_i64` have the same owner.
/// `std::hash::Hash` cannot serve here, because its results differ between platforms.
#[diagnostic::on_unimplemented(note = "pass `key.as_bytes()` or `key.to_string()`")]
pub trait RingKey {
    /// Returns the bytes to hash. They must be the same in every process.
    fn key_bytes(&self) -> impl AsRef<[u8]>;
}

impl<K: RingKey + ?Sized> RingKey for &K {
    #[inline]
    fn key_bytes(&self) -> impl AsRef<[u8]> {
        K::key_bytes(self)
    }
}

impl<const N: usize> RingKey for [u8; N] {
    #[inline]
    fn key_bytes(&self) -> impl AsRef<[u8]> {
        self
    }
}

/// Implements the trait for a list of types, with the expression that returns their bytes.
macro_rules! ring_keys {
    ($($type:ty),+ => |$key:ident| $bytes:expr) => {
        $(impl RingKey for $type {
            #[inline]
            fn key_bytes(&self) -> impl AsRef<[u8]> {
                let $key = self;
                $bytes
            }
        })+
    };
}

ring_keys!([u8], Vec<u8>, Bytes => |key| key);
ring_keys!(str, String, Box<str>, Arc<str>, Cow<'_, str> => |key| key.as_bytes());
ring_keys!(u8, u16, u32, u64, i8, i16, i32, i64 => |key| i128::from(*key).to_le_bytes());
ring_keys!(usize, isize => |key| (*key as i128).to_le_bytes());
ring_keys!(u128, i128 => |key| key.to_le_bytes());
