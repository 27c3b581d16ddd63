//! The received frames of all channels, within their limits.

use std::collections::{BTreeMap, VecDeque};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use quorate_core::{Closed, NodeId};

use super::{ChannelId, MultiplexerConfig, MultiplexerStats};

#[derive(Default)]
pub(super) struct Inboxes {
    config: MultiplexerConfig,
    open: BTreeMap<ChannelId, Inbox>,
    last_incarnation: u64,
    is_closed: bool,
    pub(super) stats: MultiplexerStats,
    /// Receivers that can continue. The caller wakes them after it has released the lock.
    pub(super) to_wake: Vec<Waker>,
}

/// Tells a channel from earlier and later ones with the same id.
#[derive(Clone, Copy, Debug)]
pub(super) struct Key {
    pub(super) id: ChannelId,
    incarnation: u64,
}

#[derive(Default)]
struct Inbox {
    incarnation: u64,
    frames: VecDeque<(NodeId, Bytes)>,
    bytes: usize,
    receiver: Option<Waker>,
}

impl Inboxes {
    pub(super) fn new(config: MultiplexerConfig) -> Self {
        Self { config, ..Self::default() }
    }

    pub(super) fn open(&mut self, id: ChannelId) -> Key {
        self.close(id);
        self.last_incarnation += 1;
        let incarnation = self.last_incarnation;
        if !self.is_closed {
            self.open.insert(id, Inbox { incarnation, ..Inbox::default() });
            self.stats.channels += 1;
        }
        Key { id, incarnation }
    }

    pub(super) fn close(&mut self, id: ChannelId) {
        let Some(inbox) = self.open.remove(&id) else { return };
        self.stats.channels -= 1;
        self.stats.queued_bytes -= inbox.bytes;
        self.to_wake.extend(inbox.receiver);
    }

    pub(super) fn close_all(&mut self) {
        self.is_closed = true;
        while let Some(&id) = self.open.keys().next() {
            self.close(id);
        }
    }

    pub(super) fn push(&mut self, id: ChannelId, from: NodeId, frame: Bytes) {
        let Some(inbox) = self.open.get_mut(&id) else {
            self.stats.unknown += 1;
            return;
        };
        let bytes = counted_bytes(&frame);
        // A frame that cannot fit must not displace others.
        if bytes > self.config.max_channel_bytes.min(self.config.max_total_bytes) {
            self.stats.overflowed += 1;
            return;
        }
        inbox.frames.push_back((from, frame));
        inbox.bytes += bytes;
        self.stats.queued_bytes += bytes;
        self.to_wake.extend(inbox.receiver.take());

        while inbox.bytes > self.config.max_channel_bytes {
            inbox.drop_oldest(&mut self.stats);
        }
        while self.stats.queued_bytes > self.config.max_total_bytes {
            // The new frame is no backlog, or many stalled channels would keep out large frames.
            let longest = self.open.iter_mut().max_by_key(|(other, inbox)| {
                if **other == id { inbox.bytes - bytes } else { inbox.bytes }
            });
            let (_, longest) = longest.expect("the channel of the frame is open");
            longest.drop_oldest(&mut self.stats);
        }
    }

    pub(super) fn poll_pop(
        &mut self,
        key: Key,
        cx: &Context<'_>,
    ) -> Poll<Result<(NodeId, Bytes), Closed>> {
        let inbox = self.open.get_mut(&key.id).filter(|it| it.incarnation == key.incarnation);
        let Some(inbox) = inbox else { return Poll::Ready(Err(Closed)) };
        let Some(received) = inbox.pop(&mut self.stats) else {
            inbox.receiver = Some(cx.waker().clone());
            inbox.frames.shrink_to(IDLE_SLOTS_MAX);
            return Poll::Pending;
        };
        self.stats.delivered += 1;
        Poll::Ready(Ok(received))
    }

    pub(super) fn is_open(&self, key: Key) -> bool {
        self.open.get(&key.id).is_some_and(|inbox| inbox.incarnation == key.incarnation)
    }

    /// Returns the number of frames that wait in the channel `id`.
    pub(super) fn backlog(&self, id: ChannelId) -> usize {
        self.open.get(&id).map_or(0, |inbox| inbox.frames.len())
    }
}

impl Inbox {
    fn pop(&mut self, stats: &mut MultiplexerStats) -> Option<(NodeId, Bytes)> {
        let (from, frame) = self.frames.pop_front()?;
        self.bytes -= counted_bytes(&frame);
        stats.queued_bytes -= counted_bytes(&frame);
        Some((from, frame))
    }

    fn drop_oldest(&mut self, stats: &mut MultiplexerStats) {
        self.pop(stats).expect("an inbox with bytes has a frame");
        stats.overflowed += 1;
        if self.frames.capacity() > IDLE_SLOTS_MAX.max(4 * self.frames.len()) {
            self.frames.shrink_to(2 * self.frames.len());
        }
    }
}

fn counted_bytes(frame: &Bytes) -> usize {
    frame.len() + FRAME_OVERHEAD_BYTES
}

/// The size of a slot and of the header of an allocation. It limits the number of empty frames.
const FRAME_OVERHEAD_BYTES: usize = 64;

/// The capacity that an empty inbox keeps after a burst.
const IDLE_SLOTS_MAX: usize = 64;
