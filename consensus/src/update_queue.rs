//! A queue for updates of a state that has one owner and many senders.

use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::mem;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use thiserror::Error;

use crate::sync::{Arc, Condvar, Mutex, MutexGuard};

/// The receiving end of a queue of updates. Each queue has one owner.
///
/// The owner receives items in the order in which they were admitted. If there is no room, senders
/// wait, and are admitted in the order in which they began to wait.
///
/// Source: Joshi, "Patterns of Distributed Systems" (2023), "Singular Update Queue".
///
/// ```text
/// sender --+                                          takes all items, changes the state,
/// sender --+--> [ items, in order ..... | no room ]   writes all changes at once, sends replies
/// sender --+        admitted              waiting          ^
///                      |                  senders          |
///                      +-------------------------------- owner
/// ```
///
/// Items that arrive while the owner is busy form its next batch. The slower a sync is, the more
/// items share the next one.
///
/// # Examples
///
/// ```
/// use quorate_consensus::{SendError, UpdateQueue};
///
/// let (sender, mut queue) = UpdateQueue::new(2, 1_000);
/// sender.try_send("a", 1)?;
/// sender.try_send("b", 1)?;
/// assert_eq!(sender.try_send("c", 1), Err(SendError::Full("c")));
///
/// let mut batch = Vec::new();
/// assert!(queue.recv_blocking(&mut batch));
/// assert_eq!(batch, ["a", "b"]);
/// # Ok::<(), SendError<&str>>(())
/// ```
#[doc(alias = "singular update queue")]
#[doc(alias = "actor mailbox")]
pub struct UpdateQueue<T> {
    shared: Arc<Shared<T>>,
}

/// The sending end of a queue. Clone it for further senders.
pub struct UpdateSender<T> {
    shared: Arc<Shared<T>>,
}

/// Why an item was not sent. The error returns the item.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "an item is admitted, or one of these")]
pub enum SendError<T> {
    /// The queue has no room at the moment.
    #[error("the queue is full")]
    Full(T),
    /// The owner has closed or dropped its end.
    #[error("the queue is closed")]
    Closed(T),
}

struct Shared<T> {
    state: Mutex<State<T>>,
    /// Wakes a thread that waits for items.
    filled: Condvar,
    /// Wakes threads that wait for room.
    admitted: Condvar,
}

/// # Invariants
///
/// - If senders are waiting, there is no room for the item of the first one.
struct State<T> {
    items: Vec<T>,
    bytes: usize,
    max_items: usize,
    max_bytes: usize,
    /// The senders that wait for room, sorted by ticket.
    waiting: VecDeque<Waiting<T>>,
    next_ticket: u64,
    senders: usize,
    owner: Option<Waker>,
    is_closed: bool,
}

struct Waiting<T> {
    ticket: u64,
    item: T,
    bytes: usize,
    /// `None` if the sender is a blocked thread.
    waker: Option<Waker>,
}

impl<T> UpdateQueue<T> {
    /// Makes a queue for at most `max_items` items, whose sizes add up to at most `max_bytes`. An
    /// item that is larger than that is admitted when the queue is empty. A limit of 0 therefore
    /// admits one item at a time.
    #[must_use]
    pub fn new(max_items: usize, max_bytes: usize) -> (UpdateSender<T>, Self) {
        let state = State {
            items: Vec::new(),
            bytes: 0,
            max_items: max_items.max(1),
            max_bytes,
            waiting: VecDeque::new(),
            next_ticket: 0,
            senders: 1,
            owner: None,
            is_closed: false,
        };
        let filled = Condvar::new();
        let admitted = Condvar::new();
        let shared = Arc::new(Shared { state: Mutex::new(state), filled, admitted });
        (UpdateSender { shared: Arc::clone(&shared) }, Self { shared })
    }

    /// Waits until the queue has items, and appends all of them to `batch`. Returns `false` once
    /// the queue is empty and no sender is left.
    ///
    /// The future may be dropped at any time without losing an item.
    pub async fn recv(&mut self, batch: &mut Vec<T>) -> bool {
        poll_fn(|context| self.poll_recv(context, batch)).await
    }

    /// Like [`recv`](Self::recv), but blocks the thread.
    pub fn recv_blocking(&mut self, batch: &mut Vec<T>) -> bool {
        let mut state = self.shared.lock();
        loop {
            if let Some(is_more) = state.take(batch) {
                return self.shared.wake_admitted(state, is_more);
            }
            state = wait(&self.shared.filled, state);
        }
    }

