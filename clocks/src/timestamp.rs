//! Hybrid timestamps: milliseconds and a counter in one 64-bit number, which sorts by time.

use std::fmt;
use std::str::FromStr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, NodeId, ParseIdError, Wall, Wire};
use thiserror::Error;

/// A point in hybrid time. Its text format is `1469918176385.7`: milliseconds, then the count.
///
/// ```text
/// bit 63                                        16 15             0
///     | milliseconds since 1970-01-01 UTC         | count          |
/// ```
///
/// The binary format is big-endian, so keys that begin with a timestamp sort by time. Timestamps
/// last until the year 10889.
///
/// **JavaScript rounds the serde form,** which is one number above 2^53: sixteen consecutive
/// timestamps become one. For JSON that other languages read, give the field the attribute
/// `#[serde(with = "quorate_clocks::as_text")]`.
///
/// Source: Kulkarni et al., "Logical Physical Clocks" (2014), section 6, which packs both into the
/// 64 bits of an NTP timestamp.
///
/// # Examples
///
/// ```
/// use quorate_clocks::Timestamp;
///
/// let stamp = Timestamp::from_parts(1_469_918_176_385, 7).expect("before the year 10889");
/// assert_eq!(stamp.to_string(), "1469918176385.7");
/// let next = stamp.next().expect("not the last timestamp");
/// assert!(stamp.to_be_bytes() < next.to_be_bytes());
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Timestamp(u64);

/// A timestamp with the node that issued it. Stamps of different nodes are never equal, so "last
/// writer wins" has one winner: stamps are ordered by time, then by node.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Stamp<I = NodeId, T = Timestamp> {
    /// The time.
    pub time: T,
    /// The node that issued the stamp.
    pub by: I,
}

/// The error for a text that is not a valid [`Timestamp`].
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[error(
    "a timestamp is milliseconds below 2^48, a dot, and a count below 65536, as in 1700000000000.7"
)]
pub struct NoTimestamp;

impl Timestamp {
    /// The smallest timestamp. No clock issues it.
    pub const MIN: Self = Self(0);
    /// The greatest timestamp.
    pub const MAX: Self = Self(u64::MAX);

    /// Makes a timestamp from the milliseconds since 1970 and a count. Returns `None` if `millis`
    /// is 2^48 or more.
    #[must_use]
    pub const fn from_parts(millis: u64, count: u16) -> Option<Self> {
        if millis >> (u64::BITS - COUNT_BITS) != 0 {
            return None;
        }
        Some(Self(millis << COUNT_BITS | count as u64))
    }

    /// Returns the first timestamp of the millisecond of `wall`.
    #[must_use]
    pub const fn floor(wall: Wall) -> Self {
        Self((wall.0 / NANOS_PER_MILLI) << COUNT_BITS)
    }

    /// Returns the milliseconds since 1970.
    #[must_use]
    pub const fn millis(self) -> u64 {
        self.0 >> COUNT_BITS
    }

    /// Returns the count within the millisecond.
    #[must_use]
    pub const fn count(self) -> u16 {
        (self.0 & COUNT_MASK) as u16
    }

    /// Returns the next timestamp. The last count of a millisecond is followed by the first count
    /// of the next one. Returns `None` after [`MAX`](Self::MAX).
    #[must_use]
    pub const fn next(self) -> Option<Self> {
        self.later(1)
    }

    /// Returns the previous timestamp, or `None` for [`MIN`](Self::MIN).
    #[must_use]
    pub const fn previous(self) -> Option<Self> {
        match self.0.checked_sub(1) {
            Some(word) => Some(Self(word)),
            None => None,
        }
    }

    /// Returns the timestamp that is `count` steps after this one.
    pub(crate) const fn later(self, count: u64) -> Option<Self> {
        match self.0.checked_add(count) {
            Some(word) => Some(Self(word)),
            None => None,
        }
    }

    /// Returns the timestamp as a number.
    #[must_use]
    pub const fn as_u64(self) -> u64 {
        self.0
    }

    /// Makes a timestamp from its number. Every number is valid.
    #[must_use]
    pub const fn from_u64(word: u64) -> Self {
        Self(word)
    }

    /// Returns the timestamp as bytes, which sort by time.
    #[must_use]
    pub const fn to_be_bytes(self) -> [u8; 8] {
        self.0.to_be_bytes()
    }

    /// Makes a timestamp from its bytes.
    #[must_use]
    pub const fn from_be_bytes(bytes: [u8; 8]) -> Self {
        Self(u64::from_be_bytes(bytes))
    }
}

impl Wire for Timestamp {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64(self.0);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self(input.try_get_u64()?))
    }
}

/// The time, then the id, both big-endian. The bytes sort as the stamps do.
impl<I: Copy + From<u64> + Into<u64>, T: Wire> Wire for Stamp<I, T> {
    fn encode(&self, out: &mut BytesMut) {
        self.time.encode(out);
        out.put_u64(self.by.into());
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let time = T::decode(input)?;
        Ok(Self { time, by: input.try_get_u64()?.into() })
    }
}

/// Returns the first timestamp of that millisecond. Saturates at the years 1970 and 10889.
impl From<SystemTime> for Timestamp {
    fn from(time: SystemTime) -> Self {
        let elapsed = time.duration_since(UNIX_EPOCH).unwrap_or_default();
        let millis = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
        Self::from_parts(millis, 0).unwrap_or(Self::MAX)
    }
}

/// Returns the millisecond of the timestamp, without its count.
impl From<Timestamp> for SystemTime {
    fn from(time: Timestamp) -> Self {
        UNIX_EPOCH + Duration::from_millis(time.millis())
    }
}

/// Reads the form that `Display` writes.
impl<I: FromStr, T: FromStr> FromStr for Stamp<I, T> {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, ParseIdError> {
        let error = ParseIdError::expected("a time and a node, such as `1700000000000.7 by n1`");
        let (time, by) = text.split_once(" by ").ok_or(error)?;
        Ok(Self { time: time.parse().map_err(|_| error)?, by: by.parse().map_err(|_| error)? })
    }
}

impl FromStr for Timestamp {
    type Err = NoTimestamp;

    fn from_str(text: &str) -> Result<Self, NoTimestamp> {
        let (millis, count) = text.split_once('.').ok_or(NoTimestamp)?;
        let is_plain = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
        if !is_plain(millis) || !is_plain(count) {
            return Err(NoTimestamp);
        }
        let millis = millis.parse().map_err(|_| NoTimestamp)?;
        Self::from_parts(millis, count.parse().map_err(|_| NoTimestamp)?).ok_or(NoTimestamp)
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.millis(), self.count())
    }
}

impl<I: fmt::Display, T: fmt::Display> fmt::Display for Stamp<I, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} by {}", self.time, self.by)
    }
}

const COUNT_BITS: u32 = 16;
const COUNT_MASK: u64 = (1 << COUNT_BITS) - 1;
pub(crate) const NANOS_PER_MILLI: u64 = 1_000_000;
