//! A queue between tasks, with limits in items and in bytes.

use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;

/// A queue with many producers and one consumer. Once closed, it stays closed.
///
/// An empty queue accepts one item of any size.
pub(crate) struct Queue<T> {
    pub(crate) max_items: usize,
    max_bytes: usize,
    state: Mutex<State<T>>,
}

struct State<T> {
    items: VecDeque<(T, usize)>,
    bytes: usize,
    is_closed: bool,
    consumer: Option<Waker>,
    producers: Vec<Waker>,
    /// The number of removals that have left the queue below its limits.
    openings: u64,
}

/// An item for which the queue had no room.
pub(crate) struct Waiting<T> {
    item: T,
    bytes: usize,
    /// The value of `openings` at the first refusal.
    since: Option<u64>,
}

impl<T> Waiting<T> {
    pub(crate) const fn new(item: T, bytes: usize) -> Self {
        Self { item, bytes, since: None }
    }
}

/// Why an item was not added. The error returns the item.
pub(crate) enum PushError<T> {
    Full(T),
    Closed(T),
}

impl<T> Queue<T> {
    pub(crate) fn new(max_items: usize, max_bytes: usize) -> Self {
        let state = State {
            items: VecDeque::new(),
            bytes: 0,
            is_closed: false,
            consumer: None,
            producers: Vec::new(),
            openings: 0,
        };
        Self { max_items, max_bytes, state: Mutex::new(state) }
    }

    /// Adds an item if there is room.
    pub(crate) fn try_push(&self, item: T, bytes: usize) -> Result<(), PushError<T>> {
        self.with(|state| self.push(state, item, bytes))
    }

    /// Adds an item, after dropping the oldest ones that leave no room for it. Returns the number
    /// of dropped items, including the new one if the queue is closed.
    pub(crate) fn push_dropping_oldest(&self, item: T, bytes: usize) -> u64 {
        self.with(|state| {
            let mut dropped = 0;
            while self.is_full(state, bytes) && state.pop().is_some() {
                dropped += 1;
            }
            dropped + u64::from(self.push(state, item, bytes).is_err())
        })
    }

    /// Adds an item if there is room. Otherwise returns it, and wakes the task when there is room.
    /// If the queue is closed, the item is dropped.
    ///
    /// An item that has waited is added even if another producer has taken the room first.
    /// Otherwise, one busy producer could keep all others out. So the queue may exceed its limits
    /// by one item for each producer.
    pub(crate) fn push_or_wait(&self, cx: &Context<'_>, waiting: Waiting<T>) -> Option<Waiting<T>> {
        self.with(|state| {
            if state.is_closed {
                return None;
            }
            let since = waiting.since.unwrap_or(state.openings);
            if since < state.openings || !self.is_full(state, waiting.bytes) {
                state.items.push_back((waiting.item, waiting.bytes));
                state.bytes += waiting.bytes;
                return None;
            }
            // Several producers may share a task, and each may be polled many times.
            if !state.producers.iter().any(|it| it.will_wake(cx.waker())) {
                state.producers.push(cx.waker().clone());
            }
            Some(Waiting { since: Some(since), ..waiting })
        })
    }

    /// Waits for the oldest item, and removes it. Returns `None` once the queue is closed.
    pub(crate) async fn pop(&self) -> Option<T> {
        poll_fn(|cx| self.poll_pop(cx)).await
    }

    pub(crate) fn poll_pop(&self, cx: &Context<'_>) -> Poll<Option<T>> {
        self.with(|state| match state.pop() {
            Some(item) => Poll::Ready(Some(item)),
            None if state.is_closed => Poll::Ready(None),
            None => {
                state.consumer = Some(cx.waker().clone());
                Poll::Pending
            }
        })
    }

    /// Removes the oldest item, if there is one.
    pub(crate) fn try_pop(&self) -> Option<T> {
        self.with(State::pop)
    }

    /// Drops the waiting items and the room for them. Returns their number.
    pub(crate) fn clear(&self) -> u64 {
        let dropped = self.with(|state| {
            state.bytes = 0;
            std::mem::take(&mut state.items)
        });
        dropped.len() as u64
    }

