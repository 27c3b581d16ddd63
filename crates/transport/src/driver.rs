//! The driver: the event loop that performs the I/O for a protocol core.
//!
//! A core is a state machine without I/O. `drive` carries out its outputs on a real transport,
//! storage and timer, and feeds the results back in.

mod obsolete;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::future::{Fuse, FusedFuture as _, FutureExt as _, lazy};
use futures::select_biased;
use futures::stream::{FuturesUnordered, StreamExt as _};
use quorate_core::{
    Instant, NodeId, Output, Protocol, Storage, StorageError, Timer, Transport, Wire, WriteId,
};
use thiserror::Error;

use self::obsolete::Obsolete;
use crate::Driver;
use crate::alarm::NEVER;

/// The receiver of a core's deliveries. It runs in the driver's task, so it must not block. `()`
/// ignores all deliveries. [`drive`] has an example.
#[expect(unused_variables, reason = "the names of the arguments are documentation")]
pub trait Application<P: Protocol>: Send {
    /// Handles the next delivery. Deliveries arrive in the order in which the core produced them.
    fn deliver(&mut self, delivery: P::Delivery);

    /// Handles an event. The default ignores it.
    fn event(&mut self, event: P::Event) {}

    /// Handles the next delivery, and may call commands of the core at once. For example, it may
    /// answer a vote or take a snapshot. The driver calls this method, whose default calls
    /// [`deliver`](Self::deliver).
    fn deliver_to(&mut self, core: &mut P, now: Instant, delivery: P::Delivery) {
        self.deliver(delivery);
    }

    /// Handles an event, and may call commands of the core at once. The driver calls this method,
    /// whose default calls [`event`](Self::event).
    fn event_to(&mut self, core: &mut P, now: Instant, event: P::Event) {
        self.event(event);
    }

    /// Called whenever the driver has carried out all outputs, before it waits. The application can
    /// wake callers that wait for a state of the core, without polling. Returns the latest time
    /// for the next call, if there is one.
    fn idle(&mut self, core: &P, now: Instant) -> Option<Instant> {
        None
    }

    /// Called when the disk becomes full or has room again. While it is full, the core's records
    /// wait in memory. The core is notified too, through [`Protocol::handle_storage_full`].
    fn storage_full(&mut self, is_full: bool) {}

    /// Called when a frame from the peer `from` is dropped because it is not a valid message.
    fn undecodable(&mut self, from: NodeId) {}
}

impl<P: Protocol> Application<P> for () {
    fn deliver(&mut self, _: P::Delivery) {}
}

/// Why a driver has ended. The core is dropped: restart it from its durable records.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum DriveError {
    /// The storage failed. Every write that was reported as durable had been synced before.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// Runs `driver` until `transport` is closed. Dropping the future stops it at once, like a crash.
