//! Indexes and positions, which identify the entries of a log.

use std::fmt;

use quorate_clocks::Generation;
use quorate_core::{Bytes, BytesMut, DecodeError, Wire, varint};

/// The index of an entry. The first entry has index 1, and 0 means "before the first entry".
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Index(pub u64);

/// Identifies an entry. Two logs that contain the same position are identical up to it. Positions
/// are ordered by generation, then by index.
///
/// The binary format is the generation and the index, as varints.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Position {
    /// The generation of the primary that appended the entry.
    pub generation: Generation,
    /// The index of the entry.
    pub index: Index,
}

impl Index {
    /// Returns the index after this one.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    pub(crate) const fn previous(self) -> Self {
        Self(self.0.saturating_sub(1))
    }
}

impl Wire for Position {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.generation.0, out);
        varint::put(self.index.0, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let generation = Generation(take_counter("generation", input)?);
        let index = Index(take_counter("index", input)?);
        Ok(Self { generation, index })
    }
}

quorate_core::id_from_str!(Index, "");

impl fmt::Display for Index {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Reads the form that `Display` writes.
impl std::str::FromStr for Position {
    type Err = quorate_core::ParseIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let invalid = Self::Err::expected("an index and a generation, such as `7@2`");
        let (index, generation) = text.split_once('@').ok_or(invalid)?;
        let index = Index(quorate_core::parse_id(index, "").ok_or(invalid)?);
        let generation = Generation(quorate_core::parse_id(generation, "").ok_or(invalid)?);
        Ok(Self { index, generation })
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.index, self.generation)
    }
}

/// Decodes a counter, and rejects values so large that incrementing them could overflow.
pub(super) fn take_counter(field: &'static str, input: &mut Bytes) -> Result<u64, DecodeError> {
    match varint::take(field, input)? {
        found if found > COUNTER_MAX => Err(DecodeError::OutOfRange { field, found }),
        found => Ok(found),
    }
}

/// No log reaches this index, generation or version, and it is far from an overflow.
pub(super) const COUNTER_MAX: u64 = 1 << 62;
