//! The level and the limits of a store.

use std::time::Duration;

use crate::Isolation;

/// The level and the limits of a [`Store`](super::Store).
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// The level of all transactions. Default: serializable.
    pub isolation: Isolation,
    /// The limit of tracked transactions: the open ones, the prepared ones, and those that have
    /// committed since the oldest open one began. Above it, the oldest open one gets
    /// [`Conflict::TooOld`](super::Conflict::TooOld). A small value ends long transactions early,
    /// and a large one lets a forgotten transaction hold many old versions. Default: 65,536.
    pub max_tracked: usize,
    /// The limit for the memory of one transaction: its written keys and values, the keys and
    /// ranges that it has read if it is serializable, and 64 bytes for each of them. A commit holds
    /// the lock of the store for a time in proportion to this size. Default: 256 MiB.
    pub max_transaction_bytes: usize,
    /// How often [`transact`](super::Store::transact) runs its closure before it returns the
    /// conflict. 0 counts as 1. Default: 64, with pauses of about 2.5 s in total.
    pub max_attempts: u32,
    /// How long [`transact`](super::Store::transact) waits for a call that has priority. Closures
    /// that run longer than this can starve. A closure that waits for `transact` on another thread
    /// can be delayed by this time. Default: 1 s.
    pub max_priority_wait: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            isolation: Isolation::default(),
            max_tracked: 65_536,
            max_transaction_bytes: 256 << 20,
            max_attempts: 64,
            max_priority_wait: Duration::from_secs(1),
        }
    }
}

#[cfg(feature = "serde")]
quorate_core::serde_settings! {
    Config,
    defaults: Self::default(),
    check: quorate_core::settings::always_valid,
    readable { max_priority_wait: Duration }
    plain {
        isolation: Isolation,
        max_tracked: usize,
        max_transaction_bytes: usize,
        max_attempts: u32,
    }
}
