//! All connections of a node, without I/O.
//!
//! ```text
//! dialer                          acceptor
//! segment 0, from a, to 0   -->   draws the id b
//! established               <--   ack and segment 0, from b, to a
//! ack, from a, to b         -->   established, and in the backlog
//! ```
//!
//! A replayed opening draws another id than `b`, so the frames after it get a reset.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::ErrorKind;

use bytes::Bytes;
use quorate_core::{Instant, NodeId, SplitMix64};

use super::congestion::{Congestion, Sent};
use super::connection::Connection;
use super::packet::{Kind, Packet};

#[derive(Debug)]
pub(super) struct Endpoint {
    random: SplitMix64,
    links: BTreeMap<NodeId, Link>,
    replies: Vec<(NodeId, Bytes)>,
    /// The connections that wait for `accept`. `None` without a listener.
    pub(super) backlog: Option<VecDeque<Key>>,
    /// The connections whose reads or writes may continue.
    pub(super) changed: BTreeSet<Key>,
    pub(super) bad_frames: u64,
    pub(super) is_closed: bool,
}

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Key {
    pub(super) peer: NodeId,
    id: u64,
}

#[derive(Debug, Default)]
struct Link {
    connections: BTreeMap<u64, Connection>,
    /// The ids of the connections, in the order in which they may send.
    turns: VecDeque<u64>,
    congestion: Congestion,
}

impl Endpoint {
    pub(super) const fn new(seed: u64) -> Self {
        Self {
            random: SplitMix64::new(seed),
            links: BTreeMap::new(),
            replies: Vec::new(),
            backlog: None,
            changed: BTreeSet::new(),
            bad_frames: 0,
            is_closed: false,
        }
    }

    /// Adds a connection, unless there are too many. It dials if `remote` is 0.
    pub(super) fn open(&mut self, peer: NodeId, remote: u64) -> Option<Key> {
        if self.links.values().map(|link| link.turns.len()).sum::<usize>() >= STREAMS_MAX {
            return None;
        }
        let link = self.links.entry(peer).or_default();
        if link.turns.len() >= STREAMS_PER_PEER_MAX {
            return None;
        }

        let id = self.random.next_u64().max(1);
        let connection = link.connections.entry(id).or_default();
        connection.remote = remote;
        connection.is_held = remote == 0;
        link.turns.push_back(id);
        Some(Key { peer, id })
    }

    pub(super) fn connection(&mut self, key: Key) -> &mut Connection {
        let found = self.links.get_mut(&key.peer).and_then(|it| it.connections.get_mut(&key.id));
        found.expect("a connection stays while it is held")
    }

    pub(super) fn handle_frame(&mut self, now: Instant, peer: NodeId, frame: Bytes) {
        let Some(packet) = Packet::decode(frame) else {
            self.bad_frames += 1;
            return;
        };
        let mut key = self.find(peer, &packet);
        if key.is_none() && packet.to == 0 && self.backlog.is_some() {
            key = self.open(peer, packet.from);
        }

        match key {
            Some(key) => self.handle_packet(now, key, &packet),
            None if packet.kind == Kind::Reset => {}
            None => {
                let reset = Packet {
                    kind: Kind::Reset,
                    to: packet.from,
                    from: packet.to,
                    ..Packet::default()
                };
                self.reply(peer, &reset);
            }
        }
    }

    /// Handles the timeouts, and returns the frames to send.
    pub(super) fn take_frames(&mut self, now: Instant) -> Vec<(NodeId, Bytes)> {
        let mut frames = std::mem::take(&mut self.replies);
        for (&peer, link) in &mut self.links {
            link.remove_finished();
            let lost = link.congestion.handle_time(now);
            link.handle_losses(lost);

            while let Some(packet) = link.next_packet(now) {
                self.changed.insert(Key { peer, id: packet.from });
                frames.push((peer, packet.encode()));
            }
            for (&id, connection) in &mut link.connections {
                if connection.handle_time(now) {
                    self.changed.insert(Key { peer, id });
                }
            }
        }
        self.links.retain(|_, link| !link.connections.is_empty());
        frames
    }

