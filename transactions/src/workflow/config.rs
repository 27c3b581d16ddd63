//! The settings of sagas on a directory.

use std::path::PathBuf;

use super::days;
use crate::saga;

/// Settings of [`Workflows`](super::Workflows). A path converts to the defaults.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// The directory for the log. Only one process can use it.
    pub data: PathBuf,
    /// Begins a new log if `data` is missing or empty. Turn it off after the first start, so that a
    /// mistyped path or an unmounted disk fails the start. Default: `true`.
    pub creates_directory: bool,
    /// Set it for one start on a restored backup, or on a log with corrupt records. All open sagas
    /// are then parked as [`Corrupt`](super::Cause::Corrupt). Default: `false`.
    pub accept_lost_records: bool,
    /// The retries, the limits and the retention. Its `definitions` are ignored.
    ///
    /// The defaults are those of graphs, but `retention` is 24 hours. Finished sagas stay in memory
    /// with their histories, so `max_known` and `max_bytes` must cover a whole retention.
    pub sagas: saga::Config,
}

impl Config {
    /// Returns the default settings for the directory `data`.
    pub fn new(data: impl Into<PathBuf>) -> Self {
        let sagas = saga::Config { retention: days(1), ..saga::Config::new([]) };
        Self { data: data.into(), creates_directory: true, accept_lost_records: false, sagas }
    }
}

impl<P: Into<PathBuf>> From<P> for Config {
    fn from(data: P) -> Self {
        Self::new(data)
    }
}

impl Default for Config {
    /// Returns the default settings without a directory, for [`over`](super::Workflows::over).
    fn default() -> Self {
        Self::new("")
    }
}
