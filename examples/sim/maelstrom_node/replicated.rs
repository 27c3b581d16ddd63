//! `lin-kv`, `kafka` and transactions: all nodes apply the requests of a Raft log, and therefore in
//! the same order.
//!
//! ```text
//! client -> n2: request
//!           n2 -> n1: command    n1 is the leader and proposes the request; followers ignore it.
//!                                n2 repeats the command until it has applied the request.
//!           n1 <-> n2, n3: raft  the messages of Raft
//! client <- n2: answer
//! ```
//!
//! A command has the number of its node and a sequence number, so that a repeated command is
//! applied once. Nothing is written to a disk, because Maelstrom does not restart nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use quorate_consensus::raft::{Answer, Config, Delivery, Message as RaftMessage, Output, Raft};
use quorate_consensus::{Membership, Payload};
use quorate_core::{self as core, NodeId, Protocol as _, Wire as _};
use quorate_sim::maelstrom::{Body, Message};
use serde_json::{Value, json};

use super::machine::Machine;
use super::node::{Output as Lines, malformed};

pub(super) struct Replicated {
    raft: Raft,
    /// All nodes, in the order of their ids.
    names: Vec<String>,
    me: usize,
    start: Instant,
    machine: Machine,
    /// Requests of clients that are not applied yet, by their number.
    waiting: BTreeMap<u64, Message>,
    next: u64,
    applied: Applied,
}

/// The applied commands of each node.
#[derive(Default)]
struct Applied(BTreeMap<u64, AppliedOfNode>);

#[derive(Default)]
struct AppliedOfNode {
    /// All commands with lower numbers were applied.
    floor: u64,
    /// The other applied commands.
    above: BTreeSet<u64>,
}

impl Applied {
    /// Adds a command of a node. Returns whether it is new.
    fn insert(&mut self, node: u64, number: u64) -> bool {
        let applied = self.0.entry(node).or_default();
        let is_new = applied.floor <= number && applied.above.insert(number);
        while applied.above.remove(&applied.floor) {
            applied.floor += 1;
        }
        is_new
    }
}

impl Replicated {
    /// Creates the Raft node with the name `names[me]`.
    pub(super) fn new(names: Vec<String>, me: usize, start: Instant) -> Self {
        let founders = Membership::of((1..=names.len() as u64).map(NodeId));
        let mut config = Config::new(id(me));
        // The latency between nodes may be up to a second.
        config.election_timeout = Duration::from_secs(1)..Duration::from_secs(2);
        config.heartbeat_interval = Duration::from_millis(100);
        let raft = Raft::new(config, founders, me as u64, core::Instant::default());
        Self {
            raft: raft.expect("the configuration is valid"),
            names,
            me,
            start,
            machine: Machine::default(),
            waiting: BTreeMap::new(),
            next: 0,
            applied: Applied::default(),
        }
    }

    /// Handles the request of a client. The answer is sent when the request is applied.
    pub(super) fn request(
        &mut self,
        now: Instant,
        request: &Message,
        lines: &mut Lines,
    ) -> io::Result<()> {
        let number = self.next;
        self.next += 1;
        self.waiting.insert(number, request.clone());
        self.send_command(now, number, lines)?;
        self.drain(now, lines)
    }

    /// Handles a message of another node.
    pub(super) fn take(
        &mut self,
        now: Instant,
        message: &Message,
        lines: &mut Lines,
    ) -> io::Result<()> {
        let Some(from) = self.names.iter().position(|name| *name == message.src) else {
            return Ok(());
        };
        match message.body.field("bytes").and_then(Value::as_str).and_then(from_hex) {
            Some(bytes) if message.body.kind == "command" => {
                // If this node is not the leader, the sender repeats the command at another one.
                _ = self.raft.propose(self.time(now), bytes);
            }
            Some(mut bytes) => {
                if let Ok(message) = RaftMessage::decode(&mut bytes) {
                    self.raft.handle_message(self.time(now), id(from), message);
                }
            }
            None => {}
        }
        self.drain(now, lines)
    }

    /// Handles the timeouts of Raft.
    pub(super) fn tick(&mut self, now: Instant, lines: &mut Lines) -> io::Result<()> {
        self.raft.handle_timeout(self.time(now));
        self.drain(now, lines)
    }

    /// Sends the commands again that are not applied yet.
    pub(super) fn repeat_commands(&mut self, now: Instant, lines: &mut Lines) -> io::Result<()> {
        let numbers: Vec<u64> = self.waiting.keys().copied().collect();
        numbers.into_iter().try_for_each(|number| self.send_command(now, number, lines))?;
        self.drain(now, lines)
    }

    /// Sends a command to the leader. Does nothing while the leader is unknown.
    fn send_command(&mut self, now: Instant, number: u64, lines: &mut Lines) -> io::Result<()> {
        let Some(leader) = self.raft.status().leader else { return Ok(()) };
        let request = &self.waiting[&number].body;
        let command = json!([self.me, number, request.kind, request.fields]).to_string();
        if leader == id(self.me) {
            _ = self.raft.propose(self.time(now), Bytes::from(command));
            return Ok(());
        }
        let body = Body::new("command").with("bytes", to_hex(command.as_bytes()));
        lines.send(&self.names[index(leader)], body)
    }

    /// Carries out the outputs of the core. Records count as durable at once.
    fn drain(&mut self, now: Instant, lines: &mut Lines) -> io::Result<()> {
        let time = self.time(now);
        while let Some(output) = self.raft.poll_output() {
            match output {
                Output::Send { to, message } => {
                    let mut bytes = BytesMut::new();
                    message.encode(&mut bytes);
                    let body = Body::new("raft").with("bytes", to_hex(&bytes));
                    lines.send(&self.names[index(to)], body)?;
                }
                Output::Persist { write, .. } => self.raft.handle_persisted(time, write),
                // The core caches the newest 64 MiB of entries. Older ones are not available.
                Output::Fetch { fetch, .. } => {
                    self.raft.handle_fetched(time, fetch, Answer::Unavailable);
                }
                Output::Deliver(Delivery::Committed(entries)) => {
                    for entry in entries {
                        if let Payload::Data(data) = entry.payload {
                            self.apply(&data, lines)?;
                        }
                    }
                }
                Output::Deliver(_) | Output::Event(_) => {}
            }
        }
        Ok(())
    }

    fn apply(&mut self, command: &[u8], lines: &mut Lines) -> io::Result<()> {
        let command = serde_json::from_slice::<(u64, u64, String, _)>(command);
        let Ok((node, number, kind, fields)) = command else { return Ok(()) };
        if !self.applied.insert(node, number) {
            return Ok(());
        }
        let body = Body { fields, ..Body::new(&kind) };
        let answer = self.machine.apply(&body).unwrap_or_else(malformed);
        if node != self.me as u64 {
            return Ok(());
        }
        let request = self.waiting.remove(&number);
        request.map_or(Ok(()), |request| lines.reply(&request, answer))
    }

    fn time(&self, now: Instant) -> core::Instant {
        core::Instant::default() + now.saturating_duration_since(self.start)
    }
}

fn id(index: usize) -> NodeId {
    NodeId(index as u64 + 1)
}

fn index(id: NodeId) -> usize {
    usize::try_from(id.0 - 1).expect("ids count from 1")
}

pub(super) fn to_hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

pub(super) fn from_hex(digits: &str) -> Option<Bytes> {
    let pairs = digits.as_bytes().chunks(2);
    let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok();
    pairs.map(byte).collect::<Option<Vec<u8>>>().map(Bytes::from)
}
