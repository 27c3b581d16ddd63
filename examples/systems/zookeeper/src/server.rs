//! The connections of one node, without I/O. This module keeps the order that ZooKeeper promises.
//!
//! ```text
//! requests --> writes --> command --> log --> state --> effects, in the order of the log
//!     |                                         |          |
//!     +------> reads <-- clone of the tree <----+          +--> events, responses to writes
//! ```
//!
//! # Invariants
//!
//! - A read uses a tree with exactly the zxid of the last effects. So it shows no change whose
//!   event is still to come, and its watch misses no later change.
//! - A connection has at most one job in a command, and handles no request before that job is
//!   applied. `Node` may reorder commands, but never the writes of a session.
//! - A client hears nothing unless its session has recently been renewed; see `renewals.rs`.

mod applied;
mod commands;
mod connection;
mod reads;
mod renewals;
mod requests;
#[cfg(test)]
mod tests;
mod watches;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::Instant;
use tokio::sync::Notify;

pub(crate) use self::commands::Ticket;
use self::connection::{Connection, Phase};
use self::watches::Watches;
use crate::state::{ConnectionId, Holder};
use crate::tree::Tree;
use crate::wire::{Connect, Password};

pub(crate) struct Server {
    connections: BTreeMap<ConnectionId, Connection>,
    last_connection: ConnectionId,
    watches: Watches,
    /// The zxid after the last effects. `None` while the server does not follow the log.
    zxid: Option<i64>,
    /// A clone of the tree, with at least that zxid.
    tree: Option<Tree>,
    /// The connections whose next request waits for the tree.
    readers: BTreeSet<ConnectionId>,
    /// The connections with a job for the next command, in the order of their arrival.
    writers: VecDeque<ConnectionId>,
    /// The sessions that the next renewal covers.
    renewals: Vec<Holder>,
    /// The cost of the commands that are under way.
    command_bytes: usize,
    /// The buffers and watches of all connections.
    memory_bytes: usize,
    counts: Counts,
    signals: Arc<Signals>,
}

/// Tells the tasks of the node that the server has work for them.
#[derive(Default)]
pub(crate) struct Signals {
    /// For [`Server::take_command`].
    pub(crate) command: Notify,
    /// For [`Server::wants_tree`].
    pub(crate) tree: Notify,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Counts {
    pub(crate) received: u64,
    pub(crate) sent: u64,
    /// The connections that were closed for bytes that are not of the protocol.
    pub(crate) malformed: u64,
    /// The connections that were closed for the memory that they held.
    pub(crate) evicted: u64,
}

/// A client that has sent its first frame.
pub(crate) struct Arrival {
    pub(crate) address: SocketAddr,
    pub(crate) connect: Connect,
    /// The timeout that the server grants.
    pub(crate) timeout: Duration,
    /// Random values, in case the client wants a new session.
    pub(crate) new_session: i64,
    pub(crate) new_password: Password,
}

/// The news of a socket for [`Server::exchange`].
#[derive(Clone, Copy, Default)]
pub(crate) struct Input<'a> {
    pub(crate) bytes: &'a [u8],
    /// Whether the client has closed its side.
    pub(crate) has_ended: bool,
    /// Whether earlier output is not written yet.
    pub(crate) is_writing: bool,
}

/// The next steps of a socket.
#[derive(Debug)]
pub(crate) struct Output {
    /// Empty while the socket is writing.
    pub(crate) bytes: Bytes,
    pub(crate) wants_input: bool,
    /// Whether the connection has had a long turn, so that others should run first.
    pub(crate) must_yield: bool,
}

impl Server {
    /// Makes a server that accepts no client yet. `random` keeps its connections apart from others.
    pub(crate) fn new(random: u64) -> Self {
        Self {
            connections: BTreeMap::new(),
            last_connection: ConnectionId(random),
            watches: Watches::default(),
            zxid: None,
            tree: None,
            readers: BTreeSet::new(),
            writers: VecDeque::new(),
            renewals: Vec::new(),
            command_bytes: 0,
            memory_bytes: 0,
            counts: Counts::default(),
            signals: Arc::default(),
        }
    }

