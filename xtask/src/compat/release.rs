//! The releases.

use std::fmt;

/// Later releases are greater.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Release {
    /// The predecessor of 0.1.0.
    First,
    V0_1_0,
    V0_1_1,
    V0_1_2,
}

impl Release {
    pub(super) const ALL: [Self; 4] = [Self::First, Self::V0_1_0, Self::V0_1_1, Self::V0_1_2];

    pub(super) const LAST: Self = Self::ALL[Self::ALL.len() - 1];

    pub(super) const fn commit(self) -> &'static str {
        match self {
            Self::First => "2aad4e2",
            Self::V0_1_0 => "6f20824",
            Self::V0_1_1 => "abd94c10",
            Self::V0_1_2 => "d9b9b5a3",
        }
    }

    /// Returns this release and the later ones.
    pub(super) fn and_later(self) -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().filter(move |release| *release >= self)
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.commit())
    }
}
