//! The state that all sessions of one node share.

mod collector;
mod readiness;
mod sequences;
mod table_cache;

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate::NodeId;
use quorate_shards::Shards;
use quorate_shards::transactions::{Rows, Transactions, TransactionsConfig};
use quorate_systems::Buffers;
use tokio::sync::watch;

pub(crate) use self::collector::remove_dropped_tables;
pub(crate) use self::readiness::{report_readiness, wait_until_usable};
use self::table_cache::TableCache;
use crate::memory::Memory;
use crate::protocol::CancelKey;

pub(crate) struct Node {
    pub(crate) id: NodeId,
    /// Whether administrators need a certificate, which clients of SQL cannot show.
    pub(crate) requires_tls: bool,
    pub(crate) shards: Shards<Rows>,
    pub(crate) transactions: Transactions,
    pub(crate) retention: Duration,
    pub(crate) tables: TableCache,
    pub(crate) memory: Memory,
    pub(crate) buffers: Buffers,
    /// The channel on which each session hears that its statement is canceled.
    pub(crate) sessions: Mutex<BTreeMap<CancelKey, watch::Sender<()>>>,
    /// Each sequence uses the one that its id selects.
    sequence_turns: [tokio::sync::Mutex<()>; 31],
    last_number: AtomicU64,
    secret: RandomState,
}

impl Node {
    pub(crate) fn new(
        id: NodeId,
        shards: Shards<Rows>,
        options: TransactionsConfig,
        memory: usize,
    ) -> Self {
        Self {
            id,
            requires_tls: false,
            retention: options.retention,
            transactions: Transactions::new(shards.clone(), options),
            shards,
            tables: TableCache::default(),
            memory: Memory::new(memory),
            buffers: Buffers::default(),
            sessions: Mutex::default(),
            sequence_turns: Default::default(),
            last_number: AtomicU64::new(0),
            secret: RandomState::new(),
        }
    }

    /// Returns a number that this process has not returned before.
    pub(crate) fn next_number(&self) -> u64 {
        self.last_number.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns a number that clients cannot predict.
    pub(crate) fn random(&self) -> u64 {
        self.secret.hash_one(self.next_number())
    }
}
