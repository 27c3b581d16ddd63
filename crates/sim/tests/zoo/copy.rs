//! A replica of a few last-writer-wins registers. It sends the registers that other replicas lack.
//!
//! ```text
//! copy --Update--> copy       the registers that the receiver may lack; the later timestamp wins
//!      <--Ack-----            once they are durable
//! ```
//!
//! A deleted register stays as a tombstone until every replica has it. After that, older values in
//! transit must not be accepted anymore. Each message therefore has a sequence number, and says how
//! often its sender and its receiver have been started. Late messages, and those from or for an
//! earlier run, are dropped.
//!
//! Source: Johnson and Thomas, "The Maintenance of Duplicate Databases" (RFC 677, 1975), for the
//! registers, and the reason why all replicas must see deletions; Kulkarni et al., "Logical
//! Physical Clocks" (2014), for the timestamps.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use quorate_sim::quorate_core::{FetchId, OutputOf, Outputs, WriteId};
use quorate_sim::{Instant, NodeId, OpId, Protocol};

use crate::last_writer::Bug;

/// The time of a hybrid logical clock. It is unique for each write.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct Timestamp {
    time: u64,
    count: u64,
    node: u64,
}

/// A register. Without a value, it is a tombstone.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Cell {
    pub(crate) at: Timestamp,
    pub(crate) value: Option<u64>,
}

/// A replica.
#[derive(Debug)]
pub(crate) struct Copy {
    id: NodeId,
    bug: Bug,
    /// The number of starts.
    run: u64,
    /// The latest timestamp that was issued or received.
    clock: Timestamp,
    cells: BTreeMap<u64, Cell>,
    /// The tombstones that were dropped in this run. They are not accepted again, because replicas
    /// could otherwise exchange them forever.
    dropped: BTreeMap<u64, Timestamp>,
    peers: BTreeMap<NodeId, Peer>,
    deadline: Instant,
    outputs: Outputs<OutputOf<Self>>,
}

/// The known state of another replica.
#[derive(Clone, Debug, Default)]
struct Peer {
    /// The run of the replica, or 0 if no message has arrived from it.
    run: u64,
    /// The numbers of the last sent message, and of the last accepted one.
    sent: u64,
    seen: u64,
    /// For each register, the latest timestamp that is durable on the replica.
    acked: BTreeMap<u64, Timestamp>,
}

#[derive(Clone, Debug)]
pub(crate) struct Message {
    from_run: u64,
    to_run: u64,
    number: u64,
    body: Body,
}

#[derive(Clone, Debug)]
enum Body {
    /// Contains only the run of the sender.
    Hello,
    Update(Vec<(u64, Cell)>),
    Ack(Vec<(u64, Timestamp)>),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Record {
    /// The start of a run.
    Run(u64),
    Cell {
        key: u64,
        cell: Cell,
    },
    /// The tombstone with this timestamp was dropped.
    Dropped {
        key: u64,
        at: Timestamp,
    },
}

/// A reply to a client, with the register that was written or read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Answer {
    pub(crate) id: OpId,
    pub(crate) key: u64,
    pub(crate) cell: Option<Cell>,
    pub(crate) is_write: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Event {
    /// A write was requested, and is not durable yet.
    Writes {
        key: u64,
        cell: Cell,
    },
    Drops,
    /// A message from or for another run was dropped.
    Refuses,
}

impl Copy {
    pub(crate) fn new(
        id: NodeId,
        ids: &[NodeId],
        records: impl IntoIterator<Item = Record>,
        now: Instant,
        bug: Bug,
    ) -> Self {
        let others = ids.iter().filter(|other| **other != id);
        let mut copy = Self {
            id,
            bug,
            run: 0,
            clock: Timestamp::default(),
            cells: BTreeMap::new(),
            dropped: BTreeMap::new(),
            peers: others.map(|id| (*id, Peer::default())).collect(),
            deadline: now + INTERVAL,
            outputs: Outputs::default(),
        };
        for record in records {
            match record {
                Record::Run(run) => copy.run = run,
                Record::Cell { key, cell } => {
                    copy.clock = copy.clock.max(cell.at);
                    copy.cells.insert(key, cell);
                }
                Record::Dropped { key, at } => {
                    copy.clock = copy.clock.max(at);
                    copy.cells.remove(&key);
                }
            }
        }
        copy.run += 1;
        copy.outputs.persist(Record::Run(copy.run));
        copy
    }

