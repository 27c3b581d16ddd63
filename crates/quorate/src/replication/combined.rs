//! Combines a replica and a Paxos register into one protocol core.
//!
//! The register is the replica's *authority*: it stores the roles. This file multiplexes the
//! messages and records of both cores, turns the replica's proposals into compare-and-set requests,
//! and assigns the results to the replica.
//!
//! Source: Lin et al., "`PacificA`" (2008), section 2.2, for a configuration that Paxos keeps.

mod membership;

use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use std::sync::Arc;

use quorate_consensus::paxos::{self, Failed, Register, State, Version};
use quorate_core::{
    Bytes, BytesMut, DecodeError, FetchId, Instant, NodeId, Output, OutputOf, Protocol, Wire,
    WriteId,
};

use self::membership::Probe;
pub use self::membership::Setup;
use quorate_replication::primary::{self, Answer, Delivery, Query, Replica, Roles, Status};

use super::packet::{Content, Packet};
use super::roster::{RolesRecord, Roster};

/// A replica with its register. It passes on the replica's deliveries, and emits the status as an
/// event whenever the status or the roles change.
#[derive(Clone, Debug, PartialEq)]
pub struct Combined {
    /// The replica, for its commands.
    pub replica: Replica,
    pub(super) setup: Setup,
    roster: Arc<Roster>,
    /// `None` if the application has another authority, or this node is not a member.
    register: Option<Register>,
    /// The initial roles, which apply while the register is empty.
    pub(super) first_roles: Roles,
    /// Whether a request to the register is in progress.
    has_request: bool,
    /// The newest proposal that waits for the end of that request.
    queued: Option<Roles>,
    /// The next roster, if it waits for the end of that request too.
    seal: Option<Roster>,
    /// Whether all voters of a later register have lost their disks. No requests are made then.
    is_register_lost: bool,
    probe: Probe,
    announce_at: Instant,
    /// The outputs that belong to neither core.
    outputs: VecDeque<OutputOf<Self>>,
    /// The number of `RolesRecord`s of this run. The next three fields use this numbering.
    roles_writes: u64,
    /// The writes before the first one of the present register.
    earlier_writes: u64,
    /// The first write with the present roster.
    roster_write: WriteId,
    durable_roles_write: WriteId,
    /// Set if the value of the register cannot be decoded. No further requests are made then.
    pub(super) unreadable: Option<DecodeError>,
    /// The peers whose last message has named another log.
    pub(super) foreign_peers: BTreeSet<NodeId>,
    last_write: WriteId,
    /// The writes that are not durable. The last one is `last_write`.
    pending: VecDeque<Writer>,
    /// The status in the last event. `None` forces another event.
    reported: Option<Status>,
    now: Instant,
}

/// A record of either core.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Write {
    /// A record of the log.
    Replica(primary::Record),
    /// A record of the register.
    Register {
        /// The record.
        record: RolesRecord,
        /// The first write of the register that a restart needs, in its own numbering.
        first_needed: WriteId,
    },
}

/// The store that a write goes to, with its id in the numbering of that store.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Writer {
    Replica(WriteId),
    Register(WriteId),
}

impl Combined {
    /// Combines the cores of a log with fixed members. The replica gets its first roles from a read
    /// of the register.
    #[must_use]
    pub fn new(
        replica: Replica,
        register: Option<Register>,
        first_roles: Roles,
        now: Instant,
    ) -> Self {
        Self {
            replica,
            setup: Setup::default(),
            roster: Arc::new(Roster::first(first_roles.clone())),
            register,
            first_roles,
            has_request: false,
            queued: None,
            seal: None,
            is_register_lost: false,
            probe: Probe::default(),
            announce_at: now,
            outputs: VecDeque::new(),
            roles_writes: 0,
            earlier_writes: 0,
            roster_write: WriteId(0),
            durable_roles_write: WriteId(0),
            unreadable: None,
            foreign_peers: BTreeSet::new(),
            last_write: WriteId(0),
            pending: VecDeque::new(),
            reported: None,
            now,
        }
    }

    /// Passes valid `roles` to the register, if there is one. A later proposal may replace them.
    pub fn propose(&mut self, roles: Roles) {
        self.queued = Some(roles);
    }