///
/// ```text
///            +--> commands, messages, deadline, durable, fetched --> core
///            |                                                        |
///        wait for an event                                       outputs, in order
///            |                                                        |
///            +-- start a sync if none is running <--- send, append, fetch, deliver
/// ```
///
/// While a sync is running, the driver continues to send, to receive and to handle deadlines.
/// Records that are appended meanwhile share the next sync, which is a group commit.
///
/// This works on any runtime: the driver spawns no tasks, and awaits only the futures of its
/// arguments. If the sync of a storage blocks its thread, everything else stops meanwhile,
/// including heartbeats. Run such a storage on its own thread.
///
/// # Invariants
///
/// - A write is reported as durable only after a sync that covers it has succeeded.
/// - Every command gets a result, even if the driver ends first.
///
/// # Errors
///
/// [`DriveError`] if the storage fails.
///
/// # Examples
///
/// Two nodes run a small protocol over a network in memory. Real cores come from the other crates,
/// such as `Raft` or `Swim`.
///
/// ```
/// use std::convert::Infallible;
///
/// use quorate_transport::quorate_core::{FetchId, NoStorage, OutputOf, Outputs, WriteId};
/// use quorate_transport::{Application, Driver, Instant, Network, NodeId, Protocol, Tokio, drive};
/// use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
///
/// /// A core that delivers each message that it receives.
/// #[derive(Default)]
/// struct Chat {
///     outputs: Outputs<OutputOf<Self>>,
/// }
///
/// impl Chat {
///     fn say(&mut self, to: NodeId, text: &str) {
///         self.outputs.send(to, text.to_owned());
///     }
/// }
///
/// impl Protocol for Chat {
///     type Message = String;
///     type Record = Infallible;
///     type Query = Infallible;
///     type Answer = Infallible;
///     type Delivery = String;
///     type Event = Infallible;
///
///     fn handle_message(&mut self, _: Instant, from: NodeId, text: String) {
///         self.outputs.deliver(format!("{from} says {text}"));
///     }
///     fn handle_persisted(&mut self, _: Instant, _: WriteId) {}
///     fn handle_fetched(&mut self, _: Instant, _: FetchId, _: Infallible) {}
///     fn handle_timeout(&mut self, _: Instant) {}
///     fn poll_output(&mut self) -> Option<OutputOf<Self>> {
///         self.outputs.poll()
///     }
///     fn poll_timeout(&self) -> Option<Instant> {
///         None
///     }
/// }
///
/// /// An application that passes each delivery to a channel.
/// struct Inbox(UnboundedSender<String>);
///
/// impl Application<Chat> for Inbox {
///     fn deliver(&mut self, line: String) {
///         _ = self.0.send(line);
///     }
/// }
///
/// #[tokio::main]
/// async fn main() -> Result<(), Box<dyn std::error::Error>> {
///     let network = Network::new();
///     let (driver, first) = Driver::new(Chat::default(), (), 16);
///     tokio::spawn(drive(driver, network.join(NodeId(1)), NoStorage, Tokio));
///
///     let (sender, mut lines) = unbounded_channel();
///     let (driver, _second) = Driver::new(Chat::default(), Inbox(sender), 16);
///     tokio::spawn(drive(driver, network.join(NodeId(2)), NoStorage, Tokio));
///
///     first.with(|chat, _application, _now| chat.say(NodeId(2), "hello"))?.await?;
///     assert_eq!(lines.recv().await.as_deref(), Some("n1 says hello"));
///     Ok(())
/// }
/// ```
pub async fn drive<P, A>(
    mut driver: Driver<P, A>,
    transport: impl Transport,
    storage: impl Storage<P::Record, Query = P::Query, Answer = P::Answer>,
    timer: impl Timer,
) -> Result<(), DriveError>
where
    P: Protocol<Message: Wire>,
    A: Application<P>,
{
    let commands = Arc::clone(&driver.commands);
    let mut frame = BytesMut::new();
    let mut fetches = FuturesUnordered::new();

    // At most one sync, one compaction and one alarm run at a time. A terminated future means that
    // none is running.
    let mut sync = pin!(Fuse::terminated());
    let mut unsynced = Unsynced::default();
    let mut obsolete = Obsolete::new(driver.compacts_at_once);
    let mut compaction = pin!(Fuse::terminated());
    let mut alarm = pin!(Fuse::terminated());
    let mut alarm_at = NEVER;
    let mut rounds = 0;

    loop {
        // Carry out the outputs. Messages are sent at once; records are collected for the next
        // sync.
        while let Some(output) = driver.core.poll_output() {
            match output {
                Output::Send { to, message } => {
                    message.encode(&mut frame);
                    transport.send(to, detach(&mut frame)).await;
                }
                Output::Persist { write, record } => {
                    storage.append(write, record)?;
                    unsynced.last = Some(write);
                    obsolete.appended = write;
                }
                Output::Fetch { fetch, query } => {
                    fetches.push(storage.fetch(query).map(move |answer| (fetch, answer)));
                }
                Output::Deliver(delivery) => driver.deliver(timer.now(), delivery),
                Output::Event(event) => driver.report(timer.now(), event),
            }
        }

        // Sync the new records, and compact those that the core no longer needs.
        if sync.is_terminated() && unsynced.is_due(timer.now()) {
            sync.set(storage.sync().fuse());
        }
        if compaction.is_terminated()
            && let Some(before) = obsolete.take_due(timer.now(), driver.core.first_needed())
        {
            compaction.set(storage.compact(before).fuse());
        }

        // Reset the alarm only if the deadline has moved earlier. A busy core postpones its
        // deadline on most events, and an occasional early wakeup is cheaper than a new timer in
        // every round.
        let compact_at = obsolete.deadline().filter(|_| compaction.is_terminated());
        let idle_at = driver.application.idle(&driver.core, timer.now());
        let deadline =
            earliest([driver.core.poll_timeout(), unsynced.retry_at, compact_at, idle_at]);
        if deadline < alarm_at {
            alarm.set(timer.sleep_until(deadline).fuse());
            alarm_at = deadline;
        }

        // Wait for the next event.
        let mut command = pin!(commands.pop().fuse());
        let mut received = pin!(transport.recv().fuse());
        select_biased! {
            synced = sync => {
                obsolete.handle_synced(synced.as_ref().ok().copied());
                unsynced.handle_synced(synced, timer.now(), &mut driver)?;
            }
            compacted = compaction => obsolete.check_compacted(compacted)?,
            (fetch, answer) = fetches.select_next_some() => {
                driver.core.handle_fetched(timer.now(), fetch, answer?);
            }
            command = command => if let Some(command) = command {
                command(&mut driver, timer.now());
            },
            frame = received => {
                // A closed transport is the signal to stop.
                let Ok((from, frame)) = frame else { return Ok(()) };
                driver.handle_frame(timer.now(), from, frame);
            }
            // `handle_waiting` below reports the timeout to the core.
            () = alarm => alarm_at = NEVER,
        }

        driver.handle_waiting(&transport, &timer);
        yield_if_due(&mut rounds).await;
    }
}

