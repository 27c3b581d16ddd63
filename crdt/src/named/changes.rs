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
    receiver: mpsc::UnboundedReceiver<Result<Queued<C>, ChangesError>>,
    backlog: Arc<Backlog>,
    error: Option<ChangesError>,
}

/// Why a stream of changes has ended.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum ChangesError {
    /// The unread changes have exceeded twice the largest size of the value, by 16,384 changes or
    /// by 16 MiB of encoded data.
    #[error("the reader is too slow: discard its view, and call `changes` again")]
    Lagged,
    /// The node has stopped, or the value cannot be read.
    #[error(transparent)]
    Request(#[from] RequestError),
}

/// The sending side of [`Changes`], for [`subscribe`](crate::Replicator::subscribe).
#[derive(Clone, Debug)]
pub struct Subscriber<C> {
    sender: mpsc::UnboundedSender<Result<Queued<C>, ChangesError>>,
    backlog: Arc<Backlog>,
    /// The largest size that the value has had since the subscription.
    peak: Size,
    has_lagged: bool,
}

/// The size of a value.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Size {
    pub(super) entries: usize,
    /// The length of the user's data, as it is encoded.
    pub(super) bytes: usize,
}

/// The changes that are durable, and that the reader has yet to take.
#[derive(Debug, Default)]
struct Backlog {
    changes: AtomicUsize,
    bytes: AtomicUsize,
}

#[derive(Debug)]
struct Queued<C> {
    change: C,
    /// Its share of `Backlog::bytes`.
    bytes: usize,
}

/// Passes changes to a reader. It is called once they are durable.
pub(super) type Notification = Box<dyn FnOnce() + Send>;

impl<C> Changes<C> {
    /// Returns an empty stream with its sending side.
    pub fn channel() -> (Subscriber<C>, Self) {
        let (sender, receiver) = mpsc::unbounded();
        let changes = Self { receiver, backlog: Arc::default(), error: None };
        let backlog = Arc::clone(&changes.backlog);
        (Subscriber { sender, backlog, peak: Size::default(), has_lagged: false }, changes)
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
        match ready!(self.receiver.poll_next_unpin(cx)).unwrap_or(Err(STOPPED)) {
            Ok(Queued { change, bytes }) => {
                self.backlog.changes.fetch_sub(1, Ordering::Relaxed);
                self.backlog.bytes.fetch_sub(bytes, Ordering::Relaxed);
                Poll::Ready(Some(Ok(change)))
            }
            Err(error) => {
                self.error = Some(error.clone());
                Poll::Ready(Some(Err(error)))
            }
        }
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

    /// Returns the notification for `changes`, which have `bytes` together. `value` is the size
    /// after them.
    pub(super) fn notification(
        &mut self,
        changes: Vec<C>,
        bytes: usize,
        value: Size,
    ) -> Notification {
        self.peak.entries = self.peak.entries.max(value.entries);
        self.peak.bytes = self.peak.bytes.max(value.bytes);

        // One change may replace all entries, however fast the reader is.
        let max_changes = 2 * self.peak.entries + BACKLOG_CHANGES_MAX;
        let max_bytes = 2 * self.peak.bytes + BACKLOG_BYTES_MAX;
        if self.backlog.changes.load(Ordering::Relaxed) > max_changes
            || self.backlog.bytes.load(Ordering::Relaxed) > max_bytes
        {
            self.has_lagged = true;
            return self.failure(ChangesError::Lagged);
        }

        let sender = self.sender.clone();
        let backlog = Arc::clone(&self.backlog);
        let bytes = bytes.div_ceil(changes.len().max(1));
        Box::new(move || {
            backlog.changes.fetch_add(changes.len(), Ordering::Relaxed);
            backlog.bytes.fetch_add(bytes * changes.len(), Ordering::Relaxed);
            for change in changes {
                // The reader may have dropped its stream.
                _ = sender.unbounded_send(Ok(Queued { change, bytes }));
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
const BACKLOG_CHANGES_MAX: usize = 16_384;

/// The default size of the largest entry.
const BACKLOG_BYTES_MAX: usize = 16 << 20;
