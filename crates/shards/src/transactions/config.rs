//! The settings of transactions.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::TimeSource;
use quorate_transactions::percolator;

use super::access::Access;

/// The settings of [`Transactions`](super::Transactions).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TransactionsConfig {
    /// The source of timestamps. The first transaction of a cluster fixes its kind for ever.
    pub clock: Clock,
    /// How long old versions stay readable, and so the longest transaction. The node that leads the
    /// directory collects twice in this time, with its own value. Default: 10 minutes.
    pub retention: Duration,
    /// The memory for the writes of one transaction, and for the keys that it has read. Each key
    /// counts 96 bytes more than its length. Default: 256 MiB.
    pub max_transaction_bytes: usize,
    /// How long the locks of a dead client block others. A short life aborts slow commits. Default:
    /// 3 s.
    pub lock_life: Duration,
    /// How long a call waits for a range without a leader, and how long
    /// [`transact`](super::Transactions::transact) begins new attempts. Default: 10 s.
    pub timeout: Duration,
}

/// The source of timestamps.
#[derive(Clone, Default)]
#[non_exhaustive]
pub enum Clock {
    /// A hybrid clock in the first range. Each transaction reads it, and each commit writes it.
    /// Wrong wall clocks cannot break the order of transactions.
    #[default]
    Hybrid,
    /// The clock of each process, with its known error, such as a
    /// [`SystemSource`](super::SystemSource). A timestamp needs no message, but a wait of twice the
    /// error. Transactions are wrong if a clock leaves its bound.
    Bound(Arc<dyn TimeSource>),
}

impl TransactionsConfig {
    pub(super) fn client_config(&self, access: &Access) -> percolator::Config {
        let mut config = percolator::Config::default();
        if let Ok(shards) = access.shards() {
            // One batch must leave room for the requests of other transactions.
            let room = shards.node().setup.config.max_requests / 4;
            config.max_batch_requests = config.max_batch_requests.min(room);
        }
        config.max_transaction_bytes = self.max_transaction_bytes;
        config.lock_life = self.lock_life;
        config.timeout = self.timeout;
        config
    }
}

impl Default for TransactionsConfig {
    fn default() -> Self {
        let config = percolator::Config::default();
        Self {
            clock: Clock::default(),
            retention: Duration::from_secs(600),
            max_transaction_bytes: config.max_transaction_bytes,
            lock_life: config.lock_life,
            timeout: config.timeout,
        }
    }
}

#[cfg(feature = "serde")]
quorate_core::serde_settings! {
    TransactionsConfig,
    defaults: Self::default(),
    check: quorate_core::settings::always_valid,
    writable: |config: &Self| match config.clock {
        Clock::Hybrid => Ok(()),
        Clock::Bound(_) => Err("`clock` has a time source: serialize a copy without it"),
    },
    readable { retention: Duration, lock_life: Duration, timeout: Duration }
    plain { max_transaction_bytes: usize }
    skipped { clock }
}

impl fmt::Debug for Clock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Hybrid => "Hybrid",
            Self::Bound(_) => "Bound",
        })
    }
}
