//! The identity of a cluster, as users see it.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The random number that a cluster gets when it is founded, restored or recovered. It is shown,
/// and written in settings, as `0x6f3a1c9be2d04471`.
///
/// It differs from the name [`Config::cluster`](crate::Config::cluster), which an operator chooses.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize)]
#[serde(transparent)]
pub struct ClusterId(pub u64);

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#x}", self.0)
    }
}