    /// Appends all items of the queue to `batch` without waiting. Returns `false` once the queue is
    /// empty and no sender is left.
    pub fn try_recv(&mut self, batch: &mut Vec<T>) -> bool {
        let mut state = self.shared.lock();
        let is_more = state.take(batch).unwrap_or(true);
        self.shared.wake_admitted(state, is_more)
    }

    /// Closes the queue, and returns the items that the owner has not received. Senders that wait
    /// for room get their items back.
    #[must_use = "the senders of these items may wait for replies"]
    pub fn close(self) -> Vec<T> {
        self.shared.close()
    }

    fn poll_recv(&self, context: &Context<'_>, batch: &mut Vec<T>) -> Poll<bool> {
        let mut state = self.shared.lock();
        if let Some(is_more) = state.take(batch) {
            return Poll::Ready(self.shared.wake_admitted(state, is_more));
        }
        state.owner = Some(context.waker().clone());
        Poll::Pending
    }
}

impl<T> UpdateSender<T> {
    /// Sends `item` if there is room for it now. `bytes` is its size.
    ///
    /// # Errors
    ///
    /// [`SendError`], which returns the item.
    pub fn try_send(&self, item: T, bytes: usize) -> Result<(), SendError<T>> {
        let mut state = self.shared.lock();
        if state.is_closed {
            return Err(SendError::Closed(item));
        }
        if !state.has_room(bytes) {
            return Err(SendError::Full(item));
        }
        state.admit(item, bytes);
        self.shared.wake_owner(state);
        Ok(())
    }

    /// Waits for room, and sends `item`. `bytes` is its size.
    ///
    /// If the future is dropped before it is ready, nothing is sent, and the item is dropped.
    ///
    /// # Errors
    ///
    /// [`SendError::Closed`], which returns the item.
    pub async fn send(&self, item: T, bytes: usize) -> Result<(), SendError<T>> {
        Sending { shared: &self.shared, item: Some((item, bytes)), ticket: None }.await
    }

    /// Like [`send`](Self::send), but blocks the thread.
    ///
    /// # Errors
    ///
    /// [`SendError::Closed`], which returns the item.
    pub fn send_blocking(&self, item: T, bytes: usize) -> Result<(), SendError<T>> {
        let (mut state, ticket) = match self.shared.enter(item, bytes, None) {
            Ok(None) => return Ok(()),
            Ok(Some(ticket)) => (self.shared.lock(), ticket),
            Err(error) => return Err(error),
        };
        loop {
            let Some(at) = state.place_of(ticket) else { return Ok(()) };
            if state.is_closed {
                return state.leave(at).map_or(Ok(()), |it| Err(SendError::Closed(it)));
            }
            state = wait(&self.shared.admitted, state);
        }
    }
}

/// The future of [`UpdateSender::send`].
struct Sending<'a, T> {
    shared: &'a Shared<T>,
    item: Option<(T, usize)>,
    /// The ticket of the sender while it waits for room.
    ticket: Option<u64>,
}

impl<T> Future for Sending<'_, T> {
    type Output = Result<(), SendError<T>>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if let Some((item, bytes)) = self.item.take() {
            match self.shared.enter(item, bytes, Some(context.waker())) {
                Ok(None) => return Poll::Ready(Ok(())),
                Ok(ticket) => self.ticket = ticket,
                Err(error) => return Poll::Ready(Err(error)),
            }
            return Poll::Pending;
        }
        let mut state = self.shared.lock();
        let Some(at) = self.ticket.and_then(|ticket| state.place_of(ticket)) else {
            drop(state);
            self.ticket = None;
            return Poll::Ready(Ok(()));
        };
        if state.is_closed {
            let item = state.leave(at);
            drop(state);
            self.ticket = None;
            return Poll::Ready(item.map_or(Ok(()), |it| Err(SendError::Closed(it))));
        }
        state.waiting[at].waker = Some(context.waker().clone());
        Poll::Pending
    }
}

// No field is pinned.
impl<T> Unpin for Sending<'_, T> {}

impl<T> Drop for Sending<'_, T> {
    fn drop(&mut self) {
        let Some(ticket) = self.ticket else { return };
        let mut state = self.shared.lock();
        if let Some(at) = state.place_of(ticket) {
            let item = state.leave(at);
            // Later items may fit although this one did not.
            let wakers = if state.is_closed { Vec::new() } else { state.admit_waiting() };
            // Waking the owner without an item is harmless: it waits again.
            self.shared.wake_owner(state);
            self.shared.wake_senders(wakers);
            drop(item);
        }
    }
}

