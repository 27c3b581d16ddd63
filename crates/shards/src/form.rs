//! The binary format of all values of this crate. The submodules have the layout of each type.
//!
//! ```text
//! u32, u64        varint                   Option   u8 0, or u8 1 and the value
//! u128            16 bytes, little-endian  Vec      varint count | value, ..
//! bool            u8 0 or 1                struct   its fields
//! Bytes, String   varint length | bytes    enum     u8 kind | the fields of that kind
//! ```

mod entries;
mod health;
mod merges;
mod messages;
mod recovery;
mod requests;
mod stored;
#[cfg(test)]
mod tests;

use bytes::{Bytes, BytesMut};
use quorate_core::{DecodeError, Wire, list, varint};

/// A number that is written as a varint, for use within a pair, a list or an option.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Varint<T>(pub(crate) T);

/// A list of at most [`ITEMS_MAX`] items, for use within a pair or as a whole answer.
#[derive(Debug, PartialEq)]
pub(crate) struct List<T>(pub(crate) Vec<T>);

impl<T: Copy + Into<u64> + TryFrom<u64>> Wire for Varint<T> {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.0.into(), out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        varint::take_as("number", input).map(Self)
    }
}

impl<T: Wire> Wire for List<T> {
    fn encode(&self, out: &mut BytesMut) {
        list::put(&self.0, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        take_list(input).map(Self)
    }
}

pub(crate) fn take_list<T: Wire>(input: &mut Bytes) -> Result<Vec<T>, DecodeError> {
    list::take(ITEMS_MAX, input, T::decode)
}

fn put_varints(numbers: &[u32], out: &mut BytesMut) {
    list::put_varints(numbers.iter().copied().map(u64::from), out);
}

fn take_varints(input: &mut Bytes) -> Result<Vec<u32>, DecodeError> {
    list::take(ITEMS_MAX, input, |input| varint::take_as("number", input))
}

pub(crate) fn take_optional_varint<T: TryFrom<u64>>(
    field: &'static str,
    input: &mut Bytes,
) -> Result<Option<T>, DecodeError> {
    bool::decode(input)?.then(|| varint::take_as(field, input)).transpose()
}

/// The longest list is that of the first ranges.
pub(crate) const ITEMS_MAX: usize = 1 << 16;
