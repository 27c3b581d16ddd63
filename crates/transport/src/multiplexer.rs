//! Numbered channels on one transport.

mod channel;
mod inboxes;

use std::fmt;
use std::sync::Arc;

use bytes::{Buf as _, Bytes};
use parking_lot::Mutex;
use quorate_core::{NodeId, Transport};

use self::inboxes::Inboxes;
use crate::driver::yield_now;

pub use self::channel::{Channel, ChannelId};

/// Shares one [`Transport`] among many cores, such as the partitions of a broker. Cheap to clone.
///
/// Each core gets a [`Channel`], and exchanges frames with the channels of the same id on other
/// nodes. All nodes must use a multiplexer. A frame on the shared transport has this form, and
/// sending copies the frame once:
///
/// ```text
/// | id of the channel: u64, little-endian | frame of the channel |
/// ```
///
/// # Invariants
///
/// - Routing never waits for a channel, so a stalled core delays no other.
/// - Received frames stay within the limits of [`MultiplexerConfig`]. A full channel loses its
///   oldest frames. Above the total limit, the channel with the longest backlog loses them.
///
/// Channels share the send queue of the transport. A large frame delays those sent after it.
///
/// # Examples
///
/// ```
/// use quorate_transport::{ChannelId, Closed, Multiplexer, Network, NodeId, Transport};
///
/// #[tokio::main]
/// async fn main() -> Result<(), Closed> {
///     let network = Network::new();
///     let [first, second] = [1, 2].map(|id| {
///         let (multiplexer, routing) = Multiplexer::new(network.join(NodeId(id)));
///         tokio::spawn(routing);
///         multiplexer
///     });
///     let orders = second.open(ChannelId(7));
///     let payments = second.open(ChannelId(8));
///
///     first.open(ChannelId(7)).send(NodeId(2), "order".into()).await;
///     first.open(ChannelId(8)).send(NodeId(2), "payment".into()).await;
///
///     // The unread order does not hold up the payment.
///     assert_eq!(payments.recv().await?, (NodeId(1), "payment".into()));
///     assert_eq!(orders.recv().await?, (NodeId(1), "order".into()));
///     Ok(())
/// }
/// ```
#[doc(alias = "mux")]
pub struct Multiplexer<T> {
    transport: Arc<T>,
    inboxes: Arc<Mutex<Inboxes>>,
}

/// The limits for received frames that wait in a [`Multiplexer`].
///
/// Each frame counts with its length plus 64 bytes. Small limits lose frames in bursts, and a frame
/// above a limit never arrives. Large limits cost memory while cores are stalled.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct MultiplexerConfig {
    /// The limit for one channel. Default: 32 MiB.
    pub max_channel_bytes: usize,
    /// The limit for all channels together. Default: 256 MiB.
    pub max_total_bytes: usize,
}

/// The counters of a [`Multiplexer`].
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(default))]
pub struct MultiplexerStats {
    /// The number of open channels.
    pub channels: usize,
    /// The size of the waiting frames, as the limits count it.
    pub queued_bytes: usize,
    /// Frames that channels have returned from `recv`.
    pub delivered: u64,
    /// Frames that were dropped because their channel was not open.
    pub unknown: u64,
    /// Frames that were dropped because they were shorter than the prefix.
    pub malformed: u64,
    /// Frames that were dropped because of a limit.
    pub overflowed: u64,
}

impl<T: Transport> Multiplexer<T> {
    /// Returns a multiplexer with the default limits, and the future that routes received frames.
    ///
    /// Poll or spawn the future. It ends when `transport` closes. Once it has ended or is dropped,
    /// all channels are closed, including those that are opened later.
    pub fn new(transport: T) -> (Self, impl Future<Output = ()> + Send) {
        Self::with_config(transport, MultiplexerConfig::default())
    }

    /// Like [`new`](Self::new), with other limits.
    pub fn with_config(
        transport: T,
        config: MultiplexerConfig,
    ) -> (Self, impl Future<Output = ()> + Send) {
        let inboxes = Arc::new(Mutex::new(Inboxes::new(config)));
        let multiplexer = Self { transport: Arc::new(transport), inboxes };
        // The guard is made outside of the future, which may be dropped before its first poll.
        let router = scopeguard::guard(multiplexer.clone(), |it| it.change(Inboxes::close_all));
        (multiplexer, async move { router.route_until_closed().await })
    }

    async fn route_until_closed(&self) {
        loop {
            for _ in 0..FRAMES_PER_TURN {
                let Ok((from, frame)) = self.transport.recv().await else { return };
                self.route(from, frame);
            }
            yield_now().await;
        }
    }
}

impl<T> Multiplexer<T> {
    /// Opens the channel `id`, and closes a former channel with this id.
    ///
    /// Frames that are still in the network may reach the new channel. So do not reuse an id for
    /// an unrelated core.
    #[must_use]
    pub fn open(&self, id: ChannelId) -> Channel<T> {
        Channel::new(self.clone(), self.change(|inboxes| inboxes.open(id)))
    }

    /// Closes the channel `id`, if it is open, and drops its waiting frames.
    pub fn close(&self, id: ChannelId) {
        self.change(|inboxes| inboxes.close(id));
    }

    /// Returns the shared transport, for example to add a peer. Do not receive from it.
    #[must_use]
    pub fn transport(&self) -> &T {
        &self.transport
    }

    /// Returns the counters of all channels together.
    #[must_use]
    pub fn stats(&self) -> MultiplexerStats {
        self.inboxes.lock().stats
    }

    fn route(&self, from: NodeId, mut frame: Bytes) {
        let Ok(id) = frame.try_get_u64_le().map(ChannelId) else {
            self.inboxes.lock().stats.malformed += 1;
            return;
        };
        let backlog = self.inboxes.lock().backlog(id);
        if backlog >= UNCOPIED_FRAMES_MAX {
            frame = Bytes::copy_from_slice(&frame);
        }
        self.change(|inboxes| inboxes.push(id, from, frame));
    }

    /// Runs `work` with the lock, and then wakes the receivers that can continue.
    fn change<R>(&self, work: impl FnOnce(&mut Inboxes) -> R) -> R {
        let mut inboxes = self.inboxes.lock();
        let result = work(&mut inboxes);
        let to_wake = std::mem::take(&mut inboxes.to_wake);
        // A waker may run any code, so wake after the lock is released.
        drop(inboxes);
        for waker in to_wake {
            waker.wake();
        }
        result
    }
}

impl<T> Clone for Multiplexer<T> {
    fn clone(&self) -> Self {
        Self { transport: Arc::clone(&self.transport), inboxes: Arc::clone(&self.inboxes) }
    }
}

impl<T> fmt::Debug for Multiplexer<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Multiplexer").field("stats", &self.stats()).finish_non_exhaustive()
    }
}

impl Default for MultiplexerConfig {
    fn default() -> Self {
        Self { max_channel_bytes: 32 << 20, max_total_bytes: 256 << 20 }
    }
}

#[cfg(feature = "serde")]
quorate_core::serde_settings! {
    MultiplexerConfig,
    defaults: Self::default(),
    check: quorate_core::settings::always_valid,
    plain { max_channel_bytes: usize, max_total_bytes: usize }
}

/// The number of frames after which routing lets the cores on its thread run.
const FRAMES_PER_TURN: usize = 64;

/// A frame may be a slice of a much larger receive buffer, which it keeps alive. Frames after a
/// backlog of this length are copied, so that a stalled channel holds few such buffers.
const UNCOPIED_FRAMES_MAX: usize = 2;
