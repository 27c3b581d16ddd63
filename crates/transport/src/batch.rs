//! Items that are sent together, because each send has a fixed cost.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_core::Instant;

/// Collects items into batches, and decides when each batch is sent.
///
/// With the default configuration, an item waits only while another batch is under way. Batches
/// therefore grow with the load, and an idle system adds no delay.
///
/// Each method returns at most one batch. Send it, and call [`finished`](Self::finished) when it is
/// done. The caller limits the number of waiting items, for example with a [`WaitingList`].
///
/// [`WaitingList`]: crate::WaitingList
///
/// ```text
/// push --> open batch --> full batches, in order --> under way: at most `depth` --> finished
///              |                                         ^
///              +--- `linger` after its first item -------+
/// ```
///
/// Source: Joshi, "Patterns of Distributed Systems" (2023), "Request Batch".
///
/// # Examples
///
/// ```
/// use quorate_transport::{BatchConfig, Batcher, Instant};
///
/// let now = Instant::default();
/// let mut batcher = Batcher::new(BatchConfig::default());
/// assert_eq!(batcher.push(now, "tea", 3), Some(vec!["tea"]));
/// assert_eq!(batcher.push(now, "milk", 4), None); // "tea" is under way
/// assert_eq!(batcher.push(now, "sugar", 5), None);
/// assert_eq!(batcher.finished(now), Some(vec!["milk", "sugar"]));
/// ```
#[doc(alias = "request batch")]
#[derive(Clone, Debug)]
pub struct Batcher<T> {
    config: BatchConfig,
    /// The waiting batches, none of them empty. Only the last one can be open.
    batches: VecDeque<Vec<T>>,
    /// The size of the last batch.
    last_bytes: usize,
    /// The time of the first item of the last batch.
    opened_at: Instant,
    under_way: usize,
}

/// The configuration of a [`Batcher`]. Start with the default, and change single fields.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct BatchConfig {
    /// The number of items in a full batch. 0 counts as 1. Default: 1,024.
    pub max_items: usize,
    /// The greatest size of a batch. A larger item is a batch of its own. Default: 64 KiB.
    pub max_bytes: usize,
    /// How long the first item of a batch waits for further ones. Longer times give larger batches
    /// at a low load, and add to its latency. Default: 0.
    pub linger: Duration,
    /// The number of batches under way. More hide the round trip, but make batches smaller. 0
    /// counts as 1. Default: 1.
    pub depth: usize,
}

impl<T> Batcher<T> {
    /// Makes a batcher without items.
    #[must_use]
    pub fn new(config: BatchConfig) -> Self {
        Self {
            config,
            batches: VecDeque::new(),
            last_bytes: 0,
            opened_at: Instant::default(),
            under_way: 0,
        }
    }

    /// Adds `item`, whose size is `bytes`. Returns the batch to send now, if there is one.
    #[must_use = "the items of the batch are lost unless it is sent"]
    #[expect(clippy::missing_panics_doc, reason = "the queue is not empty at the `expect`")]
    pub fn push(&mut self, now: Instant, item: T, bytes: usize) -> Option<Vec<T>> {
        if !self.has_room(bytes) {
            self.batches.push_back(Vec::new());
            self.last_bytes = 0;
            self.opened_at = now;
        }
        self.batches.back_mut().expect("a batch has room or was added").push(item);
        self.last_bytes = self.last_bytes.saturating_add(bytes);
        self.handle_timeout(now)
    }

    /// Notes that a batch is no longer under way. Returns the batch to send now, if there is one.
    #[must_use = "the items of the batch are lost unless it is sent"]
    pub fn finished(&mut self, now: Instant) -> Option<Vec<T>> {
        self.under_way = self.under_way.saturating_sub(1);
        self.handle_timeout(now)
    }

    /// Returns the oldest waiting batch, regardless of `linger` and `depth`. The batch is then
    /// under way, like any other.
    #[must_use = "the items of the batch are lost unless it is sent"]
    pub fn flush(&mut self) -> Option<Vec<T>> {
        let batch = self.batches.pop_front()?;
        self.under_way = self.under_way.saturating_add(1);
        Some(batch)
    }

    /// Returns the batch that is due at `now`. Call it at the time of
    /// [`poll_timeout`](Self::poll_timeout).
    #[must_use = "the items of the batch are lost unless it is sent"]
    pub fn handle_timeout(&mut self, now: Instant) -> Option<Vec<T>> {
        self.poll_timeout().filter(|due| *due <= now).and_then(|_| self.flush())
    }

    /// Returns when the next batch is due, which may be in the past. Returns `None` if no item
    /// waits, or if the items wait for [`finished`](Self::finished).
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let can_send = !self.batches.is_empty() && self.under_way < self.config.depth.max(1);
        let is_first_open = self.batches.len() == 1 && self.has_room(0);
        let linger = if is_first_open { self.config.linger } else { Duration::ZERO };
        can_send.then(|| self.opened_at + linger)
    }

    /// Returns whether there is a last batch, and an item of `bytes` can join it.
    fn has_room(&self, bytes: usize) -> bool {
        let fits = self.last_bytes.saturating_add(bytes) <= self.config.max_bytes;
        fits && self.batches.back().is_some_and(|last| last.len() < self.config.max_items)
    }
}

impl Default for BatchConfig {
    fn default() -> Self {
        Self { max_items: 1024, max_bytes: 64 << 10, linger: Duration::ZERO, depth: 1 }
    }
}

#[cfg(feature = "serde")]
quorate_core::serde_settings! {
    BatchConfig,
    defaults: Self::default(),
    check: quorate_core::settings::always_valid,
    readable { linger: Duration }
    plain { max_items: usize, max_bytes: usize, depth: usize }
}