    /// Queues a read of the register. The initial roles have version 0, which means "read".
    pub(super) fn reread_register(&mut self) {
        if self.queued.is_none() {
            self.propose(self.first_roles.clone());
        }
    }

    fn poll_replica(&mut self) -> Option<OutputOf<Self>> {
        loop {
            return Some(match self.replica.poll_output()? {
                Output::Send { to, message } => self.send(to, Content::Replica(message)),
                Output::Persist { write, record } => {
                    self.persist(Writer::Replica(write), Write::Replica(record))
                }
                Output::Fetch { fetch, query } => Output::Fetch { fetch, query },
                Output::Deliver(delivery) => {
                    if let Delivery::Propose(roles) = &delivery {
                        self.propose(roles.clone());
                    }
                    Output::Deliver(delivery)
                }
                Output::Event(_) => {
                    self.reported = None;
                    continue;
                }
            });
        }
    }

    fn send(&self, to: NodeId, content: Content) -> OutputOf<Self> {
        let log_id = self.replica.log_id();
        Output::Send { to, message: Packet { log_id, roster_number: self.roster.number, content } }
    }

    fn persist(&mut self, writer: Writer, record: Write) -> OutputOf<Self> {
        self.pending.push_back(writer);
        self.last_write.0 += 1;
        Output::Persist { write: self.last_write, record }
    }

    /// `first_needed` has the numbering of the present register, and 0 keeps all records.
    fn persist_roles(
        &mut self,
        register: Option<paxos::Record>,
        mut first_needed: WriteId,
    ) -> OutputOf<Self> {
        if first_needed.0 > 0 {
            first_needed.0 += self.earlier_writes;
        }
        let roster = (self.roster.number > 0).then(|| Arc::clone(&self.roster));
        let record = Write::Register { record: RolesRecord { roster, register }, first_needed };
        self.roles_writes += 1;
        self.persist(Writer::Register(WriteId(self.roles_writes)), record)
    }

    /// Starts the next request to the register, unless one is in progress.
    fn begin_request(&mut self) {
        let Some(register) = &mut self.register else { return };
        if self.has_request || self.unreadable.is_some() || self.is_register_lost {
            return;
        }

        if let Some(next) = self.seal.take() {
            let expected = Version(next.roles.version - 1);
            self.has_request = register.compare_and_set(self.now, expected, encoded(&next)).is_ok();
            return;
        }

        let request = match (self.replica.roles(), self.queued.take()) {
            // The replica has no roles yet, or has asked for a read.
            (None, _) | (_, Some(Roles { version: 0, .. })) => register.read(self.now),
            (Some(known), Some(proposed)) if proposed.version == known.version + 1 => {
                register.compare_and_set(self.now, Version(known.version), encoded(&proposed))
            }
            // Nothing is queued, or newer roles have overtaken the proposal.
            _ => return,
        };
        self.has_request = request.is_ok();
    }

    fn handle_reply(&mut self, outcome: Result<State, Failed>) {
        self.has_request = false;
        // A failed comparison also returns the current roles. After any other failure, the replica
        // retries its proposal.
        let (Ok(mut state) | Err(Failed::Differs(mut state))) = outcome else { return };
        if state.version == Version(0) {
            // Only the first register begins empty.
            self.is_register_lost = self.roster.number > 0;
            if !self.is_register_lost {
                self.replica.assign(self.now, self.first_roles.clone());
            }
        } else if Roster::is_next_in(&state.value) {
            match Roster::decode(&mut state.value) {
                Ok(next) => self.learn(&Arc::new(next)),
                Err(error) => self.unreadable = Some(error),
            }
        } else {
            match Roles::decode(&mut state.value) {
                Ok(roles) => self.replica.assign(self.now, roles),
                Err(error) => self.unreadable = Some(error),
            }
        }
    }
}

impl Protocol for Combined {
    type Message = Packet;
    type Record = Write;
    type Query = Query;
    type Answer = Answer;
    type Delivery = Delivery;
    type Event = Status;

