//! Sizes and hashes of encoded values.

use bytes::BytesMut;
use quorate_core::Wire;
use twox_hash::XxHash3_64;

use crate::dots::Context;
use crate::store::Entry;
use crate::{Crdt, Delta};

/// Returns the length of the encoded `value`.
pub(crate) fn bytes_of(value: &impl Wire) -> usize {
    let mut out = BytesMut::new();
    value.encode(&mut out);
    out.len()
}

/// Returns a hash of `numbers`. It is a part of the protocol, so it never changes.
pub(crate) fn hash_of(numbers: &[u64]) -> u64 {
    let bytes: Vec<u8> = numbers.iter().flat_map(|number| number.to_le_bytes()).collect();
    XxHash3_64::oneshot(&bytes)
}

impl<T: Crdt> Delta<T>
where
    Self: Wire,
{
    /// Returns the sum of the hashes of `entries`. A change updates the sum of a whole value by
    /// adding and subtracting.
    pub(crate) fn hash_entries(entries: impl Iterator<Item = Entry<T::Key, T::Payload>>) -> u64 {
        let mut bytes = BytesMut::new();
        let mut sum = 0_u64;
        for entry in entries {
            bytes.clear();
            Self::of_entry(entry).encode(&mut bytes);
            sum = sum.wrapping_add(XxHash3_64::oneshot(&bytes));
        }
        sum
    }

    /// Returns the length of a delta with only this entry.
    pub(crate) fn bytes_of_entry(entry: &Entry<T::Key, T::Payload>) -> usize {
        bytes_of(&Self::of_entry(entry.clone()))
    }

    /// Wraps an entry for encoding. The public bound is `Delta<T>: Wire`, so keys and payloads
    /// cannot be encoded alone.
    fn of_entry(entry: Entry<T::Key, T::Payload>) -> Self {
        let dots = Context::from_iter([entry.dot]);
        Self { base: Context::default(), dots, entries: [entry].into() }
    }
}
