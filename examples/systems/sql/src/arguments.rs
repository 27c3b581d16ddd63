//! The command line.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::{Parser, ValueEnum, value_parser};
use quorate_shards::transactions::{Clock, SystemSource, TransactionsConfig};

/// A sharded database for the clients of PostgreSQL. Without arguments: three nodes with temporary
/// data.
#[derive(Debug, Parser)]
#[command(name = "mini-sql", version)]
#[group(skip)]
pub struct Arguments {
    #[command(flatten)]
    pub(crate) common: quorate_systems::Arguments,
    /// Starts a new cluster from a file of `quorate backup`. Pass it to every node, once.
    #[arg(long, value_name = "FILE", conflicts_with = "join")]
    pub(crate) restore: Option<PathBuf>,
    /// The source of timestamps. A cluster keeps the one with which it was founded.
    #[arg(long, value_enum, default_value_t = ClockKind::Hybrid)]
    clock: ClockKind,
    /// For --clock bound: how far the clock of any node may be from the true time. Each timestamp
    /// costs a wait of twice this error.
    #[arg(long, value_name = "MS", default_value_t = 5)]
    #[arg(value_parser = value_parser!(u64).range(..=1000))]
    max_clock_error_ms: u64,
    /// The size above which a range splits. Default: 128 MiB.
    #[arg(long, value_name = "N")]
    pub(crate) max_range_bytes: Option<usize>,
    /// How long old versions stay readable. This also limits the duration of a transaction.
    #[arg(long, value_name = "N", default_value_t = 600)]
    #[arg(value_parser = value_parser!(u32).range(1..))]
    retention_seconds: u32,
    /// The memory for the writes of one transaction, and for the keys that it has read.
    #[arg(long, value_name = "MIB", default_value_t = 256)]
    #[arg(value_parser = value_parser!(u32).range(1..))]
    max_transaction_mib: u32,
    /// The memory for all transactions, statements and results of one node.
    #[arg(long, value_name = "MIB", default_value_t = 1024)]
    #[arg(value_parser = value_parser!(u32).range(1..))]
    max_memory_mib: u32,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum ClockKind {
    /// One hybrid clock in a Raft group. A wrong wall clock cannot reorder transactions, but can
    /// abort them and move all timestamps ahead.
    Hybrid,
    /// The clock of each node, with commit wait. Transactions are wrong if it leaves its bound.
    Bound,
}

impl Arguments {
    pub(crate) fn transaction_options(&self) -> TransactionsConfig {
        let max_error = Duration::from_millis(self.max_clock_error_ms);
        let mut options = TransactionsConfig::default();
        options.clock = match self.clock {
            ClockKind::Hybrid => Clock::Hybrid,
            ClockKind::Bound => Clock::Bound(Arc::new(SystemSource::new(max_error))),
        };
        options.retention = Duration::from_secs(self.retention_seconds.into());
        options.max_transaction_bytes = (self.max_transaction_mib as usize).saturating_mul(1 << 20);
        options
    }

    pub(crate) const fn max_memory_bytes(&self) -> usize {
        (self.max_memory_mib as usize).saturating_mul(1 << 20)
    }
}