impl<T> Shared<T> {
    fn lock(&self) -> MutexGuard<'_, State<T>> {
        // No code that may panic runs while the lock is held.
        self.state.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    /// Admits an item and returns `None`, or adds it to the waiting ones and returns its ticket.
    fn enter(
        &self,
        item: T,
        bytes: usize,
        waker: Option<&Waker>,
    ) -> Result<Option<u64>, SendError<T>> {
        let mut state = self.lock();
        if state.is_closed {
            return Err(SendError::Closed(item));
        }
        if state.has_room(bytes) {
            state.admit(item, bytes);
            self.wake_owner(state);
            return Ok(None);
        }
        let ticket = state.next_ticket;
        state.next_ticket += 1;
        state.waiting.push_back(Waiting { ticket, item, bytes, waker: waker.cloned() });
        Ok(Some(ticket))
    }

    fn wake_owner(&self, mut state: MutexGuard<'_, State<T>>) {
        let owner = state.owner.take();
        drop(state);
        self.filled.notify_one();
        owner.into_iter().for_each(Waker::wake);
    }

    /// Admits the waiting items that fit, and wakes their senders.
    fn wake_admitted(&self, mut state: MutexGuard<'_, State<T>>, is_more: bool) -> bool {
        let wakers = state.admit_waiting();
        drop(state);
        self.wake_senders(wakers);
        is_more
    }

    fn wake_senders(&self, admitted: Vec<Option<Waker>>) {
        if admitted.iter().any(Option::is_none) {
            self.admitted.notify_all();
        }
        admitted.into_iter().flatten().for_each(Waker::wake);
    }

    fn close(&self) -> Vec<T> {
        let mut state = self.lock();
        state.is_closed = true;
        let left = mem::take(&mut state.items);
        let wakers = state.waiting.iter_mut().map(|waiting| waiting.waker.take()).collect();
        drop(state);
        self.wake_senders(wakers);
        left
    }
}

impl<T> State<T> {
    /// Returns whether an item may be admitted now, without overtaking waiting ones.
    fn has_room(&self, bytes: usize) -> bool {
        self.waiting.is_empty() && self.fits(bytes)
    }

    fn fits(&self, bytes: usize) -> bool {
        let is_within = self.bytes.saturating_add(bytes) <= self.max_bytes;
        self.items.is_empty() || (self.items.len() < self.max_items && is_within)
    }

    fn admit(&mut self, item: T, bytes: usize) {
        self.items.push(item);
        self.bytes = self.bytes.saturating_add(bytes);
    }

    /// Admits waiting items in order, as long as there is room. Returns the wakers of their
    /// senders.
    fn admit_waiting(&mut self) -> Vec<Option<Waker>> {
        let mut wakers = Vec::new();
        while self.waiting.front().is_some_and(|first| self.fits(first.bytes))
            && let Some(Waiting { item, bytes, waker, .. }) = self.waiting.pop_front()
        {
            self.admit(item, bytes);
            wakers.push(waker);
        }
        wakers
    }

    /// Appends all items to `batch`, and returns `Some(true)`. Without items, returns `None` if
    /// senders are left, and `Some(false)` if not.
    fn take(&mut self, batch: &mut Vec<T>) -> Option<bool> {
        if self.items.is_empty() {
            return (self.senders == 0).then_some(false);
        }
        self.bytes = 0;
        if batch.is_empty() {
            mem::swap(batch, &mut self.items);
        } else {
            batch.append(&mut self.items);
        }
        Some(true)
    }

    /// Returns the position of the waiting sender with `ticket`, or `None` if its item was
    /// admitted.
    fn place_of(&self, ticket: u64) -> Option<usize> {
        self.waiting.binary_search_by_key(&ticket, |waiting| waiting.ticket).ok()
    }

    fn leave(&mut self, at: usize) -> Option<T> {
        self.waiting.remove(at).map(|waiting| waiting.item)
    }
}

fn wait<'a, T>(condition: &Condvar, state: MutexGuard<'a, T>) -> MutexGuard<'a, T> {
    condition.wait(state).unwrap_or_else(std::sync::PoisonError::into_inner)
}

impl<T> Clone for UpdateSender<T> {
    fn clone(&self) -> Self {
        self.shared.lock().senders += 1;
        Self { shared: Arc::clone(&self.shared) }
    }
}

impl<T> Drop for UpdateSender<T> {
    fn drop(&mut self) {
        let mut state = self.shared.lock();
        state.senders -= 1;
        if state.senders == 0 {
            self.shared.wake_owner(state);
        }
    }
}

impl<T> Drop for UpdateQueue<T> {
    fn drop(&mut self) {
        drop(self.shared.close());
    }
}

impl<T> fmt::Debug for UpdateQueue<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UpdateQueue").finish_non_exhaustive()
    }
}

impl<T> fmt::Debug for UpdateSender<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UpdateSender").finish_non_exhaustive()
    }
}
