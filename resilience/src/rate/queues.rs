//! The futures that wait for a limit, in one queue for each key.
//!
//! Only the first future of a queue sleeps until the quota allows its call. Reserving quota in
//! advance would also be fair, but a cancelled future could not always give it back.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::NotUntil;
use crate::Bulkhead;
use crate::clock::Clock;
use crate::sync::{AtomicU64, Mutex, Ordering};

/// A queue exists only while it has a future.
#[derive(Debug)]
pub(super) struct Queues {
    by_key: Mutex<BTreeMap<u64, Queue>>,
    /// The number of waiting futures of all keys. While it is 0, new callers skip the lock.
    total_waiters: AtomicU64,
}

#[derive(Debug)]
struct Queue {
    /// Its single slot serves as a fair async mutex.
    turns: Arc<Bulkhead>,
    waiters: usize,
}

/// Counts a waiting future until it is dropped.
struct Waiter<'a> {
    queues: &'a Queues,
    key: u64,
    turns: Arc<Bulkhead>,
}

impl Queues {
    pub(super) fn new() -> Self {
        Self { by_key: Mutex::new(BTreeMap::new()), total_waiters: AtomicU64::new(0) }
    }

    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.total_waiters.load(Ordering::Relaxed) == 0
    }

    /// Waits for the earlier futures of `key`, and then until `check` succeeds.
    pub(super) async fn wait(
        &self,
        key: u64,
        clock: &Clock,
        check: impl Fn() -> Result<(), NotUntil>,
    ) {
        let waiter = self.join(key);
        // Ignore the error of a full queue: this future then waits for the quota out of order.
        let _turn = waiter.turns.enter(&clock.timer, None).await;
        while let Err(not_until) = check() {
            clock.sleep(not_until.wait().unwrap_or_default()).await;
        }
    }

    fn join(&self, key: u64) -> Waiter<'_> {
        self.total_waiters.fetch_add(1, Ordering::Relaxed);
        let mut by_key = self.by_key.lock();
        let queue = by_key.entry(key).or_insert_with(|| {
            let turns = Bulkhead::new(1, ORDERED_WAITERS_MAX).expect("one slot is valid");
            Queue { turns: Arc::new(turns), waiters: 0 }
        });
        queue.waiters += 1;
        Waiter { queues: self, key, turns: Arc::clone(&queue.turns) }
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.queues.total_waiters.fetch_sub(1, Ordering::Relaxed);
        let mut by_key = self.queues.by_key.lock();
        let queue = by_key.get_mut(&self.key).expect("this waiter has kept the queue");
        queue.waiters -= 1;
        if queue.waiters == 0 {
            by_key.remove(&self.key);
        }
    }
}

/// The most futures of one key that keep their order. A bulkhead has no longer queue.
const ORDERED_WAITERS_MAX: u16 = u16::MAX;
