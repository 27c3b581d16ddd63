//! Identifiers of 16 bytes, as in RFC 9562.

use bytes::Bytes;
use quorate_partitioning::hash::CassandraMurmur3;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub(crate) struct Uuid(pub(crate) [u8; 16]);

impl Uuid {
    /// Returns a hash of `content` that is equal at all nodes.
    pub(crate) fn digest(content: &[u8]) -> Self {
        let half = |salt: &[u8]| CassandraMurmur3::token(&[salt, content].concat()).cast_unsigned();
        Self::new(8, half(b"high"), half(b"low"))
    }

    pub(crate) fn random() -> Self {
        Self::new(4, random(), random())
    }

    /// Returns a `timeuuid` for the microseconds since 1970.
    pub(crate) fn at(micros: i64) -> Self {
        let ticks = micros.unsigned_abs().wrapping_mul(10).wrapping_add(TICKS_BEFORE_1970);
        Self::new(1, time_fields(ticks), random())
    }

    /// Returns the least or the greatest `timeuuid` of a millisecond since 1970.
    pub(crate) fn bound(millis: i64, is_max: bool) -> Self {
        let offset = millis.saturating_mul(10_000).saturating_add(if is_max { 9_999 } else { 0 });
        let ticks = TICKS_BEFORE_1970.saturating_add_signed(offset).min(TICKS_MAX);
        let mut uuid = Self::new(1, time_fields(ticks), 0);
        // These bytes compare as signed.
        uuid.0[8..].fill(if is_max { 0x7F } else { 0x80 });
        uuid
    }

    /// Reads the form with hyphens.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        if !text.split('-').map(str::len).eq([8, 4, 4, 4, 12]) || text.starts_with('+') {
            return None;
        }
        Some(Self(u128::from_str_radix(&text.replace('-', ""), 16).ok()?.to_be_bytes()))
    }

    fn new(version: u8, high: u64, low: u64) -> Self {
        let mut bytes = ((u128::from(high) << 64) | u128::from(low)).to_be_bytes();
        bytes[6] = (version << 4) | (bytes[6] & 0x0F);
        bytes[8] = VARIANT | (bytes[8] & 0x3F);
        Self(bytes)
    }

    pub(crate) fn to_bytes(self) -> Bytes {
        Bytes::copy_from_slice(&self.0)
    }
}

#[expect(clippy::disallowed_methods, reason = "ids must differ between processes")]
pub(crate) fn random() -> u64 {
    quorate_core::system::random()
}

const fn time_fields(ticks: u64) -> u64 {
    let middle = (ticks >> 32) & 0xFFFF;
    (ticks << 32) | (middle << 16) | (ticks >> 48)
}

/// Steps of 100 ns since 15 October 1582.
const TICKS_BEFORE_1970: u64 = 122_192_928_000_000_000;
const TICKS_MAX: u64 = (1 << 60) - 1;
const VARIANT: u8 = 0x80;
