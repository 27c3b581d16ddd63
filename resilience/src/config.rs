//! Checks of settings, and the error if one is out of range.

use std::time::Duration;

use quorate_core::Instant;
pub(crate) use quorate_core::system::nanos;
use thiserror::Error;

/// A setting is out of range.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[error("{field} is {}", self.values())]
#[non_exhaustive]
pub struct ConfigError {
    /// The name of the setting.
    pub field: &'static str,
    /// The value of the setting. Durations are in nanoseconds.
    pub found: u64,
    /// The least valid value.
    pub min: u64,
    /// The greatest valid value.
    pub max: u64,
    is_time: bool,
}

impl ConfigError {
    fn values(&self) -> String {
        let with_unit = |value| match value {
            _ if !self.is_time => value.to_string(),
            u64::MAX => "584 years".into(),
            _ => format!("{:?}", Duration::from_nanos(value)),
        };
        let [found, min, max] = [self.found, self.min, self.max].map(with_unit);
        format!("{found}, but must be from {min} to {max}")
    }
}

/// Checks that `found` is between `min` and `max`, both included.
pub(crate) fn within(
    field: &'static str,
    found: impl Into<u64>,
    min: impl Into<u64>,
    max: impl Into<u64>,
) -> Result<(), ConfigError> {
    let found = found.into();
    let min = min.into();
    let max = max.into();
    if min <= found && found <= max {
        return Ok(());
    }
    Err(ConfigError { field, found, min, max, is_time: false })
}

/// Checks that the duration `found` is between `min` and `max`, both included.
pub(crate) fn lasts_within(
    field: &'static str,
    found: Duration,
    min: Duration,
    max: Duration,
) -> Result<(), ConfigError> {
    let within = within(field, nanos(found), nanos(min), nanos(max));
    within.map_err(|error| ConfigError { is_time: true, ..error })
}

/// Checks that a duration is not zero.
pub(crate) fn lasts(field: &'static str, found: Duration) -> Result<(), ConfigError> {
    lasts_within(field, found, Duration::from_nanos(1), Duration::MAX)
}

/// The greatest instant. A deadline or timeout at this instant never expires.
pub(crate) const END_OF_TIME: Instant = Instant::from_nanos(u64::MAX);
