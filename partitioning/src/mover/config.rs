//! The settings of a mover.

use std::time::Duration;

use thiserror::Error;

use crate::MoveLimit;

/// Settings of a [`Mover`](super::Mover).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Config {
    /// The number of partitions.
    pub partitions: u32,
    /// The maximum number of concurrent moves.
    pub limit: MoveLimit,
    /// The maximum lag of a copy at which the source stops accepting writes. Its unit is that of
    /// [`PartitionHost::copied`](crate::PartitionHost::copied). Default: 100.
    ///
    /// With higher values, the partition accepts no writes for a longer time. With a
    /// [`serve_lease`](Self::serve_lease), the maximum is always 0.
    pub max_lag: u64,
    /// The time after which a move is aborted, if the source has stopped and the copy is not
    /// complete. A source that is lost or whose lease has expired cannot continue, and the move
    /// then has no time limit. Default: 5 s.
    pub fence_timeout: Duration,
    /// The time after which a move is aborted, if the copy reports the same lag or none at all.
    /// Default: 30 s.
    pub copy_timeout: Duration,
    /// The time after which an unconfirmed order is repeated. Default: 200 ms.
    ///
    /// Each repetition doubles the time, up to 4 times this value during a move, and up to 64 times
    /// for [`Order::Drop`](super::Order::Drop). While clients wait, the time stays the same. The
    /// timeouts above are checked when orders are repeated.
    pub retry_after: Duration,
    /// The maximum number of waiting outputs. While it is reached, messages are dropped. Default:
    /// 8,192.
    pub max_outputs: usize,
    /// The time for which a host may serve after it last heard from the mover. `None`: for ever.
    /// Default: `None`.
    ///
    /// It must be the same as in [`host::Config`](crate::host::Config), which describes it.
    ///
    /// With 3 s, a complete copy takes over about 3.3 s after its source has died. The mover writes
    /// to its store at least four times per lease. If that store is down, all hosts stop accepting
    /// writes within one lease.
    pub serve_lease: Option<Duration>,
}

/// Why a mover cannot be made.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum ConfigError {
    /// A limit or a time is 0, so that no move could ever be made.
    #[error("{field} is 0, and must be at least 1")]
    Zero {
        /// The name of the setting.
        field: &'static str,
    },
    /// The records contain the same or a greater term. Get a new term, and read the records again.
    #[error("term {found} is not greater than term {newest} in the records")]
    Term {
        /// The greatest term in the records.
        newest: u64,
        /// The term of the caller.
        found: u64,
    },
}

impl Config {
    /// Returns the default settings for this number of partitions.
    #[must_use]
    pub fn new(partitions: u32) -> Self {
        Self {
            partitions,
            limit: MoveLimit::default(),
            max_lag: 100,
            fence_timeout: Duration::from_secs(5),
            copy_timeout: Duration::from_secs(30),
            retry_after: Duration::from_millis(200),
            max_outputs: 8192,
            serve_lease: None,
        }
    }

    pub(crate) fn check(&self) -> Result<(), ConfigError> {
        let limits = [
            ("limit.per_node", self.limit.per_node == 0),
            ("limit.total", self.limit.total == 0),
            ("fence_timeout", self.fence_timeout.is_zero()),
            ("copy_timeout", self.copy_timeout.is_zero()),
            ("max_outputs", self.max_outputs == 0),
            ("retry_after", self.retry_after.is_zero()),
            ("serve_lease", self.serve_lease.is_some_and(|lease| lease.is_zero())),
        ];
        match limits.into_iter().find(|(_, is_zero)| *is_zero) {
            Some((field, _)) => Err(ConfigError::Zero { field }),
            None => Ok(()),
        }
    }
}