    fn handle_message(&mut self, now: Instant, from: NodeId, packet: Packet) {
        self.now = now;
        // Ignore a peer that runs on the directory of another log. Its register may have higher
        // ballots, and would overwrite the roles.
        let log_id = self.replica.log_id();
        if log_id != 0 && packet.log_id != 0 && packet.log_id != log_id {
            self.foreign_peers.insert(from);
            return;
        }
        self.foreign_peers.remove(&from);

        self.compare_rosters(from, &packet);
        match packet.content {
            // With the roles of a later register, this node could overwrite the seal of its own.
            _ if packet.roster_number > self.roster.number => {}
            Content::Replica(message) => self.replica.handle_message(now, from, message),
            // Votes and answers count only for the roster in which they were given.
            _ if packet.roster_number < self.roster.number => {}
            Content::Register(message) => {
                if let Some(register) = &mut self.register {
                    register.handle_message(now, from, message);
                }
            }
            Content::Probe { nonce, .. } => self.handle_probe(from, nonce),
            Content::Present { nonce, disk } => self.handle_present(from, nonce, disk),
            // `compare_rosters` has handled it.
            Content::Announce(_) => {}
        }
    }

    fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        assert!(write <= self.last_write, "write {write} was never requested");
        self.now = now;

        // Report each completed write to the core that requested it.
        let still_pending = self.last_write.0 - write.0;
        while self.pending.len() as u64 > still_pending {
            match self.pending.pop_front().expect("the queue is not empty") {
                Writer::Replica(id) => self.replica.handle_persisted(now, id),
                Writer::Register(id) => {
                    self.durable_roles_write = id;
                    if id.0 > self.earlier_writes
                        && let Some(register) = &mut self.register
                    {
                        register.handle_persisted(now, WriteId(id.0 - self.earlier_writes));
                    }
                }
            }
        }
    }

    fn handle_fetched(&mut self, now: Instant, fetch: FetchId, answer: Answer) {
        self.now = now;
        self.replica.handle_fetched(now, fetch, answer);
    }

    fn handle_storage_full(&mut self, now: Instant, is_full: bool) {
        self.now = now;
        self.replica.handle_storage_full(now, is_full);
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.now = now;
        self.replica.handle_timeout(now);
        self.announce_if_due();
        if let Some(register) = &mut self.register {
            register.handle_timeout(now);
        }
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        loop {
            // Queued writes already have their ids, so they go first.
            if let Some(output) = self.outputs.pop_front().or_else(|| self.poll_replica()) {
                return Some(output);
            }

            self.begin_request();
            let Some(register) = &mut self.register else { break };
            match register.poll_output() {
                Some(Output::Send { to, message }) => {
                    return Some(self.send(to, Content::Register(message)));
                }
                Some(Output::Persist { record, .. }) => {
                    let first_needed = register.first_needed();
                    return Some(self.persist_roles(Some(record), first_needed));
                }
                Some(Output::Deliver(reply)) => self.handle_reply(reply.outcome),
                None => break,
            }
        }

        // Both cores are drained. Report the status if it has changed.
        let status = self.replica.status();
        let former = self.reported.replace(status);
        (former != Some(status)).then_some(Output::Event(status))
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let register_timeout = self.register.as_ref().and_then(Protocol::poll_timeout);
        register_timeout.into_iter().chain(self.replica.poll_timeout()).min()
    }
}

impl Write {
    /// Returns the roster of the last replayed record, or `None` if the members never changed.
    #[must_use]
    pub fn last_roster(writes: &[Self]) -> Option<Arc<Roster>> {
        writes.iter().rev().find_map(|write| match write {
            Self::Register { record, .. } => record.roster.clone(),
            Self::Replica(_) => None,
        })
    }

    /// Separates replayed records into those of the replica and those of the last register.
    pub fn split(
        writes: impl IntoIterator<Item = Self>,
    ) -> (Vec<primary::Record>, Vec<paxos::Record>) {
        let mut replica_records = Vec::new();
        let mut register_records = Vec::new();
        let mut roster = None;
        for write in writes {
            match write {
                Self::Replica(record) => replica_records.push(record),
                Self::Register { record, .. } => {
                    if record.roster != roster {
                        roster = record.roster;
                        register_records.clear();
                    }
                    register_records.extend(record.register);
                }
            }
        }
        (replica_records, register_records)
    }
}

impl fmt::Display for Write {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Replica(record) => record.fmt(f),
            Self::Register { record, .. } => record.fmt(f),
        }
    }
}

fn encoded(value: &impl Wire) -> Bytes {
    let mut out = BytesMut::new();
    value.encode(&mut out);
    out.freeze()
}