    /// Writes or deletes a register for a client.
    pub(crate) fn write(&mut self, now: Instant, id: OpId, key: u64, value: Option<u64>) {
        let time = now.as_nanos();
        let (time, count) = if self.clock.time < time || self.bug == Bug::ClockGoesBack {
            (time, 0)
        } else {
            (self.clock.time, self.clock.count + 1)
        };
        let at = Timestamp { time, count, node: self.id.0 };
        let cell = Cell { at, value };
        self.clock = at;
        self.outputs.event(Event::Writes { key, cell });
        self.keep(key, cell);
        let answer = Answer { id, key, cell: Some(cell), is_write: true };
        if self.bug == Bug::AnswersBeforeSync {
            self.outputs.deliver(answer);
        } else {
            self.outputs.deliver_when_durable(answer);
        }
    }

    /// Reads a register for a client.
    pub(crate) fn read(&mut self, id: OpId, key: u64) {
        let cell = self.cells.get(&key).copied();
        self.outputs.deliver_when_durable(Answer { id, key, cell, is_write: false });
    }

    /// Returns the registers that are not tombstones.
    pub(crate) fn values(&self) -> BTreeMap<u64, Cell> {
        let is_live = |(_, cell): &(&u64, &Cell)| cell.value.is_some();
        self.cells.iter().filter(is_live).map(|(key, cell)| (*key, *cell)).collect()
    }

    /// Returns whether there are tombstones.
    pub(crate) fn has_tombstones(&self) -> bool {
        self.values().len() < self.cells.len()
    }

    fn keep(&mut self, key: u64, cell: Cell) {
        self.cells.insert(key, cell);
        self.outputs.persist(Record::Cell { key, cell });
    }

    /// Sends a message that depends on no pending write.
    fn send(&mut self, to: NodeId, body: Body) {
        let Some(peer) = self.peers.get_mut(&to) else { return };
        peer.sent += 1;
        let from_run = self.run;
        let to_run = peer.run;
        let number = peer.sent;
        let message = Message { from_run, to_run, number, body };
        if self.bug == Bug::AcksBeforeSync {
            self.outputs.send(to, message);
        } else {
            self.outputs.send_when_durable(to, message);
        }
    }

    /// Returns whether a message belongs to the current runs, and is newer than the last one.
    fn is_current(&mut self, from: NodeId, message: &Message) -> bool {
        let Some(peer) = self.peers.get_mut(&from) else { return false };
        if self.bug == Bug::TakesOldRuns {
            peer.run = peer.run.max(message.from_run);
            return true;
        }
        if message.from_run < peer.run {
            return false;
        }
        if peer.run < message.from_run {
            (peer.run, peer.seen) = (message.from_run, 0);
        }
        if message.to_run != self.run {
            self.outputs.event(Event::Refuses);
            self.send(from, Body::Hello);
            return false;
        }
        let is_later = peer.seen < message.number;
        peer.seen = peer.seen.max(message.number);
        is_later
    }

    fn take_update(&mut self, from: NodeId, cells: &[(u64, Cell)]) {
        let mut acks = Vec::new();
        for (key, cell) in cells {
            self.note_acked(from, *key, cell.at);
            self.clock = self.clock.max(cell.at);
            let dropped = self.dropped.get(key).filter(|_| cell.value.is_none());
            let mine = self.cells.get(key).map(|mine| mine.at).max(dropped.copied());
            if mine.is_none_or(|mine| self.loses(mine, cell.at)) {
                self.keep(*key, *cell);
            }
            acks.push((*key, mine.max(Some(cell.at)).unwrap_or_default()));
        }
        self.send(from, Body::Ack(acks));
    }

