//! Advances the replicated clock: a wall time that never goes back, and is equal on all replicas.
//!
//! Each probe reply has the wall time of its sender. A *reading* is the latest time that a majority
//! of the voters has reached, so a minority of fast clocks does not move it. The leader *stamps* it
//! as an `Entry::Clock`, and the time of the state is the greatest stamp so far.
//!
//! The leader stamps only for entries that read the clock, so an idle cluster writes nothing:
//!
//! | stamp | purpose |
//! |---|---|
//! | before such an entry | the entry sees a recent time |
//! | after the last such entry | the state learns a time that is not earlier than that entry |
//! | before the first request, if the state asks for that | the state gets its start time |

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_consensus::raft::ProposeError;
use quorate_consensus::{Index, LogId, Term};
use quorate_core::{Instant, NodeId, Wall, Wire as _};

use super::{Event, Relay};
use crate::engine::protocol::entry::{Entry, Stamp};

/// The wall clock of this node, its last reading of all clocks, and the stamps in the log.
#[derive(Clone, Debug)]
pub(super) struct Clock {
    /// The wall time at `wall_read_at`.
    wall: Wall,
    wall_read_at: Instant,
    wall_due_at: Instant,
    /// The last probe before the last reading. The next one needs a majority of replies to newer
    /// probes.
    after_probe: u64,
    /// The last delivered entry at the last reading. Those replies were sent after its commit.
    after_index: Index,
    reading: Option<Stamp>,
    /// The last delivered entry that depends on the time, while it waits for a later stamp.
    unstamped: Option<Index>,
    /// Whether requests wait for a stamp, because this node has seen none.
    needs_first_stamp: bool,
    /// The last stamp that this node has proposed. It may have been lost.
    proposed: LogId,
    /// The earliest time of the next stamp.
    stamp_due_at: Instant,
}

impl Clock {
    pub(super) const fn new(now: Instant, wall_millis: u64) -> Self {
        Self {
            wall: Wall(wall_millis.saturating_mul(1_000_000)),
            wall_read_at: now,
            wall_due_at: now,
            after_probe: 0,
            after_index: Index::ZERO,
            reading: None,
            unstamped: None,
            needs_first_stamp: false,
            proposed: LogId { term: Term(0), index: Index::ZERO },
            stamp_due_at: now,
        }
    }

    /// Notes the delivery of an entry that reads the clock.
    pub(super) const fn note_reader(&mut self, index: Index) {
        self.unstamped = Some(index);
    }

    /// Notes the delivery of a stamp.
    pub(super) fn note_stamp(&mut self, stamp: Stamp) {
        self.needs_first_stamp = false;
        self.unstamped = self.unstamped.filter(|index| *index > stamp.after);
    }
}

impl Relay {
    /// Handles the answer to [`Event::WallTimeDue`]. Without an answer, the wall time follows the
    /// monotonic one.
    pub fn handle_wall_time(&mut self, now: Instant, wall: Wall) {
        self.observe(now);
        self.clock.wall = wall;
        self.clock.wall_read_at = self.now;
    }

    /// Lets a stamp precede the first request in the log.
    pub(crate) const fn stamp_before_first_request(&mut self) {
        self.clock.needs_first_stamp = true;
    }

    /// Returns the wall time of this node.
    pub(super) fn wall_time(&self) -> Wall {
        let elapsed = self.now.saturating_duration_since(self.clock.wall_read_at);
        let elapsed_nanos = u64::try_from(elapsed.as_nanos()).unwrap_or(u64::MAX);
        Wall(self.clock.wall.0.saturating_add(elapsed_nanos))
    }

    /// Takes a reading, and stamps it if an entry waits for that.
    pub(super) fn check_clock(&mut self) {
        if self.now >= self.clock.wall_due_at {
            self.clock.wall_due_at = self.now + WALL_INTERVAL;
            self.notify(Event::WallTimeDue);
        }
        self.take_reading();

        let Clock { reading: Some(reading), unstamped: Some(index), proposed, .. } = self.clock
        else {
            return;
        };
        // Another leader may have cut the log below `proposed`. Without the cap, that lost stamp
        // would be in flight forever.
        let is_in_flight = proposed.index.min(self.raft.status().last_index) > self.delivered;
        if self.is_leader() && reading.after >= index && !is_in_flight {
            self.stamp_if_due();
        }
    }

    /// Appends the `entry` of a request to the log, after a stamp if it needs one.
    pub(super) fn propose(&mut self, entry: Bytes) -> Result<LogId, ProposeError> {
        if Entry::reads_clock(&entry) {
            self.stamp_if_due();
        }
        self.raft.propose(self.now, entry)
    }

    /// Proposes the stamp that must precede all requests. Returns whether requests may follow.
    pub(super) fn ensure_first_stamp(&mut self) -> bool {
        if self.lacks_first_stamp() {
            self.take_reading();
            // This does nothing without a reading, or if Raft refuses the entry.
            self.stamp();
        }
        !self.lacks_first_stamp()
    }

    fn lacks_first_stamp(&self) -> bool {
        // A stamp of an earlier term may have been lost.
        self.clock.needs_first_stamp && self.clock.proposed.term != self.raft.status().term
    }

    /// Takes a reading once a majority has replied since the last one.
    fn take_reading(&mut self) {
        let own = self.config.node;
        let after_probe = self.clock.after_probe;
        if !self.is_majority(|node| node == own || self.peer_after(node, after_probe).is_some()) {
            return;
        }

        // Older replies count too. Among only the first majority to reply, one lagging clock would
        // hold the reading back.
        let time_of = |node: NodeId| {
            if node == own {
                return Some(self.wall_time());
            }
            self.peer(node).filter(|_| !self.is_silent(node)).map(|peer| peer.reply.wall)
        };
        // `None` is less than each time.
        let is_reached = |time: &Wall| self.is_majority(|node| time_of(node) >= Some(*time));
        let times = self.raft.membership().nodes().filter_map(time_of);
        let Some(time) = times.filter(is_reached).max() else { return };

        self.clock.reading = Some(Stamp { time, after: self.clock.after_index });
        self.clock.after_probe = self.probes.number;
        self.clock.after_index = self.delivered;
    }

    fn stamp_if_due(&mut self) {
        if self.now >= self.clock.stamp_due_at {
            self.stamp();
        }
    }

    fn stamp(&mut self) {
        let Some(reading) = self.clock.reading else { return };
        let mut entry = BytesMut::new();
        Entry::Clock(reading).encode(&mut entry);
        // After a refusal, the stamp is still due.
        if let Ok(id) = self.raft.propose(self.now, entry.freeze()) {
            self.clock.proposed = id;
            self.clock.stamp_due_at = self.now + STAMP_INTERVAL;
        }
    }
}

/// The shortest time between two stamps, and so the resolution of the clock.
const STAMP_INTERVAL: Duration = Duration::from_secs(1);

/// The time after which a node notices that its wall clock was set.
const WALL_INTERVAL: Duration = Duration::from_secs(1);
