//! Counts and times the work of a node. Without the feature `metrics`, this does nothing.

#[cfg(not(feature = "metrics"))]
mod idle;
#[cfg(feature = "metrics")]
mod recording;

use quorate_core::Certainty;

#[cfg(not(feature = "metrics"))]
pub(crate) use idle::{Meter, Stopwatch};
#[cfg(feature = "metrics")]
pub(crate) use recording::{Meter, Stopwatch};

/// The label `kind` of a request.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Kind {
    Write,
    Read,
    /// A change of the members, the leader or a setting.
    Change,
}

/// The label `outcome` of a request.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Outcome {
    Ok,
    /// The request had no effect.
    Failed,
    Unknown,
}

/// The kinds of work whose time is recorded.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Timed {
    Write,
    Sync,
    Apply,
    Snapshot,
}

#[cfg(any(feature = "metrics", feature = "tracing"))]
impl Kind {
    /// In the order of the variants.
    pub(crate) const NAMES: [&str; 3] = ["write", "read", "change"];
}

impl Outcome {
    pub(crate) fn of<T>(result: &Result<T, impl Certainty>) -> Self {
        match result {
            Ok(_) => Self::Ok,
            Err(error) if error.is_definite() => Self::Failed,
            Err(_) => Self::Unknown,
        }
    }
}
