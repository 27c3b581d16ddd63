//! The nodes of the Merkle tree. Each node covers a range of *positions* (64-bit key hashes), and
//! has 64 children, one for each value of the next six bits.

use std::fmt;
use std::ops::RangeInclusive;

use bytes::{Buf as _, BufMut as _};
use quorate_core::{Bytes, BytesMut, DecodeError, Wire, varint};

/// The positions whose first `6 * depth` bits are `prefix`.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Range {
    pub(super) depth: u8,
    pub(super) prefix: u64,
}

impl Range {
    pub(super) const WHOLE: Self = Self { depth: 0, prefix: 0 };

    pub(super) const fn has_children(self) -> bool {
        self.depth < DEPTH_MAX
    }

    pub(super) const fn child(self, index: usize) -> Self {
        Self { depth: self.depth + 1, prefix: self.prefix << BITS | index as u64 }
    }

    /// Returns the index of the child that has `position`.
    pub(super) const fn index_of(self, position: u64) -> usize {
        (position << (self.depth * BITS) >> (64 - BITS)) as usize
    }

    pub(super) fn positions(self) -> RangeInclusive<u64> {
        let bits = u32::from(self.depth * BITS);
        // Move the prefix to the top bits. A shift would overflow at depth 0.
        let first = self.prefix.rotate_right(bits);
        let last = first | (u64::MAX >> bits);
        first..=last
    }
}

impl Wire for Range {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(self.depth);
        varint::put(self.prefix, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let depth = input.try_get_u8()?;
        let prefix = varint::take("prefix", input)?;
        if depth > DEPTH_MAX || prefix >> (depth * BITS) != 0 {
            return Err(DecodeError::Mismatch { field: "range" });
        }
        Ok(Self { depth, prefix })
    }
}

/// The path from the root: `/`, or `/17/3`.
impl fmt::Display for Range {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.depth == 0 {
            return f.write_str("/");
        }
        for level in (0..self.depth).rev() {
            write!(f, "/{}", (self.prefix >> (level * BITS)) % CHILDREN as u64)?;
        }
        Ok(())
    }
}

pub(super) const CHILDREN: usize = 1 << BITS;

const BITS: u8 = 6;
const DEPTH_MAX: u8 = 64 / BITS;
