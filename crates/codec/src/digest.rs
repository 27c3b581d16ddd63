//! The hash functions behind fingerprints.
//!
//! A fingerprint is a hash of the calls that a value makes to a serializer. Replicas compare
//! fingerprints to detect diverged states, so the hashes must be equal on all platforms.

/// The fingerprint of a part of a value.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Digest {
    pub(crate) hash: u64,
    pub(crate) look: Look,
    /// Whether the part is a `Some`, which MessagePack does not show.
    pub(crate) is_some: bool,
}

/// How a part looks to a reader that does not know its type.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Look {
    Nil,
    /// False, zero, or of length 0.
    Empty,
    Full,
}

/// The types of serde's data model. The discriminants go into the hash, and must not change.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Kind {
    None = 0,
    Some = 1,
    Unit = 2,
    Bool = 3,
    I8 = 4,
    I16 = 5,
    I32 = 6,
    I64 = 7,
    I128 = 8,
    U8 = 9,
    U16 = 10,
    U32 = 11,
    U64 = 12,
    U128 = 13,
    F32 = 14,
    F64 = 15,
    Char = 16,
    Text = 17,
    Bytes = 18,
    Sequence = 19,
    Tuple = 20,
    Map = 21,
    Struct = 22,
    Newtype = 23,
    Variant = 24,
}

impl Digest {
    pub(crate) const NONE: Self = Self { look: Look::Nil, ..Self::new(Kind::None, 0) };
    pub(crate) const UNIT: Self = Self { look: Look::Nil, ..Self::new(Kind::Unit, 0) };

    #[inline]
    pub(crate) const fn new(kind: Kind, content: u64) -> Self {
        Self { hash: pair(kind as u64, content), look: Look::Full, is_some: false }
    }

    #[inline]
    pub(crate) const fn empty_if(self, is_empty: bool) -> Self {
        if is_empty { Self { look: Look::Empty, ..self } } else { self }
    }

    /// Returns whether a field with this value looks unused, although it is not.
    #[inline]
    pub(crate) fn is_explicit(self) -> bool {
        self.is_some && self.look != Look::Full
    }

    /// Returns the hash of a `u8`. Uses a lookup table, because long byte sequences are common.
    #[inline]
    pub(crate) fn of_byte(byte: u8) -> u64 {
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

/// Hashes an ordered pair of numbers.
#[inline]
pub(crate) const fn pair(first: u64, second: u64) -> u64 {
    mix(mix(first).wrapping_add(second))
}

/// Hashes `bytes` in blocks of 16, using the folded multiplication of wyhash.
///
/// This is written by hand for the sake of users' tests, which hash each value several times. In a
/// debug build, the usual hashing crates are many times slower than this loop.
#[inline]
pub(crate) fn hash_bytes(mut bytes: &[u8]) -> u64 {
    let mut hash = mix(bytes.len() as u64);
    while let Some((block, rest)) = bytes.split_first_chunk() {
        hash = absorb(hash, u128::from_le_bytes(*block));
        bytes = rest;
    }
    let last = bytes.iter().fold(0, |block, &byte| block << 8 | u128::from(byte));
    absorb(hash, last)
}

/// Mixes one block into `hash`.
#[inline]
#[expect(clippy::cast_possible_truncation, reason = "both halves are used")]
const fn absorb(hash: u64, block: u128) -> u64 {
    let low = block as u64 ^ 0xe703_7ed1_a0b4_28db;
    let high = (block >> 64) as u64 ^ hash;
    let product = low as u128 * high as u128;
    product as u64 ^ (product >> 64) as u64
}

/// Returns the bits of `number`. All NaNs map to one value, because their bits vary by processor.
#[inline]
pub(crate) const fn float_bits(number: f64) -> u64 {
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