    /// Fails all connections, because the transport has ended.
    pub(super) fn close(&mut self) {
        self.is_closed = true;
        for (&peer, link) in &mut self.links {
            for (&id, connection) in &mut link.connections {
                connection.error.get_or_insert(ErrorKind::ConnectionAborted);
                self.changed.insert(Key { peer, id });
            }
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let timeouts = self.links.values().filter_map(|link| link.congestion.deadline());
        let connections = self.links.values().flat_map(|link| link.connections.values());
        connections.filter_map(|connection| connection.gives_up_at).chain(timeouts).min()
    }

    fn find(&self, peer: NodeId, packet: &Packet) -> Option<Key> {
        let connections = &self.links.get(&peer)?.connections;
        let (&id, found) = match packet.to {
            0 => connections.iter().find(|(_, it)| it.remote == packet.from)?,
            id => connections.get_key_value(&id)?,
        };
        let is_same = found.remote == packet.from || found.remote == 0;
        (is_same && found.error.is_none()).then_some(Key { peer, id })
    }

    fn handle_packet(&mut self, now: Instant, key: Key, packet: &Packet) {
        let Some(link) = self.links.get_mut(&key.peer) else { return };
        let Some(connection) = link.connections.get_mut(&key.id) else { return };
        self.changed.insert(key);
        if packet.kind == Kind::Reset {
            connection.error = Some(match connection.remote {
                0 => ErrorKind::ConnectionRefused,
                _ => ErrorKind::ConnectionReset,
            });
            link.congestion.forget(key.id);
            return;
        }

        if packet.to != 0 && !connection.is_established {
            connection.is_established = true;
            if connection.remote == 0 {
                connection.remote = packet.from;
            } else if let Some(backlog) = &mut self.backlog {
                connection.is_held = true;
                backlog.push_back(key);
            } else {
                connection.release();
            }
        }

        if packet.kind == Kind::Ack {
            connection.handle_ack(packet);
            let lost = link.congestion.handle_ack(now, packet);
            link.handle_losses(lost);
        } else if connection.handle_segment(packet) {
            let ack = Packet {
                kind: Kind::Ack,
                to: packet.from,
                from: key.id,
                progress: connection.first_missing,
                payload: Bytes::new(),
                ..*packet
            };
            self.reply(key.peer, &ack);
        } else {
            self.bad_frames += 1;
        }
    }

    fn reply(&mut self, peer: NodeId, packet: &Packet) {
        if self.replies.len() < REPLIES_MAX {
            self.replies.push((peer, packet.encode()));
        }
    }
}

impl Link {
    fn next_packet(&mut self, now: Instant) -> Option<Packet> {
        let max_bytes = self.congestion.segment_bytes();
        for turn in 0..self.turns.len() {
            let id = self.turns[turn];
            let connection = self.connections.get_mut(&id)?;
            if self.congestion.is_full() && !connection.is_sparse() {
                continue;
            }
            if let Some(segment) = connection.next_segment(max_bytes) {
                self.turns.remove(turn);
                self.turns.push_back(id);

                let mut packet = Packet { to: connection.remote, from: id, ..segment };
                self.congestion.send(now, &mut packet);
                return Some(packet);
            }
        }
        None
    }

    fn handle_losses(&mut self, lost: Vec<Sent>) {
        for sent in lost {
            if let Some(connection) = self.connections.get_mut(&sent.connection) {
                connection.handle_loss(sent.sequence);
            }
        }
    }

    fn remove_finished(&mut self) {
        self.connections.retain(|id, connection| {
            if connection.is_finished() {
                self.congestion.forget(*id);
                self.turns.retain(|other| other != id);
            }
            !connection.is_finished()
        });
    }
}

/// These limits bound the memory: a stream holds about 1 MiB in each direction at most.
const STREAMS_MAX: usize = 4096;
const STREAMS_PER_PEER_MAX: usize = 256;

/// Further replies are dropped while the transport is slow. Peers repeat their segments.
const REPLIES_MAX: usize = 4096;
