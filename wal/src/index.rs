//! The position of a record in the log.

use std::fmt;

/// The position of a record in the log. The first record has index 1; 0 is the position before it.
#[doc(alias = "lsn")]
#[doc(alias = "offset")]
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Index(pub u64);

impl Index {
    /// The largest possible index. A frame has 56 bits for it.
    pub const MAX: Self = Self((1 << 56) - 1);

    /// Returns the index that is `count` higher.
    ///
    /// # Panics
    ///
    /// If the result exceeds 64 bits.
    #[must_use]
    pub const fn plus(self, count: u64) -> Self {
        Self(self.0.checked_add(count).expect("an index fits 64 bits"))
    }
}

quorate_core::id_from_str!(Index, "");

impl fmt::Display for Index {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
