//! The events of a cluster as a stream.

use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_core::Stream;

use super::feed::Reader;
use crate::Event;

/// The stream of [`Cluster::events`](crate::Cluster::events). It works on any runtime.
///
/// The stream begins with up to 64 earlier events, so that those of the start are not missed. A
/// reader that is 1,024 events behind loses the oldest ones, which are counted in
/// [`Stats::skipped_events`](crate::Stats::skipped_events).
#[must_use = "a stream does nothing unless it is read"]
pub struct Events(pub(super) Reader<VecDeque<Event>>);

impl Events {
    /// Waits for the next event. Returns `None` once the `Cluster` is dropped. Dropping the future
    /// loses no event.
    pub async fn next(&mut self) -> Option<Event> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }
}

impl Stream for Events {
    type Item = Event;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Event>> {
        self.0.poll(cx, VecDeque::pop_front)
    }
}

impl fmt::Debug for Events {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Events").finish_non_exhaustive()
    }
}

/// The number of past events with which a stream begins.
pub(super) const RECENT_EVENTS: usize = 64;

/// The number of events that wait for one reader.
pub(super) const EVENTS_MAX: usize = 1024;
