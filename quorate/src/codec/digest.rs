//! The hash functions of fingerprints. Nodes compare the results, so they must not change.

use twox_hash::XxHash3_64;

/// The fingerprint of a part of a value.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Digest {
    pub(super) hash: u64,
    /// Whether the part is written as nil. `Some` around such a part is read back as `None`.
    pub(super) is_nil: bool,
}

/// The kinds of serde's data model.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Kind {
    None,
    Some,
    Unit,
    Bool,
    I8,
    I16,
    I32,
    I64,
    I128,
    U8,
    U16,
    U32,
    U64,
    U128,
    F32,
    F64,
    Char,
    Text,
    Bytes,
    Sequence,
    Tuple,
    Map,
    Struct,
    Newtype,
    Variant,
}

impl Digest {
    pub(super) const NONE: Self = Self { hash: Self::new(Kind::None, 0).hash, is_nil: true };
    pub(super) const UNIT: Self = Self { hash: Self::new(Kind::Unit, 0).hash, is_nil: true };

    #[inline]
    pub(super) const fn new(kind: Kind, content: u64) -> Self {
        Self { hash: pair(kind as u64, content), is_nil: false }
    }

    /// Returns the hash of a `u8`, from a table, because long sequences of them are common.
    #[inline]
    pub(super) fn of_byte(byte: u8) -> u64 {
        static HASHES: [u64; 256] = {
            let mut hashes = [0; 256];
            let mut byte = 0;
            while byte < hashes.len() {
                hashes[byte] = Digest::new(Kind::U8, byte as u64).hash;
                byte += 1;
            }
            hashes
        };
        HASHES[usize::from(byte)]
    }
}

/// Hashes two numbers, whose order counts.
#[inline]
pub(super) const fn pair(first: u64, second: u64) -> u64 {
    mix(mix(first).wrapping_add(second))
}

#[inline]
pub(super) fn hash_bytes(bytes: &[u8]) -> u64 {
    XxHash3_64::oneshot(bytes)
}

/// Returns the bits of `number`. All NaNs count as one, because processors produce different ones.
#[inline]
pub(super) const fn float_bits(number: f64) -> u64 {
    if number.is_nan() { u64::MAX } else { number.to_bits() }
}

/// One step of `SplitMix64`.
#[inline]
const fn mix(number: u64) -> u64 {
    let number = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let number = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ (number >> 31)
}
