//! The answer to one open request.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::channel::oneshot;

/// Dropping a reply sends its answer. If no answer is set, the caller learns that there is none.
pub(crate) struct Reply<T> {
    sender: Option<oneshot::Sender<T>>,
    answer: Option<T>,
    /// The number of open requests, unless this one no longer counts.
    open: Option<Arc<AtomicUsize>>,
}

impl<T> Reply<T> {
    /// Opens a request, unless `limit` requests are open.
    pub(crate) fn new(
        open: &Arc<AtomicUsize>,
        limit: usize,
    ) -> Option<(Self, oneshot::Receiver<T>)> {
        let open_before = open.fetch_add(1, Ordering::Relaxed);
        let (sender, receiver) = oneshot::channel();
        let reply = Self { sender: Some(sender), answer: None, open: Some(Arc::clone(open)) };
        if open_before >= limit {
            // Dropping the reply lowers the count again.
            return None;
        }
        Some((reply, receiver))
    }

    /// Makes room for another request, because this one may wait for long.
    pub(crate) fn stop_counting(&mut self) {
        if let Some(open) = self.open.take() {
            open.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Returns whether the caller no longer waits.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.sender.as_ref().is_none_or(oneshot::Sender::is_canceled)
    }

    /// Sets the answer without sending it. Dropping the returned reply sends it.
    pub(crate) fn with(mut self, answer: T) -> Self {
        self.answer = Some(answer);
        self
    }

    pub(crate) fn send(self, answer: T) {
        drop(self.with(answer));
    }
}

impl<T> Drop for Reply<T> {
    fn drop(&mut self) {
        // The caller may open the next request at once.
        self.stop_counting();
        if let Some(sender) = self.sender.take()
            && let Some(answer) = self.answer.take()
        {
            // The caller may have dropped its future.
            _ = sender.send(answer);
        }
    }
}
