//! How keys are divided into ranges.

use std::fmt;

use bytes::{Bytes, BytesMut};
use quorate::{ClientError, ConfigError};
use quorate_core::{DecodeError, Wire, varint};
use quorate_partitioning::Xxh3;
use quorate_partitioning::hash::KeyHash as _;
use quorate_partitioning::range_map::KeyRange;

use crate::form::{Varint, take_optional_varint};

/// How keys are divided into ranges. All nodes need the same layout, and it never changes.
///
/// # Examples
///
/// ```
/// let layout = quorate_shards::Layout::hashed(64).with_replicas(5);
/// assert_eq!(layout.to_string(), "64 hashed ranges with 5 replicas");
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Layout {
    /// `None` if the keys keep their order.
    hashed: Option<u32>,
    pub(crate) replicas: u32,
    /// Whether the keys hold the rows of transactions. The start of a node sets it.
    pub(crate) has_transactions: bool,
}

impl Layout {
    /// Spreads the keys evenly over 1 to 65,536 `ranges`, which never split. Choose about ten for
    /// each node that the cluster will ever have.
    #[must_use]
    pub const fn hashed(ranges: u32) -> Self {
        Self { hashed: Some(ranges), replicas: 3, has_transactions: false }
    }

    /// Keeps the keys in their order, for scans. The cluster begins with one range, and splits and
    /// merges ranges by their [size](quorate::Tuning::max_range_bytes) and
    /// [load](quorate::Tuning::max_range_rate).
    ///
    /// Two neighbors merge if together they have at most half of the maximum size and a quarter of
    /// the maximum load. The right one must also be smaller than 8 MiB, so half-empty ranges can
    /// remain. No merge begins during an upgrade.
    ///
    /// Requests for the right range wait while its data moves. A merge is never aborted, so they
    /// keep waiting if the left range halts or loses its quorum.
    #[must_use]
    pub const fn ordered() -> Self {
        Self { hashed: None, replicas: 3, has_transactions: false }
    }

    /// Sets the number of replicas of each range, from 1 to 9. A smaller cluster has one on each
    /// node. Default: 3.
    #[must_use]
    pub const fn with_replicas(self, replicas: u32) -> Self {
        Self { replicas, ..self }
    }

    /// A command of another state would stop every node that applies it, at each start. As a part
    /// of the layout, this mark keeps such a program from the directory and from the cluster.
    #[cfg(feature = "transactions")]
    pub(crate) fn for_state<S: 'static>(self) -> Self {
        use std::any::TypeId;
        Self {
            has_transactions: TypeId::of::<S>() == TypeId::of::<crate::transactions::Rows>(),
            ..self
        }
    }

    pub(crate) fn check(self) -> Result<(), ConfigError> {
        if (1..=9).contains(&self.replicas) && (1..=1 << 16).contains(&self.first_ranges()) {
            return Ok(());
        }
        let reason = format!("it has {self}; use 1 to 65536 ranges, and 1 to 9 replicas");
        Err(ConfigError::Invalid { key: "layout", reason })
    }

    pub(crate) const fn has_transactions(self) -> bool {
        self.has_transactions
    }

    pub(crate) const fn is_ordered(self) -> bool {
        self.hashed.is_none()
    }

    pub(crate) fn first_ranges(self) -> u32 {
        self.hashed.unwrap_or(1)
    }

    /// Returns the keys of one of the first ranges.
    pub(crate) fn keys_of(self, range: u32) -> KeyRange {
        let bound = |range: u32| {
            let hash = u64::try_from((u128::from(range) << 64) / u128::from(self.first_ranges()));
            hash.ok()
                .filter(|hash| *hash > 0)
                .map(|hash| Bytes::copy_from_slice(&hash.to_be_bytes()))
        };
        KeyRange { start: bound(range).unwrap_or_default(), end: bound(range + 1) }
    }

    /// Returns the key by which ranges know a key of the user.
    pub(crate) fn place(self, key: &[u8]) -> Result<Bytes, ClientError> {
        check_size(key, KEY_BYTES_MAX)?;
        Ok(match self.hashed {
            Some(_) => [&Xxh3.hash(key).to_be_bytes(), key].concat().into(),
            None => Bytes::copy_from_slice(key),
        })
    }

    /// Returns the key of the user for the result of [`place`](Self::place).
    pub(crate) fn user_key(self, placed: &Bytes) -> Bytes {
        let hash_bytes = if self.is_ordered() { 0 } else { size_of::<u64>() };
        placed.slice(hash_bytes.min(placed.len())..)
    }
}

/// ```text
/// hashed: Option<u32> | replicas: u32 | has_transactions: bool
/// ```
impl Wire for Layout {
    fn encode(&self, out: &mut BytesMut) {
        self.hashed.map(Varint).encode(out);
        varint::put(u64::from(self.replicas), out);
        self.has_transactions.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            hashed: take_optional_varint("hashed", input)?,
            replicas: varint::take_as("replicas", input)?,
            has_transactions: Wire::decode(input)?,
        })
    }
}

/// The serde form of a [`Layout`].
#[cfg(feature = "serde")]
#[derive(serde::Deserialize, serde::Serialize)]
#[serde(deny_unknown_fields, rename = "Layout")]
struct Settings {
    ranges: Ranges,
    replicas: Option<u32>,
}

#[cfg(feature = "serde")]
#[derive(serde::Deserialize, serde::Serialize)]
#[serde(rename_all = "snake_case")]
enum Ranges {
    Hashed(u32),
    Ordered,
}

#[cfg(feature = "serde")]
impl serde::Serialize for Layout {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let ranges = self.hashed.map_or(Ranges::Ordered, Ranges::Hashed);
        Settings { ranges, replicas: Some(self.replicas) }.serialize(serializer)
    }
}

/// Reads `{"ranges": "ordered"}` or `{"ranges": {"hashed": 16}, "replicas": 5}`.
#[cfg(feature = "serde")]
impl<'de> serde::Deserialize<'de> for Layout {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let form = Settings::deserialize(deserializer)?;
        let mut layout = match form.ranges {
            Ranges::Hashed(ranges) => Self::hashed(ranges),
            Ranges::Ordered => Self::ordered(),
        };
        layout.replicas = form.replicas.unwrap_or(layout.replicas);

        layout.check().map_err(serde::de::Error::custom)?;
        Ok(layout)
    }
}

impl fmt::Display for Layout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.hashed {
            Some(ranges) => write!(f, "{ranges} hashed ranges with {} replicas", self.replicas)?,
            None => write!(f, "ordered ranges with {} replicas", self.replicas)?,
        }
        if self.has_transactions { f.write_str(" for transactions") } else { Ok(()) }
    }
}

pub(crate) const fn check_size(value: &[u8], max: usize) -> Result<(), ClientError> {
    if value.len() > max { Err(ClientError::TooLarge { bytes: value.len(), max }) } else { Ok(()) }
}

/// Any key may become the bound of a range, which every node keeps in memory.
pub(crate) const KEY_BYTES_MAX: usize = 4096;