    /// Closes the queue, and drops the waiting items.
    pub(crate) fn close(&self) {
        let dropped = self.with(|state| {
            state.is_closed = true;
            state.bytes = 0;
            std::mem::take(&mut state.items)
        });
        // Dropping an item may wake a task, so it must happen without the lock.
        drop(dropped);
    }

    /// Runs `work` with the lock, and then wakes the tasks that can continue.
    fn with<R>(&self, work: impl FnOnce(&mut State<T>) -> R) -> R {
        let mut state = self.state.lock();
        let items_before = state.items.len();
        let result = work(&mut state);
        let can_pop = state.is_closed || !state.items.is_empty();
        let has_opened = state.items.len() < items_before && !self.is_full(&state, 0);
        if has_opened {
            state.openings += 1;
        }
        let can_push = state.is_closed || has_opened;
        let consumer = state.consumer.take_if(|_| can_pop);
        let producers = if can_push { std::mem::take(&mut state.producers) } else { Vec::new() };
        // A waker may run any code, so wake after the lock is released.
        drop(state);
        consumer.into_iter().chain(producers).for_each(Waker::wake);
        result
    }

    fn push(&self, state: &mut State<T>, item: T, bytes: usize) -> Result<(), PushError<T>> {
        if state.is_closed {
            return Err(PushError::Closed(item));
        }
        if self.is_full(state, bytes) {
            return Err(PushError::Full(item));
        }
        state.items.push_back((item, bytes));
        state.bytes += bytes;
        Ok(())
    }

    fn is_full(&self, state: &State<T>, bytes: usize) -> bool {
        let is_over = self.max_bytes < state.bytes.saturating_add(bytes);
        !state.items.is_empty() && (self.max_items <= state.items.len() || is_over)
    }
}

impl<T> State<T> {
    fn pop(&mut self) -> Option<T> {
        let (item, bytes) = self.items.pop_front()?;
        self.bytes -= bytes;
        Some(item)
    }
}

/// The output leaves out the items. A queue may hold thousands, and commands are not `Debug`.
impl<T> fmt::Debug for Queue<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Queue").field("max_items", &self.max_items).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use futures::executor::block_on;

    use super::*;

    #[test]
    fn limits_apply_to_items_and_bytes() {
        let queue = Queue::new(2, 10);
        assert!(queue.try_push(1, 20).is_ok(), "an empty queue accepts any item");
        assert!(matches!(queue.try_push(2, 1), Err(PushError::Full(2))));
        assert_eq!(queue.push_dropping_oldest(3, 5), 1);
        assert_eq!(queue.push_dropping_oldest(4, 5), 0);
        assert_eq!(queue.push_dropping_oldest(5, 1), 1);
        assert_eq!([queue.try_pop(), queue.try_pop(), queue.try_pop()], [Some(4), Some(5), None]);
    }

    #[test]
    fn a_producer_that_is_polled_again_registers_one_waker() {
        let queue = Queue::new(1, 10);
        assert!(queue.try_push(1, 1).is_ok());
        // A clone of the waker, because `will_wake` need not recognize the static one.
        let waker = Waker::noop().clone();
        let cx = Context::from_waker(&waker);
        let mut waiting = Waiting::new(2, 1);
        for _ in 0..1000 {
            waiting = queue.push_or_wait(&cx, waiting).expect("the queue is full");
        }
        assert_eq!(queue.state.lock().producers.len(), 1);
        assert_eq!(queue.try_pop(), Some(1));
        assert!(queue.push_or_wait(&cx, waiting).is_none());
    }

    #[test]
    fn closing_a_queue_ends_all_waits() {
        let queue = Queue::new(2, 10);
        assert!(queue.try_push(1, 1).is_ok());
        queue.close();
        assert_eq!(block_on(queue.pop()), None);
        assert!(matches!(queue.try_push(2, 1), Err(PushError::Closed(2))));
    }
}
