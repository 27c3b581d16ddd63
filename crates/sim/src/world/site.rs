//! The surroundings of a node: its clocks, disk, timer and random streams.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use parking_lot::Mutex;
use quorate_core::{FetchId, Instant, Protocol, WriteId};

use super::Guard;
use crate::clock::{Clock, LocalClock};
use crate::decision::{Delay, nanos, scale};
use crate::disk::Disk;
use crate::plan::Knobs;
use crate::records::Log;
use crate::stream::{Purpose, Stream};
use crate::system::Badge;

/// An event in the queue of a world.
pub(super) enum Event<P: Protocol, R> {
    Arrival { from: usize, to: usize, message: P::Message, id: u64, connection: u32 },
    Timer { node: usize, number: u32 },
    Synced { node: usize, epoch: u32 },
    Fetched { node: usize, epoch: u32, fetch: FetchId, query: P::Query },
    Upkeep { node: usize, epoch: u32 },
    Restart { node: usize, epoch: u32 },
    Fault { index: usize },
    FaultEnds { index: usize },
    Client { client: usize, step: ClientStep<R> },
}

/// A step of a client. `turn` identifies the try that the step belongs to.
pub(super) enum ClientStep<R> {
    /// The client starts its next operation.
    Starts,
    /// The client sends its operation to a node again.
    Sends { turn: u64 },
    /// The request reaches the node.
    RequestArrives { turn: u64, node: usize },
    /// The reply reaches the client.
    ReplyArrives { turn: u64, reply: NodeReply<R> },
    /// The client stops waiting for a reply.
    TimesOut { turn: u64 },
}

/// The reply of a node to a client.
pub(super) enum NodeReply<R> {
    Reply(crate::client::Reply<R>),
    /// The node refused the request. It may have named another node.
    Refused {
        redirect: Option<usize>,
    },
}

/// The surroundings of a node. They are kept when the node crashes.
pub(super) struct Site<P: Protocol, R> {
    /// Increases with each crash. Events with a lower number are dropped.
    pub(super) epoch: u32,
    pub(super) clock: LocalClock,
    pub(super) wall: Clock,
    pub(super) disk: Disk,
    pub(super) log: Arc<Mutex<Log<P::Record>>>,
    pub(super) timer: Timer,
    pub(super) sync: Sync,
    /// The number of faults that pause the node.
    pub(super) pauses: u32,
    /// The events that arrived while the node was paused.
    pub(super) waiting: VecDeque<Event<P, R>>,
    /// The number of partitions that separate the node from others.
    pub(super) away: u32,
    /// Whether the node refused to start because its disk was damaged.
    pub(super) is_refusing: bool,
    /// The latency of syncs. That of fetches follows.
    pub(super) sync_latency: Delay,
    pub(super) fetch_latency: Delay,
    /// The time until which the disk does not answer.
    pub(super) stalled_until: u64,
    /// Whether durable data was damaged. The node may then refuse to start.
    pub(super) is_spoiled: bool,
    /// A delivery that the mistake `ReordersDeliveries` holds back until after the next one.
    pub(super) held: Option<P::Delivery>,
    /// The last known badge of the node.
    pub(super) badge: Badge,
    /// `None` while the node is down, or if it makes no claims about its disk.
    pub(super) guard: Option<Guard>,
    /// Whether an operator has accepted an old copy of the disk, and no start has recorded that.
    pub(super) accepts_loss: bool,
    pub(super) chance: Chance,
}

/// The single scheduled wake-up of a node.
#[derive(Debug)]
pub(super) struct Timer {
    /// The last deadline that the core returned.
    pub(super) deadline: Option<Instant>,
    /// The time of the wake-up, at the deadline or before it. `NEVER` if none is scheduled.
    pub(super) at: u64,
    /// The number of the valid wake-up. All others in the queue are outdated.
    pub(super) number: u32,
    pub(super) is_forgotten: bool,
}

/// The progress of the storage.
#[derive(Debug, Default)]
pub(super) struct Sync {
    pub(super) is_under_way: bool,
    /// The last write that was appended.
    pub(super) appended: WriteId,
    /// The last write that the current sync covers.
    pub(super) covered: WriteId,
    /// The last write that was reported to the core as durable.
    pub(super) reported: WriteId,
    /// Whether the last report to the core said that the storage is full.
    pub(super) is_full: bool,
}

