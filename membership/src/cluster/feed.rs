//! Passes items from the thread of a `Cluster` to any number of streams.

use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;

/// The sending side. Each reader has a queue `Q` of its own, which limits its memory.
#[derive(Default)]
pub(super) struct Feed<Q> {
    readers: Vec<Weak<Mutex<Inbox<Q>>>>,
    /// A waker may run any code, so the thread wakes these after it has released all locks.
    pub(super) to_wake: Vec<Waker>,
    is_closed: bool,
}

/// The receiving side.
pub(super) struct Reader<Q>(Arc<Mutex<Inbox<Q>>>);

struct Inbox<Q> {
    queue: Q,
    waker: Option<Waker>,
    is_closed: bool,
}

impl<Q> Feed<Q> {
    /// Adds a reader that begins with the items in `queue`.
    pub(super) fn subscribe(&mut self, queue: Q) -> Reader<Q> {
        self.readers.retain(|reader| reader.strong_count() > 0);
        let inbox = Arc::new(Mutex::new(Inbox { queue, waker: None, is_closed: self.is_closed }));
        self.readers.push(Arc::downgrade(&inbox));
        Reader(inbox)
    }

    /// Calls `push` with the queue of each reader.
    pub(super) fn publish(&mut self, mut push: impl FnMut(&mut Q)) {
        for inbox in self.readers.iter().filter_map(Weak::upgrade) {
            let mut inbox = inbox.lock();
            push(&mut inbox.queue);
            inbox.is_closed = self.is_closed;
            self.to_wake.extend(inbox.waker.take());
        }
    }

    /// Ends all streams after their queued items.
    pub(super) fn close(&mut self) {
        self.is_closed = true;
        self.publish(|_| {});
    }
}

impl<Q> Reader<Q> {
    pub(super) fn poll<T>(
        &self,
        cx: &Context<'_>,
        pop: impl FnOnce(&mut Q) -> Option<T>,
    ) -> Poll<Option<T>> {
        let mut inbox = self.0.lock();
        let item = pop(&mut inbox.queue);
        if item.is_some() || inbox.is_closed {
            return Poll::Ready(item);
        }
        let _replaced = inbox.waker.replace(cx.waker().clone());
        // Dropping a waker may run any code.
        drop(inbox);
        Poll::Pending
    }
}
