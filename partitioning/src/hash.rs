//! Hashes of keys, which give the same results on every platform and in every release.

#[cfg(feature = "ketama")]
mod ketama;
mod murmur3;

use twox_hash::{XxHash3_64, XxHash64};

#[cfg(feature = "ketama")]
pub use self::ketama::Ketama;

/// A function from keys to tokens. A token is a `u64`, and placements divide all tokens among
/// nodes.
///
/// Equal names, settings and bytes must give equal tokens, in every release and on every platform.
/// A hash with fewer than 64 bits must use the high bits of the token.
///
/// `std::hash::Hash` cannot be used for placements. Its input to the hasher depends on the width of
/// `usize` and on the byte order of the platform, and `DefaultHasher` may be another algorithm in
/// the next release of the standard library.
pub trait KeyHash: Copy {
    /// The name of the algorithm, such as `"xxh3-64"`. An encoded ring contains it, so that a ring
    /// of another hash is rejected. It has at most 255 bytes.
    const NAME: &'static str;

    /// Returns the token of `key`.
    fn hash(&self, key: &[u8]) -> u64;
}

/// XXH3 with 64 bits. Use it unless other software must compute the same tokens.
///
/// Source: Collet, XXH3.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Xxh3;

/// XXH64. More languages have a library for it than for XXH3.
///
/// Source: Collet, xxHash specification 0.1.1.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Xxh64 {
    /// The seed. Different seeds give different placements.
    pub seed: u64,
}

/// The hash of `Murmur3Partitioner` in Cassandra and `ScyllaDB`.
///
/// It reads the last `length % 16` bytes of a key as signed. For keys in which one of these is 0x80
/// or greater, the result differs from that of other `MurmurHash3` libraries.
///
/// The tokens of these databases are signed: see [`token`](Self::token).
///
/// Source: Appleby, `MurmurHash3` (2011), as Apache Cassandra 3.11 has it.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct CassandraMurmur3;

impl CassandraMurmur3 {
    /// Returns the signed token, as `nodetool ring` shows it.
    #[must_use]
    pub fn token(key: &[u8]) -> i64 {
        // Only the empty key has the least token.
        match murmur3::hash(key) {
            _ if key.is_empty() => i64::MIN,
            i64::MIN => i64::MAX,
            token => token,
        }
    }

    /// Returns the place of a signed token on a [`Ring`](crate::Ring). The order of tokens is kept.
    #[must_use]
    pub const fn place(token: i64) -> u64 {
        token.cast_unsigned() ^ 1 << 63
    }
}

impl KeyHash for Xxh3 {
    const NAME: &'static str = "xxh3-64";

    #[inline]
    fn hash(&self, key: &[u8]) -> u64 {
        XxHash3_64::oneshot(key)
    }
}

impl KeyHash for Xxh64 {
    const NAME: &'static str = "xxh64";

    #[inline]
    fn hash(&self, key: &[u8]) -> u64 {
        XxHash64::oneshot(self.seed, key)
    }
}

impl KeyHash for CassandraMurmur3 {
    const NAME: &'static str = "cassandra-murmur3";

    fn hash(&self, key: &[u8]) -> u64 {
        Self::place(Self::token(key))
    }
}

/// Hashes `token` together with `number`. Different numbers give independent tokens for one key.
#[inline]
pub(crate) const fn rehash(token: u64, number: u64) -> u64 {
    let mixed = (token ^ number.wrapping_mul(0x9e37_79b9_7f4a_7c15)).wrapping_add(number);
    let mixed = (mixed ^ (mixed >> 32)).wrapping_mul(0xd6e8_feb8_6659_fd93);
    let mixed = (mixed ^ (mixed >> 32)).wrapping_mul(0xd6e8_feb8_6659_fd93);
    mixed ^ (mixed >> 32)
}

/// Returns the part that `token` lies in, if all tokens are divided into `count` equal parts.
#[inline]
pub(crate) fn part(token: u64, count: u32) -> u32 {
    let part = (u128::from(token) * u128::from(count)) >> 64;
    u32::try_from(part).expect("it is below `count`")
}