    /// Begins to serve. All effects after `zxid` will follow.
    pub(crate) const fn resume(&mut self, zxid: i64) {
        self.zxid = Some(zxid);
    }

    /// Closes all connections, because effects were missed. Clients then set their watches again.
    pub(crate) fn suspend(&mut self) {
        self.zxid = None;
        self.tree = None;
        while let Some((id, _)) = self.connections.first_key_value() {
            self.close(*id);
        }
    }

    /// Adds a connection, unless the server is suspended. `signal` asks for an exchange.
    pub(crate) fn open(
        &mut self,
        now: Instant,
        arrival: &Arrival,
        signal: Arc<Notify>,
    ) -> Option<ConnectionId> {
        self.zxid?;
        let id = ConnectionId(self.last_connection.0.wrapping_add(1));
        self.last_connection = id;
        self.connections.insert(id, Connection::new(now, id, arrival, signal));
        self.writers.push_back(id);
        self.signals.command.notify_one();
        Some(id)
    }

    /// Takes the input of a socket, and returns its output. `None` tells it to close.
    pub(crate) fn exchange(
        &mut self,
        now: Instant,
        id: ConnectionId,
        input: Input<'_>,
    ) -> Option<Output> {
        self.connections.get_mut(&id)?.receive(input);
        self.advance(id);
        let connection = self.connections.get_mut(&id)?;
        let mut bytes = Bytes::new();
        if !input.is_writing {
            if connection.may_speak(now) {
                bytes = connection.take_output();
            } else if connection.awaits_renewal(now) {
                self.renewals.push(connection.begin_renewal(now));
                self.signals.command.notify_one();
            }
        }
        if connection.is_finished() {
            self.close(id);
            return None;
        }
        let output = Output {
            bytes,
            wants_input: connection.wants_input(),
            must_yield: std::mem::take(&mut connection.must_yield),
        };
        self.count_memory(id);
        Some(output)
    }

    /// Drops a connection and its watches. Its session stays.
    pub(crate) fn close(&mut self, id: ConnectionId) {
        let Some(mut connection) = self.connections.remove(&id) else { return };
        self.watches.remove_all(id);
        self.readers.remove(&id);
        self.memory_bytes -= connection.counted_bytes;
        // The client counts its timeout from its last request.
        if connection.phase == Phase::Open && connection.lease.is_active {
            connection.lease.is_active = false;
            self.renewals.push(connection.holder);
            self.signals.command.notify_one();
        }
        connection.signal.notify_one();
    }

    /// Counts a connection that was closed before it became one of this server.
    pub(crate) const fn count_malformed(&mut self) {
        self.counts.malformed += 1;
    }

    pub(crate) const fn is_serving(&self) -> bool {
        self.zxid.is_some()
    }

    pub(crate) fn signals(&self) -> Arc<Signals> {
        Arc::clone(&self.signals)
    }

    pub(crate) const fn counts(&self) -> Counts {
        self.counts
    }

    pub(crate) fn count_watches(&self) -> usize {
        self.watches.len()
    }

    /// Returns the address and the session of each client.
    pub(crate) fn clients(&self) -> Vec<(SocketAddr, i64)> {
        self.connections.values().map(|it| (it.address, it.holder.session)).collect()
    }

    /// Notes the memory of a connection. Above the limit, the largest connections are closed, so
    /// that none has to wait for another.
    fn count_memory(&mut self, id: ConnectionId) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        self.memory_bytes -= connection.counted_bytes;
        connection.counted_bytes = connection.buffer_bytes() + self.watches.bytes_of(id);
        self.memory_bytes += connection.counted_bytes;
        if connection.has_too_many_events() {
            self.evict(id);
        }
        while self.memory_bytes > MEMORY_BYTES_MAX {
            let largest = self.connections.iter().max_by_key(|(_, it)| it.counted_bytes);
            self.evict(*largest.expect("connections hold the memory").0);
        }
    }

    fn evict(&mut self, id: ConnectionId) {
        self.counts.evicted += 1;
        self.close(id);
    }
}

/// Enough for a million watches with usual paths.
const MEMORY_BYTES_MAX: usize = 512 << 20;
