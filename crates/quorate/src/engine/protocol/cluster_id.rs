//! The identity of a cluster, as users see it.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The random number that a cluster gets when it is bootstrapped, restored or recovered. It is
/// shown, and written in settings, as `0x6f3a1c9be2d04471`.
///
/// It differs from the name [`Config::cluster`](crate::Config::cluster), which an operator chooses.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize)]
#[serde(transparent)]
pub struct ClusterId(pub u64);

/// Reads the form that `Display` writes.
impl std::str::FromStr for ClusterId {
    type Err = quorate_core::ParseIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let invalid = Self::Err::expected("`0x` and hex digits, such as `0x6f3a1c9be2d04471`");
        let digits = text.trim().strip_prefix("0x").ok_or(invalid)?;
        u64::from_str_radix(digits, 16).map(Self).or(Err(invalid))
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#x}", self.0)
    }
}
