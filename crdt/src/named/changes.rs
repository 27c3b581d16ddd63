//! The stream of the changes of one value.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};

use futures::channel::mpsc;
use futures::{Stream, StreamExt};
use quorate_core::RequestError;
use thiserror::Error;

/// The changes `C` of one value. The stream ends after its first error, and does
/// not keep the node running.
#[must_use = "changes wait in memory until they are read"]
pub struct Changes<C> {
    receiver: mpsc::UnboundedReceiver<Result<C, ChangesError>>,
    /// The number of changes that are queued, or wait for the disk.
    backlog: Arc<AtomicUsize>,
    error: Option<ChangesError>,
}

/// Why a stream of changes has ended.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum ChangesError {
    /// The unread changes have exceeded twice the entries of the value by 16,384.
    #[error("the reader is too slow: discard its view, and call `changes` again")]
    Lagged,
    /// The node has stopped, or the value cannot be read.
    #[error(transparent)]
    Request(#[from] RequestError),
}

/// The sending side of [`Changes`], for [`subscribe`](crate::Replicator::subscribe).
#[derive(Clone, Debug)]
pub struct Subscriber<C> {
    sender: mpsc::UnboundedSender<Result<C, ChangesError>>,
    backlog: Arc<AtomicUsize>,
    /// The most entries that the value has had since the subscription.
    peak_entries: usize,
    has_lagged: bool,
}

/// Passes changes to a reader. It is called once they are durable.
pub(super) type Notification = Box<dyn FnOnce() + Send>;

impl<C> Changes<C> {
    /// Returns an empty stream with its sending side.
    pub fn channel() -> (Subscriber<C>, Self) {
        let (sender, receiver) = mpsc::unbounded();
        let changes = Self { receiver, backlog: Arc::default(), error: None };
        let backlog = Arc::clone(&changes.backlog);
        (Subscriber { sender, backlog, peak_entries: 0, has_lagged: false }, changes)
    }

    /// Waits for the next change. Dropping the future loses none.
    ///
    /// # Errors
    ///
    /// See [`ChangesError`]. All later calls return the same error.
    pub async fn next(&mut self) -> Result<C, ChangesError> {
        if let Some(error) = &self.error {
            return Err(error.clone());
        }
        StreamExt::next(self).await.unwrap_or(Err(STOPPED))
    }
}

impl<C> Stream for Changes<C> {
    type Item = Result<C, ChangesError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.error.is_some() {
            return Poll::Ready(None);
        }
        let item = ready!(self.receiver.poll_next_unpin(cx)).unwrap_or(Err(STOPPED));
        match &item {
            Ok(_) => {
                self.backlog.fetch_sub(1, Ordering::Relaxed);
            }
            Err(error) => self.error = Some(error.clone()),
        }
        Poll::Ready(Some(item))
    }
}

impl<C> fmt::Debug for Changes<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Changes").field("backlog", &self.backlog).finish_non_exhaustive()
    }
}

impl<C: Send + 'static> Subscriber<C> {
    /// Ends the stream with `error`.
    pub fn fail(&self, error: RequestError) {
        let notify = self.failure(error.into());
        notify();
    }

    /// Returns the notification for `changes` of a value that has `entries` afterwards.
    pub(super) fn notification(&mut self, changes: Vec<C>, entries: usize) -> Notification {
        self.peak_entries = self.peak_entries.max(entries);
        // One change may replace all entries, however fast the reader is.
        let limit = 2 * self.peak_entries + BACKLOG_MAX;
        let backlog = self.backlog.fetch_add(changes.len(), Ordering::Relaxed);
        if backlog > limit {
            self.has_lagged = true;
            return self.failure(ChangesError::Lagged);
        }
        let sender = self.sender.clone();
        Box::new(move || {
            for change in changes {
                // The reader may have dropped its stream.
                _ = sender.unbounded_send(Ok(change));
            }
        })
    }

    /// Returns the notification that ends the stream.
    pub(super) fn failure(&self, error: ChangesError) -> Notification {
        let sender = self.sender.clone();
        Box::new(move || _ = sender.unbounded_send(Err(error)))
    }

    pub(super) fn is_open(&self) -> bool {
        !self.has_lagged && !self.sender.is_closed()
    }
}

const STOPPED: ChangesError = ChangesError::Request(RequestError::Stopped);

/// Twice the number of changes that a replicator lets wait for the disk by default.
const BACKLOG_MAX: usize = 16_384;