/// The random streams of one node.
#[derive(Debug)]
pub(super) struct Chance {
    pub(super) power_cut: Stream,
    pub(super) sync: Stream,
    pub(super) fetch: Stream,
    pub(super) wake: Stream,
    pub(super) boot: Stream,
    pub(super) disk: Stream,
    pub(super) mistake: Stream,
    pub(super) interleave: Stream,
    pub(super) late: Stream,
}

impl<P: Protocol, R> Site<P, R> {
    pub(super) fn new(seed: u64, node: usize, knobs: &Knobs, elapsed: &Arc<AtomicU64>) -> Self {
        let about = |purpose| Stream::new(seed, purpose, node as u64, 0);
        let drift_ppb = u64::from(knobs.max_drift_ppm) * 1_000;
        let drift = scale(about(Purpose::Drift).next(), 2 * drift_ppb + 1);
        let drift = i64::try_from(drift).expect("below 2^43") - drift_ppb.cast_signed();
        let wall = Clock::following(elapsed);
        let margin = nanos(knobs.max_clock_offset);
        let error =
            scale(about(Purpose::Offset).next(), margin.saturating_mul(2).saturating_add(1));
        let error = i128::from(error) - i128::from(margin);
        wall.set_error(i64::try_from(error).unwrap_or_default(), margin);
        wall.set_wander(knobs.wander, about(Purpose::Wander).next());
        Self {
            epoch: 0,
            clock: LocalClock::new(0, drift),
            wall,
            disk: Disk::new(),
            log: Arc::default(),
            timer: Timer::default(),
            sync: Sync::default(),
            pauses: 0,
            waiting: VecDeque::new(),
            away: 0,
            is_refusing: false,
            sync_latency: knobs.sync_latency,
            fetch_latency: knobs.fetch_latency,
            stalled_until: 0,
            is_spoiled: false,
            held: None,
            badge: Badge::default(),
            guard: None,
            accepts_loss: false,
            chance: Chance {
                power_cut: about(Purpose::PowerCut),
                sync: about(Purpose::Sync),
                fetch: about(Purpose::Fetch),
                wake: about(Purpose::Wake),
                boot: about(Purpose::Boot),
                disk: about(Purpose::Disk),
                mistake: about(Purpose::Mistake),
                interleave: about(Purpose::Interleave),
                late: about(Purpose::Late),
            },
        }
    }

    /// Ends a run of the node: crashes its disk, and drops the state that does not survive a crash.
    pub(super) fn end(&mut self) {
        self.epoch += 1;
        self.chance.disk.advance();
        self.disk.crash(self.chance.disk.number(Purpose::Disk));
        self.log.lock().crash(self.chance.disk.number(Purpose::Records));
        self.timer = Timer { number: self.timer.number + 1, ..Timer::default() };
        self.sync = Sync::default();
        self.held = None;
        self.guard = None;
        self.badge = Badge::default();
        self.waiting.clear();
    }

    /// Returns whether the node knows that its disk is an old copy, and therefore takes no part.
    pub(super) fn is_old_copy_refused(&self) -> bool {
        self.guard.as_ref().is_some_and(|guard| guard.witness.rollback().is_some())
    }

    /// Fills the disk, or frees its space again.
    pub(super) fn set_full(&self, is_full: bool) {
        self.log.lock().is_full = is_full;
        if is_full {
            self.disk.set_capacity(0);
        } else {
            self.disk.clear_capacity();
        }
    }

    /// Deletes everything on the disk.
    pub(super) fn wipe(&self) {
        self.disk.wipe();
        *self.log.lock() = Log::default();
    }

    /// Draws the offset of the monotonic clock for a new run, and returns a seed for the core.
    pub(super) fn begin(&mut self, knobs: &Knobs) -> u64 {
        self.chance.boot.advance();
        let end = nanos(knobs.max_clock_offset).saturating_add(1);
        let offset = scale(self.chance.boot.number(Purpose::Offset), end);
        self.clock = self.clock.with_offset(offset);
        self.chance.boot.number(Purpose::Boot)
    }
}

impl Default for Timer {
    fn default() -> Self {
        Self { deadline: None, at: NEVER, number: 0, is_forgotten: false }
    }
}

/// A time after every event.
pub(super) const NEVER: u64 = u64::MAX;
