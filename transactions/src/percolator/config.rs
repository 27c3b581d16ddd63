//! The limits and times of clients.

use std::time::Duration;

/// The settings of a [`Client`](super::Client) or a [`Collector`](super::Collector).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// The time after which others may roll back a commit that shows no progress. The locks of a
    /// dead client block readers for this long. Slow requests prolong it. Default: 3 s.
    pub lock_life: Duration,
    /// The time without any reply after which requests are repeated. It doubles with each repeat,
    /// up to a quarter of `timeout`. Default: 250 ms.
    pub repeat_interval: Duration,
    /// The time without any reply after which a call fails. Default: 10 s.
    pub timeout: Duration,
    /// The most requests that are open at once; 0 counts as 1. Default: 1,000.
    pub max_batch_requests: usize,
    /// The greatest size at which a batch of requests ends. Batches begin at 32 KiB, and grow while
    /// their replies are quick. Default: 1 MiB.
    pub max_batch_bytes: usize,
    /// The longest key. Each lock holds the primary key. Default: 4,096.
    pub max_key_bytes: usize,
    /// The longest value. Default: 1,000,000, with which a prewrite fits into 1 MiB.
    pub max_value_bytes: usize,
    /// The memory for the writes of one transaction, and for the keys that it validates. Each key
    /// counts 96 bytes more than its length. Default: 256 MiB.
    pub max_transaction_bytes: usize,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            lock_life: Duration::from_secs(3),
            repeat_interval: Duration::from_millis(250),
            timeout: Duration::from_secs(10),
            max_batch_requests: 1000,
            max_batch_bytes: 1 << 20,
            max_key_bytes: 4096,
            max_value_bytes: 1_000_000,
            max_transaction_bytes: 256 << 20,
        }
    }
}

#[cfg(feature = "serde")]
quorate_core::serde_settings! {
    Config,
    defaults: Self::default(),
    check: quorate_core::settings::always_valid,
    readable { lock_life: Duration, repeat_interval: Duration, timeout: Duration }
    plain {
        max_batch_requests: usize,
        max_batch_bytes: usize,
        max_key_bytes: usize,
        max_value_bytes: usize,
        max_transaction_bytes: usize,
    }
}
