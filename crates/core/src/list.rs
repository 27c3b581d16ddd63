//! Lists in binary formats: the number of items as a [`varint`], and the items.

use bytes::{Bytes, BytesMut};

use crate::{DecodeError, Wire, varint};

/// Appends `items` to `out`.
pub fn put<T: Wire>(items: &[T], out: &mut BytesMut) {
    varint::put(items.len() as u64, out);
    for item in items {
        item.encode(out);
    }
}

/// Appends `numbers` to `out`, each as a varint.
pub fn put_varints(numbers: impl ExactSizeIterator<Item = u64>, out: &mut BytesMut) {
    varint::put(numbers.len() as u64, out);
    for number in numbers {
        varint::put(number, out);
    }
}

/// Reads a list with `take_item`, such as `T::decode`. Each item must have at least one byte.
///
/// An item may need far more memory than bytes, so give `max_items` for a list from a peer.
///
/// # Errors
///
/// The errors of `take_item`, and [`DecodeError::OutOfRange`] if the list claims more items than
/// `max_items`, or than `input` has bytes.
pub fn take<T>(
    max_items: usize,
    input: &mut Bytes,
    mut take_item: impl FnMut(&mut Bytes) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    let count = varint::take_count("count", 1, input)?;
    if count > max_items {
        return Err(DecodeError::OutOfRange { field: "count", found: count as u64 });
    }
    (0..count).map(|_| take_item(input)).collect()
}