    /// Returns whether the write at `other` replaces the one at `mine`.
    fn loses(&self, mine: Timestamp, other: Timestamp) -> bool {
        match self.bug {
            Bug::LastArrivalWins => mine != other,
            Bug::TiesByArrival => (mine.time, mine.count) <= (other.time, other.count),
            _ => mine < other,
        }
    }

    fn note_acked(&mut self, peer: NodeId, key: u64, at: Timestamp) {
        if let Some(peer) = self.peers.get_mut(&peer) {
            let acked = peer.acked.entry(key).or_default();
            *acked = at.max(*acked);
        }
    }

    /// Drops the tombstones that every replica has.
    fn drop_tombstones(&mut self) {
        let needed = if self.bug == Bug::DropsEarly { 1 } else { self.peers.len() };
        let is_everywhere = |(key, cell): &(&u64, &Cell)| {
            let has = |peer: &&Peer| peer.acked.get(key).is_some_and(|at| cell.at <= *at);
            cell.value.is_none() && needed <= self.peers.values().filter(has).count()
        };
        let dropped: Vec<(u64, Cell)> =
            self.cells.iter().filter(is_everywhere).map(|(key, cell)| (*key, *cell)).collect();
        for (key, Cell { at, .. }) in dropped {
            self.cells.remove(&key);
            self.dropped.insert(key, at);
            self.peers.values_mut().for_each(|peer| _ = peer.acked.remove(&key));
            self.outputs.persist(Record::Dropped { key, at });
            self.outputs.event(Event::Drops);
        }
    }

    fn tell(&mut self, to: NodeId) {
        let peer = &self.peers[&to];
        let is_missing =
            |(key, cell): &(&u64, &Cell)| peer.acked.get(key).is_none_or(|acked| *acked < cell.at);
        let mut cells: Vec<(u64, Cell)> =
            self.cells.iter().filter(is_missing).map(|(key, cell)| (*key, *cell)).collect();
        cells.truncate(CELLS_MAX);
        if self.bug == Bug::CountsSentAsAcked {
            cells.iter().for_each(|(key, cell)| self.note_acked(to, *key, cell.at));
        }
        if !cells.is_empty() {
            self.send(to, Body::Update(cells));
        }
    }
}

impl Protocol for Copy {
    type Message = Message;
    type Record = Record;
    type Query = std::convert::Infallible;
    type Answer = std::convert::Infallible;
    type Delivery = Answer;
    type Event = Event;

    fn handle_message(&mut self, _: Instant, from: NodeId, message: Message) {
        if self.bug == Bug::Idles || !self.is_current(from, &message) {
            return;
        }
        match message.body {
            Body::Hello => {}
            Body::Update(cells) => self.take_update(from, &cells),
            Body::Ack(acks) => acks.iter().for_each(|(key, at)| {
                // Tombstones that were dropped meanwhile need no acknowledgment.
                if self.cells.contains_key(key) {
                    self.note_acked(from, *key, *at);
                }
            }),
        }
        self.drop_tombstones();
    }

    fn handle_persisted(&mut self, _: Instant, write: WriteId) {
        self.outputs.handle_persisted(write);
    }

    fn handle_fetched(&mut self, _: Instant, _: FetchId, answer: Self::Answer) {
        match answer {}
    }

    fn handle_timeout(&mut self, now: Instant) {
        if now < self.deadline {
            return;
        }
        self.deadline = now + INTERVAL;
        for to in self.peers.keys().copied().collect::<Vec<_>>() {
            if self.bug != Bug::Idles {
                self.tell(to);
            }
        }
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        self.outputs.poll()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        Some(self.deadline)
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {} from run {} to {}", self.body, self.number, self.from_run, self.to_run)
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

/// The interval at which a replica sends updates.
const INTERVAL: Duration = Duration::from_millis(50);
/// The maximum number of registers in a message.
const CELLS_MAX: usize = 8;