fn earliest(deadlines: [Option<Instant>; 4]) -> Instant {
    deadlines.into_iter().flatten().min().unwrap_or(NEVER)
}

/// Yields once every `ROUNDS_MAX` rounds, so that a busy driver cannot starve other futures in its
/// task, such as the sockets of the transport.
async fn yield_if_due(rounds: &mut u32) {
    *rounds = (*rounds + 1) % ROUNDS_MAX;
    if *rounds == 0 {
        yield_now().await;
    }
}

/// Tracks the records that are appended but not yet durable, and decides when to sync.
#[derive(Default)]
struct Unsynced {
    /// The newest unsynced write, or `None` if everything is durable.
    last: Option<WriteId>,
    /// When to sync again, if the disk is full.
    retry_at: Option<Instant>,
    /// Whether the last sync failed because the disk was full.
    is_full: bool,
}

impl Unsynced {
    /// Returns whether a sync should start now. Also clears an expired retry deadline.
    fn is_due(&mut self, now: Instant) -> bool {
        let is_due = self.last.is_some() && self.retry_at.is_none_or(|at| at <= now);
        // A deadline that has passed must not wake the driver again.
        self.retry_at = self.retry_at.filter(|at| now < *at);
        is_due
    }

    /// Handles the result of a sync, and reports it to `driver`.
    fn handle_synced<P: Protocol, A: Application<P>>(
        &mut self,
        synced: Result<WriteId, StorageError>,
        now: Instant,
        driver: &mut Driver<P, A>,
    ) -> Result<(), StorageError> {
        let is_full = match synced {
            Ok(durable) => {
                // Records that were appended during this sync need another one.
                self.last = self.last.filter(|last| durable < *last);
                driver.core.handle_persisted(now, durable);
                false
            }
            // The storage keeps the records in memory, so the sync can be retried.
            Err(StorageError::Full) => {
                self.retry_at = Some(now + RETRY_INTERVAL);
                true
            }
            Err(error) => return Err(error),
        };

        if self.is_full != is_full {
            self.is_full = is_full;
            driver.core.handle_storage_full(now, is_full);
            driver.application.storage_full(is_full);
        }
        Ok(())
    }
}

impl<P: Protocol<Message: Wire>, A: Application<P>> Driver<P, A> {
    fn deliver(&mut self, now: Instant, delivery: P::Delivery) {
        self.application.deliver_to(&mut self.core, now, delivery);
    }

    fn report(&mut self, now: Instant, event: P::Event) {
        self.application.event_to(&mut self.core, now, event);
    }

    /// Handles up to `BURST` queued commands and as many queued frames, so that their records share
    /// a sync. Then lets the core check its deadlines.
    fn handle_waiting(&mut self, transport: &impl Transport, timer: &impl Timer) {
        let commands = Arc::clone(&self.commands);
        for command in std::iter::from_fn(|| commands.try_pop()).take(BURST) {
            command(self, timer.now());
        }

        let next_frame = || transport.recv().now_or_never().and_then(Result::ok);
        for (from, frame) in std::iter::from_fn(next_frame).take(BURST) {
            self.handle_frame(timer.now(), from, frame);
        }

        self.core.handle_timeout(timer.now());
    }

    fn handle_frame(&mut self, now: Instant, from: NodeId, mut frame: Bytes) {
        match P::Message::decode(&mut frame) {
            Ok(message) if frame.is_empty() => self.core.handle_message(now, from, message),
            // Trailing bytes make a frame invalid too.
            Ok(_) | Err(_) => self.application.undecodable(from),
        }
    }
}

/// Moves the content of `buffer` into a frame with its own allocation.
///
/// A transport limits its queues by the lengths of the frames. If frames shared a buffer, a short
/// frame queued for an unreachable peer could keep a large allocation alive.
fn detach(buffer: &mut BytesMut) -> Bytes {
    if buffer.len() > COPIED_BYTES_MAX {
        return std::mem::take(buffer).freeze();
    }
    let frame = Bytes::copy_from_slice(buffer);
    buffer.clear();
    frame
}

/// Lets other futures run once. Works on any runtime.
pub(crate) async fn yield_now() {
    lazy(|cx| cx.waker().wake_by_ref()).await;
    futures::pending!();
}

/// Frames up to this size are copied, so that the buffer is reused. Longer ones take the buffer.
const COPIED_BYTES_MAX: usize = 64 << 10;

/// The number of rounds after which a busy driver yields to other futures.
const ROUNDS_MAX: u32 = 32;

/// The number of commands, and of frames, that are handled in one round.
const BURST: usize = 256;

/// The time between attempts to sync to a full disk.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
